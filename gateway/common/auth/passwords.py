"""The password file: one ``name:$argon2id$...`` line per user. mosquitto's hashes are accepted too.

``verify`` can take tens of milliseconds and 19 MiB: call it off the event loop. A generated password has too much
entropy to be guessed, so it is hashed at argon2id's lowest cost, which any version can verify.
"""

import contextlib
import hashlib
import secrets
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final, final

from argon2 import PasswordHasher, Type, extract_parameters
from argon2.exceptions import InvalidHashError

from gateway.common.auth.hash_worker import MOSQUITTO_HASH, matches
from gateway.common.base.acl import ANONYMOUS
from gateway.common.errors import os_errors_as
from gateway.common.util.files import locked, replace
from gateway.common.util.text import TextError, decode, without_mark

PASSWORD_CHARS_MIN: Final = 8  # for an admin or operator
MEMORY_KIB = 19 * 1024
_GENERATED_KIB: Final = 8
NAME_CHARS_MAX = 1024
GENERATED_BYTES = 18
# A hash does not show the length of its password. So the length of the salt says whether an admin may have it.
_SALT_BYTES: Final = 16
_SALT_BYTES_IF_LONG: Final = 18
_SLOW = f"$argon2id$v=19$m={MEMORY_KIB},t=2,p=1$"
_CHEAP = "$argon2id$v=19$m=8,t=1,p=1$"  # of a generated password
_NOBODY = f"{_SLOW}{'A' * 22}${'A' * 43}"  # a salt and a digest of zeros


class AuthError(Exception):
    """An operation on the password file failed."""


class UserError(AuthError):
    """The user name or password is not valid."""


def check_user(name: str, password: bytes) -> None:
    """Validate a user name and password. Raises UserError."""
    if not is_name(name):
        raise UserError(
            f"{name!r}: expected a user name of 1 to {NAME_CHARS_MAX} printable characters without a colon "
            "and without # at the start"
        )
    if name == ANONYMOUS:
        raise UserError(f"{name}: reserved for the clients without a login: expected another name")
    if not password:
        raise UserError("expected a password that is not empty")


def is_name(name: str) -> bool:
    return 0 < len(name) <= NAME_CHARS_MAX and name.isprintable() and ":" not in name and name[0] != "#"


class Generated(bytes):
    """A password from ``generate``."""


def generate() -> Generated:
    return Generated(secrets.token_urlsafe(GENERATED_BYTES).replace("-", "x").encode())  # never taken for an option


def _hash(password: bytes) -> str:
    if isinstance(password, Generated):
        return PasswordHasher(time_cost=1, memory_cost=_GENERATED_KIB, parallelism=1).hash(bytes(password))
    is_long = len(password.decode(errors="surrogateescape")) >= PASSWORD_CHARS_MIN
    salt_bytes = _SALT_BYTES_IF_LONG if is_long else _SALT_BYTES
    return PasswordHasher(time_cost=2, memory_cost=MEMORY_KIB, parallelism=1, salt_len=salt_bytes).hash(password)


@final
class Passwords:
    """The users of one password file. ``verify`` may run on any thread while ``reload`` runs on another."""

    def __init__(self, path: Path, matches: Callable[[str, bytes], bool] = matches) -> None:
        """Load the password file. A missing file means no users; an unreadable one raises AuthError. ``matches`` takes
        (hash, password).
        """
        self.path = path
        self._matches = matches
        self.damage: list[str] = []  # one message per invalid line
        self._hashes: dict[str, str] = {}
        self.reload()

    def reload(self) -> None:
        """Read the file again. Raises AuthError and keeps the users as they were."""
        self.adopt(self.read())

    def adopt(self, content: tuple[dict[str, str], list[str]]) -> None:
        """Replace the current users with those that ``read`` returned."""
        self._hashes, self.damage = content

    def read(self) -> tuple[dict[str, str], list[str]]:
        """Return the file's hashes by user and the errors found in it, without applying them. Raises AuthError."""
        hashes: dict[str, str] = {}
        damage: list[str] = []
        for number, line in enumerate(_lines(self.path), 1):
            name, colon, hashed = line.partition(":")
            if not line or line.startswith("#"):
                continue
            if not colon or not is_name(name) or not is_hash(hashed):
                damage.append(f"{self.path}: line {number}: not NAME:$argon2id$...; line ignored")
            elif name in hashes:
                damage.append(f'{self.path}: line {number}: duplicate entry for "{name}"; the first one is used')
            else:
                hashes[name] = hashed
        return hashes, damage

    def verify(self, username: str, password: bytes) -> bool:
        """Check the password. Every failure costs a slow hash, so that timing does not reveal which users exist."""
        hashed = self._hashes.get(username, "")
        if hashed and password and self._matches(hashed, password):
            return True
        if not password or not hashed.startswith(_SLOW):
            self._matches(_NOBODY, password)
        return False

    def verify_at_once(self, username: str, password: bytes) -> bool:
        """Accept a generated password, which takes microseconds. If this returns False, ``verify`` decides."""
        hashed = self._hashes.get(username, "")
        return hashed.startswith(_CHEAP) and bool(password) and matches(hashed, password)

    def mark(self, username: str) -> str:
        """Return an opaque fingerprint that changes with the user's password; "" for an unknown user."""
        hashed = self._hashes.get(username)
        return "" if hashed is None else hashlib.blake2b(hashed.encode(), digest_size=12).hexdigest()

    def may_be_short(self, username: str) -> bool:
        """Tell whether the user has a password that is not known to be long enough for an admin."""
        hashed = self._hashes.get(username)
        if hashed is None:
            return False
        if MOSQUITTO_HASH.fullmatch(hashed):
            return True
        parameters = extract_parameters(hashed)
        is_generated = parameters.memory_cost == _GENERATED_KIB
        return not is_generated and parameters.salt_len != _SALT_BYTES_IF_LONG

    def names(self) -> list[str]:
        """The users, in the order of the file."""
        return list(self._hashes)

    def add(self, name: str, password: bytes) -> bool:
        """Add a user or change the password; True when the user is new. Raises AuthError."""
        check_user(name, password)
        hashed = _hash(password)
        with _changing(self.path):
            other_lines = [line for line in _lines(self.path) if line.partition(":")[0] != name]
            self.reload()
            is_new = name not in self._hashes
            _replace(self.path, [*other_lines, f"{name}:{hashed}"])
            self.reload()
        return is_new

    def put(self, hashes: Mapping[str, str]) -> None:
        """Add or replace users whose passwords are already hashed. Raises AuthError."""
        if hashes.items() <= self._hashes.items():
            return
        with _changing(self.path):
            other_lines = [line for line in _lines(self.path) if line.partition(":")[0] not in hashes]
            _replace(self.path, [*other_lines, *(f"{name}:{hashed}" for name, hashed in hashes.items())])
            self.reload()

    def remove(self, name: str) -> None:
        """Remove a user. Raises AuthError when there is none of that name."""
        with _changing(self.path):
            self.reload()
            if name not in self._hashes:
                raise AuthError(f'{self.path}: no user "{name}"')
            _replace(self.path, [line for line in _lines(self.path) if line.partition(":")[0] != name])
            self.reload()


def is_hash(hashed: str) -> bool:
    if MOSQUITTO_HASH.fullmatch(hashed):
        return True
    try:
        return extract_parameters(hashed).type is Type.ID
    except InvalidHashError, ValueError:
        return False


def _lines(path: Path) -> list[str]:
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return []
    except OSError as error:
        raise AuthError(f"{path}: cannot be read: {error.strerror}") from None
    content = without_mark(data).decode(errors="surrogateescape")  # a damaged byte must cost only its own line
    with contextlib.suppress(TextError):
        content = decode(data)
    return [line.rstrip() for line in content.splitlines()]


@contextlib.contextmanager
def _changing(path: Path) -> Iterator[None]:
    """Lock the file for a change. Raises AuthError if it cannot be written."""
    with os_errors_as(AuthError, f"{path}: cannot be written"), locked(path):
        yield


def _replace(path: Path, lines: list[str]) -> None:
    replace(path, "".join(line + "\n" for line in lines).encode(errors="surrogateescape"))
