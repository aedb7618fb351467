"""Lock an address out of password logins to the web UI, the remote API and the console after repeated failures.

MQTT logins use a rate limit instead (net/throttle.py), because devices retry unattended and may share an address.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final, NamedTuple, final

from gateway.broker.net.throttle import network_of
from gateway.common.auth.passwords import NAME_CHARS_MAX

FAILURES_MAX: Final = 5  # per address
FAILURES_S: Final = 300.0  # duration of the lockout
ADDRESSES_MAX: Final = 1000


class BusyError(Exception):
    """Too many failed or concurrent logins; retry after ``wait_s``."""

    def __init__(self, wait_s: int) -> None:
        super().__init__(f"too many logins, try again in {wait_s} s")
        self.wait_s = wait_s


class _Failure(NamedTuple):
    user: str
    expires: float  # monotonic seconds


@final
class LoginLockout:
    """Counts failed logins per address. ``clock`` returns monotonic seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._failures: OrderedDict[str, list[_Failure]] = OrderedDict()  # by address

    def check(self, address: str) -> None:
        """Raise BusyError if the address is locked out."""
        if wait_s := self.wait_s(address):
            raise BusyError(wait_s)

    def wait_s(self, address: str) -> int:
        """Return for how long the address is locked out; 0 if it is not."""
        failures = self._current(address)
        return int(failures[-1].expires - self._clock()) + 1 if len(failures) >= FAILURES_MAX else 0

    def wrong(self, address: str, user: str = "") -> None:
        """Count a failure. An attempt may be counted before its result is known, and taken back with ``undo``."""
        key = network_of(address)
        failure = _Failure(user[:NAME_CHARS_MAX], self._clock() + FAILURES_S)
        self._failures[key] = [*self._current(address), failure][-FAILURES_MAX:]
        self._failures.move_to_end(key)
        while len(self._failures) > ADDRESSES_MAX:
            self._failures.popitem(last=False)

    def undo(self, address: str, user: str) -> None:
        """Remove only this user's last attempt, so that a metrics scraper does not reset the count for a password
        guesser.
        """
        failures = self._current(address)
        own = [failure for failure in failures if failure.user == user]
        if own:
            failures.remove(own[-1])

    def right(self, address: str, user: str = "") -> None:
        """Clear this user's failed attempts after an interactive login. Failed attempts for other user names still
        count.
        """
        failures = self._current(address)
        failures[:] = [failure for failure in failures if failure.user != user]

    def _current(self, address: str) -> list[_Failure]:
        """Return an address's failures. All of them count until the last one expires."""
        failures = self._failures.get(network_of(address), [])
        return failures if failures and self._clock() < failures[-1].expires else []
