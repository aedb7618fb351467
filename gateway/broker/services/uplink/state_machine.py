"""Decide when an uplink connects, and to which address: backoff, failover and failback.

It does no I/O: time (monotonic ms) and randomness (0 to 1) are arguments. The supervisor reports events and connects to
the address that ``tick`` returns.
"""

from typing import Final, final

from gateway.common.base.backoff import backoff, longest_pause_s

# states
PAUSED: Final = "paused"
WAITING: Final = "waiting"  # disconnected until the next attempt
REFUSED: Final = "refused"  # also waiting, but an early retry would not help
DIALLING: Final = "dialling"
CONNECTED: Final = "connected"  # CONNACK received
FORWARDING: Final = "forwarding"  # a heartbeat completed its round trip
STALLED: Final = "stalled"  # connected, but without progress
DOWN: Final = (WAITING, REFUSED, DIALLING)

FIRST_MS: Final = 100  # the first pause between two attempts
LAST_MS: Final = 30_000  # the longest one
REFUSED_MS: Final = 120_000  # the pause after all addresses have refused the connection
STEADY_MS: Final = 10_000  # a connection that ends sooner counts as a failed one
HOLD_OFF_FACTOR_MAX: Final = 16
FAR: Final = 2**62  # a time that is never reached


def pause_ms(rounds: int, chance: float, limit_ms: int = LAST_MS) -> int:
    """Return the backoff after this many rounds over all addresses: 100 ms doubling to 30 s, with 50-100% jitter."""
    return round(backoff(FIRST_MS, limit_ms, rounds - 1) * (0.5 + chance / 2))


@final
class UplinkStateMachine:
    """An uplink's connection state. ``state`` is never FORWARDING or STALLED, which the supervisor derives from the
    uplink's health.

    While connected, ``tick`` may still return an address. It "escapes" from a stalled connection to the next one. After
    the hold-off time it returns from a fallback address to the first, or visits a fallback from there. Each such
    attempt doubles that time, up to ``HOLD_OFF_FACTOR_MAX``.
    """

    def __init__(self, addresses: int, hold_off_ms: int, now: int, address: int = 0) -> None:
        self.state = WAITING
        self.address = address  # index of the current address
        self.due = now  # time of the next attempt while disconnected
        self.error = ""
        self.since = now  # time of the last change between connected, disconnected and paused
        self._addresses = addresses
        self._hold_off_ms = hold_off_ms
        self._hold_off = 1  # multiplier of the hold-off time
        self._failures = 0  # failed attempts since the last steady connection
        self._refusals = 0  # consecutive refusals
        self._unreachable = 0  # attempts in a row that reached no broker
        self._escapes = 0  # attempts to leave a stalled connection, since the last progress
        self._skipped = 0  # addresses that were tried in vain from this connection
        self._escape_at = 0
        self._return_at = FAR

    @property
    def linked(self) -> bool:
        """Whether there is a connection with a CONNACK."""
        return self.state == CONNECTED

    def tick(self, now: int, stalled: bool = False, spare: int = 0, unvisited: int = 0) -> int | None:
        """Return the address to connect to now, if any. Call it only while no attempt is in progress.

        ``spare`` counts the other IP addresses of the current name. ``unvisited`` is a fallback address whose session
        is still subscribed, or 0.
        """
        if self.state in (WAITING, REFUSED) and now >= self.due:
            self.dialling(self.address, now)
            return self.address
        if not self.linked:
            return None
        others = self._addresses - 1
        if stalled and others + spare and now >= self._escape_at:
            self._escapes += 1
            self._escape_at = now + (self._hold_off_ms if self._escapes >= others + spare else 0)
            self._skipped += 1
            step = (self._skipped - 1) % (others + bool(spare)) + 1
            return (self.address + step) % self._addresses
        if now >= self._return_at and (self.address or unvisited):
            self._hold_off = int(backoff(self._hold_off, HOLD_OFF_FACTOR_MAX))
            self._return_at = now + self._hold_off_ms * self._hold_off
            return 0 if self.address else unvisited
        return None

    def progressed(self) -> None:
        self._escapes = self._escape_at = 0

    def dialling(self, address: int, now: int) -> None:
        """Record a connection attempt made while there is no working connection."""
        self.address = address
        self._enter(DIALLING, now, FAR)

    def connected(self, address: int, now: int) -> None:
        """Handle a successful CONNACK."""
        self.address = address
        self._enter(CONNECTED, now, FAR)
        self.error = ""
        self._return_at = now + self._hold_off_ms * self._hold_off
        self._refusals = self._unreachable = self._skipped = 0

    def failed(
        self, error: str, now: int, chance: float, refused: bool = False, again: bool = False, unreachable: bool = False
    ) -> None:
        """Handle a failed attempt. ``refused``: an operator must fix the cause. ``again``: the host name has an untried
        IP address. ``unreachable``: no CONNECT was sent, so frequent attempts cannot trouble the remote broker.
        """
        if again:
            return self.retry(error, now, chance)
        self.error = error
        self._failures += 1
        self._refusals = self._refusals + 1 if refused else 0
        self._unreachable = self._unreachable + 1 if unreachable else 0
        self.address = (self.address + 1) % self._addresses
        if self._refusals >= self._addresses:
            self._enter(REFUSED, now, now + round(REFUSED_MS * (0.5 + chance / 2)))
        else:
            rounds = 1 if self._failures % self._addresses else self._failures // self._addresses
            limit_ms = LAST_MS
            if self._unreachable >= self._addresses:
                limit_ms = min(limit_ms, round(1000 * longest_pause_s((now - self.since) / 1000)))
            self._enter(WAITING, now, now + pause_ms(rounds, chance, limit_ms))

    def retry(self, error: str, now: int, chance: float) -> None:
        """Reconnect to the same address without backoff, to try different connection options."""
        self.error = error
        self._enter(WAITING, now, now + pause_ms(1, chance))

    def lost(self, error: str, now: int, chance: float, moved: bool = False) -> bool:
        """Handle a lost connection; return whether it counts as a failed attempt.

        ``moved``: messages were accepted on it, which resets the backoff.
        """
        lasted = now - self.since
        if moved or lasted >= STEADY_MS:
            self._failures = 0
        if not self.address and lasted >= self._hold_off_ms:
            self._hold_off = 1
        if lasted < STEADY_MS:
            self.failed(error, now, chance)
            return True
        self.retry(error, now, chance)
        return False

    def pause(self, now: int) -> None:
        """Stop connecting until ``resume``."""
        self._enter(PAUSED, now, FAR)
        self.error = ""

    def resume(self, now: int) -> None:
        if self.state == PAUSED:
            self._enter(WAITING, now, now)
            self._failures = self._refusals = 0
            self.progressed()

    def _enter(self, state: str, now: int, due: int) -> None:
        if state not in DOWN or self.state not in DOWN:
            self.since = now
        self.state, self.due = state, due
