"""What an output needs of a database."""

from collections.abc import Sequence
from typing import Final, Protocol

from gateway.common.settings.groups.output import OutputRow
from gateway.common.util.masking import MASK

REASON_CHARS_MAX: Final = 400


class UnavailableError(Exception):
    """The write has failed for a reason other than its values, or its outcome is unknown. It must be repeated."""

    def __init__(self, reason: str, *, retry_after_s: float = 0) -> None:
        super().__init__(reason)
        self.retry_after_s = retry_after_s  # the pause that the server asks for


class UnreachableError(UnavailableError):
    """No server has checked the login or answered the request, so frequent attempts cannot trouble one."""


class RefusedValuesError(Exception):
    """The server refuses at least one of the points. It may have stored others."""

    def __init__(self, reason: str, *, is_every_point: bool = False, is_too_old: bool = False) -> None:
        super().__init__(reason)
        self.is_every_point = is_every_point
        self.is_too_old = is_too_old  # for the database's retention, so that waiting cannot help


class Database(Protocol):
    """One connection, which is opened when it is needed. Its methods block, for about the output's timeout at most."""

    batch_points: int  # the size of a write that is fast, but needs little memory

    def check(self) -> None:
        """Check the address, the login and the right to write, and change nothing. Raises UnavailableError."""

    def write(self, points: Sequence[bytes]) -> None:
        """Return when all points are committed. Writing one again changes nothing.

        Raises UnavailableError and RefusedValuesError.
        """

    def close(self) -> None: ...


def printable_reason(text: str, row: OutputRow) -> str:
    """Return a server's words as one short line, without the output's secrets."""
    for secret in (row.password, row.token):
        if secret:
            text = text.replace(secret, MASK)
    line = " ".join(text.split())[:REASON_CHARS_MAX]
    return "".join(char if char.isprintable() else "?" for char in line)
