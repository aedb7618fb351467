"""The password file: authentication, damaged lines, and lossless rewriting."""

import stat
import threading
from pathlib import Path

import pytest
from argon2 import PasswordHasher, Type, extract_parameters

from gateway.common.auth import passwords as passwords_module
from gateway.common.auth.passwords import MEMORY_KIB, AuthError, Passwords, generate


@pytest.fixture
def passwords(tmp_path: Path) -> Passwords:
    return Passwords(tmp_path / "passwd")


@pytest.mark.usefixtures("slow_hashes")
def test_only_the_right_password_is_accepted(passwords: Passwords) -> None:
    assert passwords.add("anna", b"secret") is True
    assert passwords.verify("anna", b"secret")
    for name, password in (("anna", b"Secret"), ("anna", b""), ("berta", b"secret"), ("", b""), ("anna ", b"secret")):
        assert not passwords.verify(name, password)
    assert Passwords(passwords.path).verify("anna", b"secret")


def test_empty_password_file_rejects_every_login(passwords: Passwords) -> None:
    assert not passwords.path.exists()
    assert not passwords.verify("anna", b"")


def test_a_password_may_be_any_bytes(passwords: Passwords) -> None:
    passwords.add("ünï", b"\x00\xff:\n")
    assert Passwords(passwords.path).verify("ünï", b"\x00\xff:\n")


def test_adding_an_existing_user_changes_the_password(passwords: Passwords) -> None:
    passwords.add("anna", b"one")
    passwords.add("berta", b"other")
    assert passwords.add("anna", b"two") is False
    assert not passwords.verify("anna", b"one")
    assert passwords.verify("anna", b"two")
    assert passwords.verify("berta", b"other")


def test_removed_user_can_no_longer_log_in(passwords: Passwords) -> None:
    passwords.add("anna", b"one")
    passwords.add("berta", b"other")
    passwords.remove("anna")
    assert passwords.names() == ["berta"]
    assert not passwords.verify("anna", b"one")
    with pytest.raises(AuthError, match='no user "anna"'):
        passwords.remove("anna")


def test_hashes_are_argon2id_within_19_mib_and_salted(passwords: Passwords) -> None:
    passwords.add("a", b"same")
    passwords.add("b", b"same")
    hashes = [line.partition(":")[2] for line in passwords.path.read_text().splitlines()]
    assert hashes[0] != hashes[1]
    assert all(hashed.startswith("$argon2id$") for hashed in hashes)
    assert MEMORY_KIB <= 19 * 1024
    assert {extract_parameters(hashed).memory_cost for hashed in hashes} == {MEMORY_KIB}


def test_login_of_an_unknown_user_also_computes_a_hash(passwords: Passwords) -> None:
    """The dummy hash for an unknown user costs as much as a real one."""
    assert extract_parameters(passwords_module._NOBODY).memory_cost == MEMORY_KIB
    assert not passwords.verify("nobody", b"anything")


@pytest.mark.parametrize(
    "line",
    [
        "nocolon",
        ":$argon2id$",
        "carl:plain",
        "carl:",
        "carl:$argon2id$v=19$broken",
        "carl:" + PasswordHasher(1, 8, 1, type=Type.I).hash("x", salt=b"saltsalt"),
        "\udcff:x",
    ],
)
def test_damaged_line_is_reported_preserved_and_grants_no_login(passwords: Passwords, line: str) -> None:
    passwords.add("anna", b"secret")
    old = passwords.path.read_bytes()
    raw = line.encode(errors="surrogateescape") + b"\n"
    passwords.path.write_bytes(raw + old)
    passwords.reload()
    assert len(passwords.damage) == 1
    assert "line 1" in passwords.damage[0]
    assert passwords.verify("anna", b"secret")
    assert not passwords.verify("carl", b"x")
    passwords.add("berta", b"b")
    assert raw in passwords.path.read_bytes()


def test_duplicate_line_for_a_user_is_ignored(passwords: Passwords) -> None:
    passwords.add("anna", b"one")
    first = passwords.path.read_text()
    passwords.add("anna", b"two")
    passwords.path.write_text("# users\n\n" + passwords.path.read_text() + first)
    passwords.reload()
    assert 'line 4: duplicate entry for "anna"' in passwords.damage[0]
    assert passwords.verify("anna", b"two")
    assert not passwords.verify("anna", b"one")


@pytest.mark.parametrize("name", ["", "a:b", "a\nb", "#a", "x" * 1025, "a\0"])
def test_invalid_user_names_are_refused(passwords: Passwords, name: str) -> None:
    with pytest.raises(AuthError, match="expected a user name"):
        passwords.add(name, b"x")
    with pytest.raises(AuthError, match="not empty"):
        passwords.add("anna", b"")
    assert not passwords.path.exists()


def test_file_is_private_and_no_temporary_file_remains(passwords: Passwords) -> None:
    passwords.add("anna", b"one")
    passwords.path.chmod(0o644)
    passwords.add("berta", b"two")
    assert stat.S_IMODE(passwords.path.stat().st_mode) == 0o600
    assert [path.name for path in passwords.path.parent.iterdir()] == ["passwd"]


@pytest.mark.usefixtures("slow_hashes")
def test_concurrent_writers_lose_no_user(tmp_path: Path) -> None:
    path = tmp_path / "passwd"
    writers = [threading.Thread(target=Passwords(path).add, args=(f"user{i}", b"x")) for i in range(6)]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    assert sorted(Passwords(path).names()) == [f"user{i}" for i in range(6)]


def test_file_errors_give_a_one_line_error(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    with pytest.raises(AuthError, match="cannot be read: Is a directory"):
        Passwords(tmp_path / "folder")
    (tmp_path / "file").touch()
    with pytest.raises(AuthError, match=r"cannot be (read|written): Not a directory"):
        Passwords(tmp_path / "file" / "passwd").add("a", b"b")


def test_a_failed_reload_keeps_the_users(passwords: Passwords) -> None:
    passwords.add("anna", b"one")
    passwords.path.unlink()
    passwords.path.mkdir()
    with pytest.raises(AuthError):
        passwords.reload()
    assert passwords.verify("anna", b"one")


def test_only_a_correct_generated_password_is_cheap_to_verify(tmp_path: Path) -> None:
    costs: list[int] = []

    def counting(hashed: str, password: bytes) -> bool:
        costs.append(extract_parameters(hashed).memory_cost)
        return passwords_module.matches(hashed, password)

    passwords, secret = Passwords(tmp_path / "passwd", counting), passwords_module.generate()
    passwords.add("device", secret)
    passwords.add("person", bytes(secret))
    for user, password, right, wanted in (
        ("device", bytes(secret), True, [8]),
        ("device", b"wrong", False, [8, MEMORY_KIB]),
        ("person", bytes(secret), True, [MEMORY_KIB]),
        ("person", b"wrong", False, [MEMORY_KIB]),
        ("person", b"", False, [MEMORY_KIB]),
        ("nobody", b"", False, [MEMORY_KIB]),
        ("nobody", b"wrong", False, [MEMORY_KIB]),
    ):
        costs.clear()
        assert (passwords.verify(user, password), costs) == (right, wanted), user
    assert len(secret) == 24 and secret != passwords_module.generate()


def test_imported_hashes_replace_only_their_users_and_change_their_marks(passwords: Passwords) -> None:
    for name in ("ann", "anna"):
        passwords.add(name, generate())
    before = {name: passwords.mark(name) for name in passwords.names()}
    passwords.put({"ann": PasswordHasher(1, 8, 1).hash("new")})
    assert passwords.verify("ann", b"new") and not passwords.damage
    assert [name for name, mark in before.items() if passwords.mark(name) == mark] == ["anna"]


def test_a_change_sees_the_users_of_another_process_and_spares_similar_names(passwords: Passwords) -> None:
    adding, removing = Passwords(passwords.path), Passwords(passwords.path)
    for name in ("anna", "ann"):
        passwords.add(name, generate())
    assert adding.add("ann", generate()) is False
    removing.remove("ann")
    assert removing.names() == ["anna"]
