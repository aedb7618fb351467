"""Tell whether a message that equals the last one under its time is another event. Times are UTC ms.

A press with a clock of whole seconds sends three equal messages for three strokes. A poller repeats its last reading
with the old time, as a heartbeat. Only the sender and the time of arrival tell these two apart.
"""

from collections.abc import Callable
from typing import Final, final

SECOND_MS: Final = 1000
SENDERS_MAX: Final = 16  # under one time
_LIVE_LAG_MS: Final = 1500  # a whole second and the network
_LAG_JITTER_MS: Final = 2000
_HEARTBEAT_MS: Final = 900  # a heartbeat of one second can come so soon after its first message


@final
class Sender:
    def __init__(self, login: str, client_id: str) -> None:
        self.login = login
        self.client_id = client_id


@final
class NewestTime:
    """The time of a source's last live message, and who has sent under it when."""

    def __init__(self) -> None:
        self.time: int = 0
        self.is_live: bool = False  # the source's times follow its events, and have whole seconds
        self._first_arrival: int = 0
        self._last_arrival: int = 0
        self._first_sender: Sender | None = None
        self._other_senders: list[Sender] | None = None

    def begin(self, time: int, arrived: int, sender: Sender) -> None:
        """Take the first message of a later time."""
        lag = arrived - time
        keeps_lag = self.time != 0 and abs(lag - (self._first_arrival - self.time)) <= _LAG_JITTER_MS
        has_whole_seconds = time % SECOND_MS == 0 and self.time % SECOND_MS == 0
        # A source stays live while it sends its buffer.
        self.is_live = has_whole_seconds and (self.is_live or lag < _LIVE_LAG_MS or keeps_lag)
        self.time = time
        self._first_arrival = self._last_arrival = arrived
        self._first_sender = sender
        self._other_senders = None

    def is_event(self, arrived: int, sender: Sender, was_cut_off: bool, is_connected: Callable[[str], bool]) -> bool:
        """Take a further message under this time. ``was_cut_off``: it was lost on the link, so its arrival is late."""
        previous = self._last_arrival
        if was_cut_off:
            arrived = previous
        self._last_arrival = arrived
        if self._is_other_sender(sender, is_connected):
            return True
        if not self.is_live or arrived - self._first_arrival >= SECOND_MS:
            return False
        is_within_by_gateway_clock = self.time <= self._first_arrival and arrived < self.time + SECOND_MS
        return is_within_by_gateway_clock or arrived - previous < _HEARTBEAT_MS

    def _is_other_sender(self, sender: Sender, is_connected: Callable[[str], bool]) -> bool:
        """A client that has left may be back under another client id."""
        first = self._first_sender
        if first is None:
            return False
        others = self._other_senders or []
        for known in [first, *others]:
            is_same_client = known.client_id == sender.client_id or not is_connected(known.client_id)
            if known.login == sender.login and is_same_client:
                return False
        if len(others) >= SENDERS_MAX:
            return False
        self._other_senders = [*others, sender]
        return True
