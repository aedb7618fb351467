"""API tokens for remote commands over HTTPS: one ``name:role:hash`` line each.

A token from ``forebay login`` is stored as ``name:login:hash:mark:user``. It has the current role of its user, and ends
when the user's password (whose fingerprint is ``mark``) changes. A token has 256 random bits, so it needs no slow hash.

Any other token that a user has made has the line ``#maker:hash:user`` beside it, which earlier releases skip.
"""

import hashlib
import hmac
import re
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.common.auth.policy import ADMIN as ADMIN
from gateway.common.errors import os_errors_as
from gateway.common.util.files import FileVersion, file_version, locked, replace

FILE: Final = "tokens"  # in the data folder
READ_ONLY: Final = "read-only"
OPERATOR: Final = "operator"
ROLES: Final = (READ_ONLY, OPERATOR, ADMIN)  # weakest first
LOGIN: Final = "login"
LOGINS_MAX: Final = 20  # per user; a further login revokes the oldest
TOKENS_MAX: Final = 1000  # besides logins
_PREFIX: Final = "forebay-"  # makes tokens recognizable to people and secret scanners
_SECRET: Final = re.compile(_PREFIX + r"[\w-]{32,}")  # also a token that was cut short
_NAME_CHARS_MAX: Final = 100
_MAKER: Final = "#maker:"


class TokenError(Exception):
    """An operation on the token file failed."""


class HolderError(TokenError):
    """The token's name or role is not valid."""


class Holder(NamedTuple):
    """The owner of a token. ``role`` is one of ROLES, or LOGIN for a token that ``forebay login`` created.

    A LOGIN token also records the user's name and a fingerprint of that user's password. ``maker`` is the user who
    has made another token, or "" if a local command has.
    """

    name: str
    role: str
    user: str = ""
    mark: str = ""
    maker: str = ""


@final
class Tokens:
    """The parsed token file. ``damage`` has one message per invalid line."""

    def __init__(self, path: Path) -> None:
        """Load the token file. A missing file means no tokens; an unreadable one raises TokenError."""
        self.path = path
        self.damage: list[str] = []
        self._hashes: dict[Holder, str] = {}
        self._read_at: FileVersion = None
        self.reload()

    def reload(self) -> None:
        """Read the file again. Raises TokenError and keeps the tokens as they were."""
        found: dict[Holder, str] = {}
        damage: list[str] = []
        lines = self._lines()
        makers = dict(_maker_in(line) for line in lines if line.startswith(_MAKER))
        for number, line in enumerate(lines, 1):
            if not line or line.startswith("#"):
                continue
            name, role, hashed, mark, user, *_ = (*line.split(":", 4), "", "", "", "")
            complete = bool(mark and user) if role == LOGIN else role in ROLES and line.count(":") == 2
            if not _is_name(name) or not complete or not _is_hash(hashed):
                damage.append(f"{self.path}: line {number}: not NAME:ROLE:HASH; line ignored")
            elif any(holder.name == name for holder in found):
                damage.append(f'{self.path}: line {number}: duplicate entry for "{name}"; the first one is used')
            else:
                found[Holder(name, role, user, mark, makers.get(hashed, ""))] = hashed
        self._hashes, self.damage = found, damage

    def refresh(self) -> None:
        """Reload the file if it changed. If it is unreadable, reject all tokens."""
        at = file_version(self.path)
        if at == self._read_at:
            return
        self._read_at = at
        try:
            self.reload()
        except TokenError:
            self._hashes = {}

    def holder(self, token: str) -> Holder | None:
        """Look up a token in constant time."""
        given, found = _hash(token), None
        for holder, hashed in self._hashes.items():
            if hmac.compare_digest(hashed, given):
                found = holder
        return found

    def holders(self) -> list[Holder]:
        """List the holders in file order."""
        return list(self._hashes)

    def make(self, name: str, role: str, maker: str = "") -> str:
        """Create and return a token. Only its hash is stored. Raises TokenError."""
        if not _is_name(name):
            raise HolderError(
                f"{name!r}: expected a name of 1 to {_NAME_CHARS_MAX} printable characters without : or #"
            )
        if role not in ROLES:
            raise HolderError(f"{role}: expected one of {', '.join(ROLES)}")
        token = _PREFIX + secrets.token_urlsafe(32)
        with self._changing() as lines:
            if any(holder.name == name for holder in self._hashes):
                raise TokenError(f'{self.path}: token "{name}" already exists; revoke it first')
            if sum(holder.role != LOGIN for holder in self._hashes) >= TOKENS_MAX:
                raise TokenError(f"{self.path}: has {TOKENS_MAX} tokens; revoke one first")
            lines.append(f"{name}:{role}:{_hash(token)}")
            if maker:
                lines.append(f"{_MAKER}{_hash(token)}:{maker}")
        return token

    def make_login(self, user: str, mark: str) -> tuple[str, str]:
        """Create a token for a user whose password has this fingerprint; return name and token. Raises TokenError."""
        name, token = f"login-{secrets.token_hex(6)}", _PREFIX + secrets.token_urlsafe(32)
        with self._changing() as lines:
            own = [holder for holder in self._hashes if holder.user == user]
            valid = [holder for holder in own if holder.mark == mark][1 - LOGINS_MAX :]
            self._remove(lines, {holder.name for holder in own if holder not in valid})
            lines.append(f"{name}:{LOGIN}:{_hash(token)}:{mark}:{user}")
        return name, token

    def revoke(self, name: str) -> None:
        """Revoke a token. Raises TokenError if there is no such token."""
        with self._changing() as lines:
            if not any(holder.name == name for holder in self._hashes):
                if _SECRET.search(name):
                    raise TokenError(f"{self.path}: expected a token's name, not the token; see forebay token list")
                raise TokenError(f'{self.path}: no token "{name}"')
            self._remove(lines, {name})

    def revoke_all_of(self, user: str) -> list[str]:
        """Revoke a user's logins, and the tokens that the user has made. Return the latter. Raises TokenError."""
        if not self._of_user(user):
            return []
        with self._changing() as lines:
            holders = self._of_user(user)
            self._remove(lines, {holder.name for holder in holders})
        return [holder.name for holder in holders if holder.role != LOGIN]

    def _of_user(self, user: str) -> list[Holder]:
        return [holder for holder in self._hashes if user and user in (holder.user, holder.maker)]

    def _remove(self, lines: list[str], names: set[str]) -> None:
        """Delete the lines of these tokens, and every line of a maker whose token is gone."""
        kept = [line for line in lines if line.partition(":")[0] not in names]
        hashes = {field for line in kept if not line.startswith(_MAKER) for field in line.split(":")}
        lines[:] = [line for line in kept if not line.startswith(_MAKER) or _maker_in(line)[0] in hashes]

    @contextmanager
    def _changing(self) -> Iterator[list[str]]:
        with os_errors_as(TokenError, f"{self.path}: cannot be written"), locked(self.path):
            self.reload()
            lines = self._lines()
            yield lines
            replace(self.path, "".join(line + "\n" for line in lines).encode(errors="surrogateescape"))
            self.reload()

    def _lines(self) -> list[str]:
        try:
            return self.path.read_bytes().decode(errors="surrogateescape").splitlines()
        except FileNotFoundError:
            return []
        except OSError as error:
            raise TokenError(f"{self.path}: cannot be read: {error.strerror}") from None


def _maker_in(line: str) -> tuple[str, str]:
    """Return the token's hash and the user."""
    hashed, _, user = line.removeprefix(_MAKER).partition(":")
    return hashed, user


def _hash(token: str) -> str:
    return hashlib.sha256(token.encode(errors="replace")).hexdigest()


def _is_name(name: str) -> bool:
    return 0 < len(name) <= _NAME_CHARS_MAX and name.isprintable() and ":" not in name and "#" not in name


def _is_hash(text: str) -> bool:
    return len(text) == 64 and not text.strip("0123456789abcdef")
