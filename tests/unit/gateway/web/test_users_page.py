"""The Users page: roles survive a new password, and those who manage the gateway need a long one."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from gateway.auth.policy import Access
from tests.unit.gateway.web.rig import Rig


@pytest.fixture
async def rig(tmp_path: Path) -> AsyncIterator[Rig]:
    async with Rig(tmp_path, config="") as made:
        made.answers["reload_users"] = []
        access = Access(tmp_path / "access.toml")
        with access.change():
            access.set_role("boss", "admin")
        for name in ("boss", "roleless"):
            made.passwords.add(name, b"long enough")
        await made.post("/login", form={"user": "boss", "password": "long enough"})
        yield made


async def save(rig: Rig, name: str, password: str, role: str = "") -> int:
    return (await rig.post("/users", form={"action": "add", "name": name, "password": password, "role": role})).status


async def test_preset_role_keeps_that_of_a_user_and_makes_a_new_one_a_device(rig: Rig, tmp_path: Path) -> None:
    select = (await rig.get("/users")).text.partition('<select id="field-role"')[2]
    assert select.partition("<option ")[2].startswith('value="" selected')
    roles = {"monitor": "application", "roleless": "", "new": "device", "boss": "admin"}
    for name in roles:
        assert await save(rig, name, "a new password") == 200
    assert {name: Access(tmp_path / "access.toml").role_of(name) for name in roles} == roles


async def test_short_password_is_refused_for_admins_and_operators_only(rig: Rig, tmp_path: Path) -> None:
    before = (tmp_path / "passwd").read_text(), (tmp_path / "access.toml").read_text()
    for name, role in (("new", "admin"), ("monitor", "admin"), ("boss", ""), ("ann", "")):
        assert await save(rig, name, "1234567", role) == 422
    assert ((tmp_path / "passwd").read_text(), (tmp_path / "access.toml").read_text()) == before
    assert await save(rig, "plc", "1") == 200
    assert await save(rig, "new", "12345678", "admin") == 200
