"""Send the data messages of a replayed node, and the two follow-ups that historical data needs.

The live and history feeds call ``send_live`` and ``send_history`` once the host has the right births.
``SessionControl`` calls ``follow_up`` repeatedly while the backlog is empty, which sends:
- The current values again, because many hosts show the value that came last, even if it is historical.
- Probes, which are data messages that change no value. Their seq lets the host notice that the broker has dropped the
  end of a burst, and request a rebirth.

``selector.outbound`` encodes the messages and assigns their seq; its ``data`` returns False for one that is too large.
A ``device`` of None is the node itself, and ``now`` is UTC ms.
"""

from typing import Final, final

from sparkplug._cache.last_values import NodeCache
from sparkplug._cache.stored_message import Record
from sparkplug._replay.birth_selection import BirthSelector
from sparkplug._replay.current_values import StaleMetrics
from sparkplug._replay.notices import Notices
from sparkplug.sequence import due
from sparkplug.sparkplug_b_pb2 import Payload as Pb

RESEND_CURRENT_MS: Final = 1000  # between two repeats of the current values, while the node itself sends history
PROBES_MS: Final = (2000, 8000, 14_000, 40_000)  # when each probe is due, after the last ``expect_loss``
_PROBES_BEFORE_DEATH: Final = 3  # a dead node's session ends after this many
BIRTH_PROCESSING_MS: Final = 10_000  # that a busy host may need for a birth
TOO_LARGE: Final = "it or its birth exceeds the Maximum Packet Size of the receiver"


@final
class Sender:
    def __init__(self, cache: NodeCache, notices: Notices) -> None:
        self._cache = cache
        self._notices = notices
        self.keep_timestamps = False  # payloads keep their own timestamp, instead of the time of sending
        self.sent_live = self.sent_history = 0
        self.stale_metrics = StaleMetrics()  # the metrics whose history was sent after their current values
        self._current_resent_at = 0  # when the current values were last resent
        self._burst_at = 0  # when history was last sent that the broker may have dropped
        self._probes_sent = len(PROBES_MS)  # since then; the maximum means that none is due

    @property
    def sent(self) -> int:
        return self.sent_live + self.sent_history

    @property
    def has_probed(self) -> bool:
        """Whether the session of a dead node has sent enough probes to end."""
        return self._probes_sent >= _PROBES_BEFORE_DEATH

    def send_live(self, selector: BirthSelector, record: Record, device: str | None, message: Pb, now: int) -> None:
        self.send_uncounted(selector, record, device, message, now)
        self.sent_live += 1

    def send_history(self, selector: BirthSelector, record: Record, device: str | None, message: Pb, now: int) -> None:
        self._send(selector, record, device, message, now)
        self.sent_history += 1

    def send_uncounted(
        self, selector: BirthSelector, record: Record, device: str | None, message: Pb, now: int
    ) -> None:
        """Send live data without counting it.

        Eclipse Tahu drops data without datatypes that it decodes before it has processed the birth.
        """
        birth = selector.outbound.announced.get(device)
        if birth is not None and not due(selector.outbound.last_birth_at, BIRTH_PROCESSING_MS, now):
            birth.add_datatypes(message)
        self._send(selector, record, device, message, now)

    def _send(self, selector: BirthSelector, record: Record, device: str | None, message: Pb, now: int) -> None:
        """If the data is too large, its stored ``record`` is refused."""
        if self.keep_timestamps and not message.timestamp:
            message.timestamp = record.received
        if not selector.outbound.data(device, message, now):
            self._notices.refuse(record, TOO_LARGE)

    def expect_loss(self, now: int) -> None:
        """Record that the broker may have dropped the history sent so far. The host can detect that loss only from
        later messages.
        """
        self._burst_at, self._probes_sent = now, 0

    def follow_up(self, selector: BirthSelector, now: int) -> None:
        """Send what is due when the backlog is empty."""
        if self.stale_metrics and selector.live and due(self._current_resent_at, RESEND_CURRENT_MS, now):
            self._resend_current_values(selector, now)
        self._probe(selector, now)

    def went_live(self) -> None:
        """Forget the stale metrics, since the births of a live session carry all current values."""
        self._current_resent_at = 0
        self.stale_metrics.clear()

    def session_ended(self) -> None:
        self._probes_sent = len(PROBES_MS)
        self.stale_metrics.clear()

    def _resend_current_values(self, selector: BirthSelector, now: int) -> None:
        """Resend the current values after historical values of the same metrics."""
        self._current_resent_at = now
        for device, message in self.stale_metrics.take(self._cache):
            if not selector.is_current(device):
                continue
            self._cache.sources[device].values.birth.add_datatypes(message)
            # Send the metrics singly if each needs its own payload timestamp, or they are too large together.
            if self.keep_timestamps or not selector.outbound.data(device, message, now):
                for metric in message.metrics:
                    selector.outbound.data(device, Pb(timestamp=metric.timestamp, metrics=[metric]), now)

    def _probe(self, selector: BirthSelector, now: int) -> None:
        if self._probes_sent < len(PROBES_MS) and due(self._burst_at, PROBES_MS[self._probes_sent], now):
            self._probes_sent += 1
            if selector.outbound.is_born:
                selector.outbound.probe(now)
