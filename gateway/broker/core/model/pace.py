"""The pace at which a backlog is sent to an uplink, or to a collector such as Node-RED.

A broker acknowledges at once, and then drops what a slow subscriber's queue cannot hold. So the backlog goes out only a
little faster than the live traffic: BURST messages at once, and then the larger of RATE_MIN and the live rate. On top
of that, each live message earns the right to send one message, so the usual traffic never makes the queue longer. The
copies of a resend are not live messages. Neither is a "surge" beyond the usual traffic, such as a device's buffer.

Times are monotonic ms.
"""

from collections import deque
from typing import Final, final

from mypy_extensions import i64

BURST: Final = 300  # messages; mosquitto and HiveMQ queue 1,000 for each subscriber by default
RATE_MIN: Final = 100  # messages/s
LIVE_S: Final = 5  # the live rate is the average of so many seconds
USUAL_S: Final = 300  # and the usual rate of so many; a surge is spread over at most this time
LEARNING_S: Final = 60  # until so many seconds are measured, all traffic counts as usual
STEP_MS: Final = 50  # between two batches of the backlog
COST: Final = 1000  # of one message, so that a rate in messages/s is the allowance of one ms


@final
class UsualTraffic:
    """Tells the usual traffic from a surge. A surge counts towards the average, so a lasting rise becomes usual."""

    def __init__(self) -> None:
        self._arrivals: i64 = 0  # of this second
        self._earlier: deque[int] = deque(maxlen=USUAL_S)
        self._room: i64 = 0  # messages that would still be usual now
        self._is_known: bool = False

    def has_room(self) -> bool:
        return self._room > 0 or not self._is_known

    def note_arrival(self) -> None:
        self._arrivals += 1
        if self._room > 0:
            self._room -= 1

    def discard_second(self) -> None:
        self._arrivals = 0

    def end_second(self) -> None:
        self._earlier.append(self._arrivals)
        self._arrivals = 0
        self._is_known = len(self._earlier) >= LEARNING_S
        rate: i64 = sum(self._earlier) // len(self._earlier) + 1
        self._room = min(self._room + rate, rate * LIVE_S)


@final
class Pace:
    """Lasts across connections, so that a flapping link does not get a burst each time."""

    def __init__(self) -> None:
        self.rate: i64 = RATE_MIN  # messages/s on top of the live traffic
        self._allowance: i64 = BURST * COST
        self._refilled_at: i64 = 0
        self._live_credit: i64 = 0  # live messages for which none has been sent yet
        self._arrivals: int = 0  # live messages of this second
        self._recent_arrivals: list[int] = []  # and of the seconds before
        self._is_flowing: bool = True
        self.usual = UsualTraffic()
        self._surge: int = 0  # messages of this second beyond the usual traffic
        self._recent_surge: deque[int] = deque(maxlen=USUAL_S)

    def connected(self, retransmissions: i64, now: i64) -> None:
        """Make all queued messages backlog. The retransmissions take their part of the burst."""
        self._forget_live_traffic()
        self.usual.discard_second()  # it has lasted for the whole outage
        self._is_flowing = True
        self._refill(now)
        self._allowance = max(self._allowance - retransmissions * COST, 0)

    def note_live(self) -> None:
        """Note a new message that waits in the queue."""
        if not self._is_flowing:
            return
        if self.usual.has_room():
            self._arrivals += 1
            self._live_credit += 1
        else:
            self._surge += 1
        self.usual.note_arrival()

    def allows(self, now: i64) -> bool:
        self._refill(now)
        return self._live_credit > 0 or self._allowance >= COST

    def spend(self) -> None:
        if self._live_credit:
            self._live_credit -= 1
        else:
            self._allowance = max(self._allowance - COST, 0)

    def tick(self, unsent: i64, is_flowing: bool) -> None:
        """Measure the live rate; runs once a second. What arrives while the link carries nothing is backlog."""
        if self._is_flowing:
            self.usual.end_second()
        self._is_flowing = is_flowing
        if not is_flowing or unsent == 0:  # a burst that is over must not speed up a later resend
            self._forget_live_traffic()
            return
        self._recent_arrivals = [*self._recent_arrivals, self._arrivals][-LIVE_S:]
        self._arrivals = 0
        recent: i64 = sum(self._recent_arrivals)
        self._live_credit = min(self._live_credit, recent)
        self._recent_surge.append(self._surge)
        self._surge = 0
        surge: i64 = sum(self._recent_surge)
        self.rate = max(max(recent // LIVE_S, surge // USUAL_S), RATE_MIN)

    def _forget_live_traffic(self) -> None:
        self.rate = RATE_MIN
        self._live_credit = 0
        self._arrivals = 0
        self._recent_arrivals = []
        self._surge = 0
        self._recent_surge.clear()

    def _refill(self, now: i64) -> None:
        full: i64 = max(self.rate * 2 * STEP_MS, BURST * COST)
        self._allowance = min(self._allowance + self.rate * max(now - self._refilled_at, 0), full)
        self._refilled_at = now
