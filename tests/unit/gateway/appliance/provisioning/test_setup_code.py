import re
from pathlib import Path

from gateway.appliance.provisioning.setup_code import USER, finish, is_offered, make_code, offer
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access


def test_setup_codes_are_unique_and_avoid_ambiguous_characters() -> None:
    codes = {make_code() for _ in range(100)}
    assert len(codes) == 100
    assert all(re.fullmatch("([A-HJKMNP-Z2-9]{4}-){2}[A-HJKMNP-Z2-9]{4}", code) for code in codes)


def add(passwords: Passwords, access: Access, name: str, role: str) -> None:
    passwords.add(name, b"12345678")
    with access.change():
        access.set_role(name, role)


def test_setup_code_is_an_admin_password_until_another_admin_exists(tmp_path: Path) -> None:
    passwords, access = Passwords(tmp_path / "passwd"), Access(tmp_path / "access.toml")
    code = offer("", passwords, access)
    assert passwords.verify(USER, code.encode()) and access.admins == {USER}
    assert offer(code, passwords, access) == code
    add(passwords, access, "plc", "operator")
    assert offer(code, passwords, access) == code and access.admins == {USER}, "an operator is no admin"
    add(passwords, access, "boss", ADMIN)
    assert not is_offered(passwords, access)
    assert offer(code, passwords, access) == ""
    assert passwords.names() == ["plc", "boss"] and access.admins == {"boss"} and USER not in access.roles


def test_setup_code_that_is_used_or_from_another_gateway_is_replaced(tmp_path: Path) -> None:
    passwords, access = Passwords(tmp_path / "passwd"), Access(tmp_path / "access.toml")
    used = offer("", passwords, access)
    finish(passwords, access)
    assert not is_offered(passwords, access) and not passwords.verify(USER, used.encode())
    second = offer(used, passwords, access)
    third = offer("AAAA-AAAA-AAAA", passwords, access)
    assert len({used, second, third, "AAAA-AAAA-AAAA"}) == 4 and passwords.verify(USER, third.encode())


def test_user_named_setup_is_kept_if_the_owner_created_it(tmp_path: Path) -> None:
    passwords, access = Passwords(tmp_path / "passwd"), Access(tmp_path / "access.toml")
    add(passwords, access, USER, "device")
    add(passwords, access, "boss", ADMIN)
    assert offer("", passwords, access) == ""
    assert passwords.verify(USER, b"12345678")
