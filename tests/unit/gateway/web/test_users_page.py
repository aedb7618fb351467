"""The Users page: roles survive a new password, and those who manage the gateway need a long one."""

import re
from pathlib import Path

import pytest

from gateway.common.auth.policy import Access
from gateway.manage.operations import inputs
from gateway.web.forms.form import ROWS_MAX, Job
from tests.unit.gateway.web.rig import Rig
from tests.unit.gateway.web.rig import rig as rig


async def save(rig: Rig, name: str, password: str, role: str = "") -> int:
    return (await rig.post("/users", form={"action": "add", "name": name, "password": password, "role": role})).status


async def test_a_new_user_is_a_device_and_a_name_that_exists_is_refused(rig: Rig, tmp_path: Path) -> None:
    select = (await rig.get("/users")).text.partition('<select id="field-role"')[2]
    assert select.partition("<option ")[2].startswith('value="device"')
    roles = {"monitor": "application", "roleless": "", "new": "device", "boss": "admin"}
    for name in roles:
        assert await save(rig, name, "a new password", "device") == (200 if name == "new" else 422)
    assert {name: Access(tmp_path / "access.toml").role_of(name) for name in roles} == roles


async def test_short_password_is_refused_for_admins_and_operators_only(rig: Rig, tmp_path: Path) -> None:
    before = (tmp_path / "passwd").read_text(), (tmp_path / "access.toml").read_text()
    for name, role in (("new", "admin"), ("monitor", "admin"), ("boss", ""), ("ann", "")):
        assert await save(rig, name, "1234567", role) == 422
    assert ((tmp_path / "passwd").read_text(), (tmp_path / "access.toml").read_text()) == before
    assert await save(rig, "plc", "1") == 200
    assert await save(rig, "new", "12345678", "admin") == 200


async def test_every_row_of_a_long_table_can_be_reached(rig: Rig, tmp_path: Path) -> None:
    names = {f"plc{number}" for number in range(2 * ROWS_MAX + 1)}
    with (access := Access(tmp_path / "access.toml")).change():
        access.roles.update(dict.fromkeys(names, "device"))
    line = (tmp_path / "passwd").read_text().splitlines()[0]
    with (tmp_path / "passwd").open("a") as file:
        file.writelines(line.replace("boss", name, 1) + "\n" for name in names)
    first = (await rig.get("/users?rows=nonsense")).text
    pages = [first, *[(await rig.get(href)).text for href in re.findall(r'href="(/users\?rows=[^"]+)', first)]]
    found = [re.findall(r">(plc\d+)</td>", page) for page in pages]
    assert sorted(name for part in found for name in part) == sorted(names)
    assert max(map(len, found)) <= ROWS_MAX


async def test_part_of_a_preview_is_chosen_without_saving(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = [
        {"name": f"tag{n}", "address": f"ns=2;i={n}", "is_variable": True, "type": "Double"}
        for n in range(ROWS_MAX + 1)
    ]

    async def run(_, operation, **arguments):
        assert (operation, arguments["node"]) == (inputs.browse, "ns=2;s=Line")
        return {"error": None, "nodes": nodes}

    monkeypatch.setattr(Job, "run", run)
    form = {"name": "kiln", "address": "opc.tcp://127.0.0.1"}
    first = (await rig.post("/inputs/add", form=form | {"preview": "node=ns%3D2%3Bs%3DLine"})).text
    assert ">tag0<" in first and f">tag{ROWS_MAX}<" not in first
    form |= re.findall(r'form="job" name="(rows|step|turn)" value="([^"]*)"', first)
    second = (await rig.post("/inputs/add", form=form)).text
    assert ">tag0<" not in second and f">tag{ROWS_MAX}<" in second


async def test_a_viewer_with_a_short_password_cannot_be_made_an_admin(rig: Rig, tmp_path: Path) -> None:
    assert await save(rig, "wall", "a", "viewer") == 200
    assert (await rig.post("/users/edit?name=wall", form={"role": "admin"})).status == 422
    assert Access(tmp_path / "access.toml").role_of("wall") == "viewer"
