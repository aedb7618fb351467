"""Apply a node's new messages to its cache, and send each at once or add it to the backlog.

Messages come from ``HoldQueues``, once each and in the order of their offsets. Each that the host must get is recorded
in ``progress``, which keeps it stored: ``add_message`` returns whether it may be sent now, and ``add_to_backlog``
leaves it to the history cursor. Historical values always take the second way, which has a rate limit.
"""

from dataclasses import dataclass
from typing import Final, final

from sparkplug._cache import interpreter
from sparkplug._cache.interpreter import BIRTHS, DATA, DEATHS, Kind
from sparkplug._cache.last_values import NodeCache, SourceCache
from sparkplug._cache.late_messages import AMBIGUOUS
from sparkplug._cache.stored_message import Origin, Record
from sparkplug._metrics.birth import Birth, as_data, keep_metrics
from sparkplug._replay.birth_selection import BirthSelector
from sparkplug._replay.downtime import Downtime
from sparkplug._replay.host_session import HostSession
from sparkplug._replay.notices import Notices
from sparkplug._replay.progress import Progress
from sparkplug._replay.sender import Sender
from sparkplug.sequence import due
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import MessageType

LIVE_MS: Final = 5000  # a message that has waited longer in the gateway is history
ALL_BIRTHS_INTERVAL_MS: Final = 1000  # between two repeats of all births that single devices cause
LARGE_NODE_SOURCES: Final = 10  # a smaller node repeats them at once


@final
@dataclass(eq=False)
class LiveFeed:
    """Takes a node's messages as they arrive.

    ``session`` is the node's session with the host, ``progress`` has its offsets in the stored stream, and ``notices``
    collects what the caller must do or report. A ``device`` of None is the node itself, and ``now`` is UTC ms.
    """

    _cache: NodeCache
    _session: HostSession
    _progress: Progress
    _downtime: Downtime
    _sender: Sender
    _notices: Notices
    lagging: bool = False  # the last message was too old to be live
    all_births_sent_at: int = 0  # when a device last caused all births of a large node

    def take(self, record: Record, type: MessageType, device: str | None, now: int) -> None:
        """Handle the node's next stored message."""
        self._progress.seen_offset = record.offset
        if type in BIRTHS:
            self._progress.stop_waiting()
        if record.origin is Origin.UNKNOWN:  # any other is history, however recent
            self.lagging = record.received > 0 and now - record.received > LIVE_MS
            if self.lagging:
                self._session.suspend()
        self._progress.update_counts()
        self._progress.counts.total += 1
        self._cache.cursor = max(
            self._cache.cursor, record.offset if self._session.live else self._progress.sent_offset
        )
        if (self._downtime.presumed_dead or self._downtime.silent_since) and not record.late:
            self._revive_presumed_dead(record.offset, type)
        self._interpret(record, type, device, now)

    def birth_refused(self, device: str | None, offset: int, now: int) -> None:
        """Refuse a source's data from now on, because the birth that defines its metrics could not be accepted."""
        if offset > self._progress.seen_offset and device in self._cache.sources:
            self._progress.seen_offset = offset
            self._cache.undefine(device, offset)
            self._session.source_died(device, now)

    def source_lost(self, now: int, just_disconnected: bool) -> None:
        """Treat the node as dead, although no NDEATH has arrived. Its next live message revives it.

        ``just_disconnected`` means that the node has just disconnected, so its offline period begins now.
        """
        if self._cache.alive:
            if just_disconnected:
                self._downtime.silence_began(now)
            self._downtime.presumed_dead = [device for device, source in self._cache.sources.items() if source.alive]
            self._cache.died(None)
            self._session.source_died(None, now)

    def _interpret(self, record: Record, type: MessageType, device: str | None, now: int) -> None:
        """Apply a message to the cache, and act on what it turns out to be: a fault, a death or values."""
        alive = [source for source in self._cache.sources.values() if source.alive] if type in DEATHS else []
        result = interpreter.take(self._cache, record, type, device)
        if result.doubt:
            self._notices.warnings.append(result.doubt)
        if result.fault == AMBIGUOUS and record.origin is Origin.UNSEEN:  # ``recall`` compares it with the next birth
            self._cache.sources[device].last = record.offset
            self._progress.add_to_backlog(record.offset)
            return
        if record.origin is Origin.UNSEEN and type in DATA and device not in self._cache.sources:
            self._progress.add_to_backlog(record.offset)  # the first birth of its source may yet name it
            return
        if result.fault:
            self._notices.refuse(record, result.fault)
        if result.undefined:
            self._notices.undefined_metrics |= dict.fromkeys(result.undefined, record.offset)
        elif result.kind is Kind.NOTHING and result.fault and type not in DEATHS and not record.late:
            self._notices.needs_birth = True
        if result.kind is Kind.DEATH:
            self._record_death(record, [source for source in alive if not source.alive])
            self._session.source_died(device, now)
        elif result.message is not None and result.birth is not None:
            if not record.late:
                self._downtime.measure_skew(record, result.message)
            self._on_values(record, device, result.kind, result.message, result.birth, now)
        elif type is MessageType.DDEATH and record.late and device in self._cache.sources:
            self._cache.sources[device].last = record.offset
            self._progress.add_to_backlog(record.offset)

    def _revive_presumed_dead(self, offset: int, type: MessageType) -> None:
        """Revive the sources that ``source_lost`` has treated as dead, unless this is an NBIRTH or NDEATH."""
        presumed_dead, self._downtime.presumed_dead = self._downtime.presumed_dead, []
        self._downtime.silence_ended(offset)
        for device in self._cache.sources.keys() & presumed_dead:
            self._cache.sources[device].last = offset
        if type not in (MessageType.NBIRTH, MessageType.NDEATH):
            self._notices.needs_birth = True  # values may have been lost meanwhile
            for device in self._cache.sources.keys() & presumed_dead:
                self._cache.sources[device].alive = True

    def _record_death(self, record: Record, sources: list[SourceCache]) -> None:
        for source in sources:
            source.last, source.died_at = record.offset, record.received
        if self._cache.sources.get(None) in sources:
            self._downtime.died(record.offset)
        if sources:
            self._progress.add_message(record.offset)

    def _on_values(self, record: Record, device: str | None, kind: Kind, message: Pb, birth: Birth, now: int) -> None:
        """Send the live values of a birth or data message if the host can have them now, and defer the others."""
        selector = self._session.selector
        if selector is not None and not selector.outbound.announced and (kind is not Kind.BIRTH or device is not None):
            selector.suspend()  # the NBIRTH that the session waited for was refused
        is_current = self._cache.sources[device].alive if kind is Kind.BIRTH else kind is Kind.LIVE
        if not is_current:
            self._progress.add_to_backlog(record.offset)
        elif kind is Kind.LIVE and any(metric.is_historical for metric in message.metrics):
            self._progress.add_to_backlog(record.offset)
            keep_metrics(message, [not metric.is_historical for metric in message.metrics])
            if message.metrics and selector is not None and selector.live:
                self._progress.unsent.split(record.offset)
                self._sender.send_live(selector, record, device, message, now)
            elif message.metrics and selector is not None:
                self._notices.delayed_live_messages += 1
        elif not self._progress.add_message(record.offset) or selector is None:
            if selector is not None:
                self._notices.delayed_live_messages += 1
        elif kind is Kind.BIRTH:
            self._on_birth(selector, record, device, message, birth, now)
        else:
            self._sender.send_live(selector, record, device, message, now)

    def _on_birth(
        self, selector: BirthSelector, record: Record, device: str | None, message: Pb, birth: Birth, now: int
    ) -> None:
        """Pass a live birth on. One that the host's session cannot take needs all births of the node again."""
        if device is None:
            selector.add_current(None, now)
        elif selector.outbound.knows(device, birth) and not selector.is_borrowed(device):
            as_data(message)  # a repeated DBIRTH would need the births of the whole node
            self._sender.send_uncounted(selector, record, device, message, now)
        elif selector.outbound.can_add(device, birth) or len(self._cache.sources) < LARGE_NODE_SOURCES:
            selector.device_born(device, now)
        elif due(self.all_births_sent_at, ALL_BIRTHS_INTERVAL_MS, now):
            self.all_births_sent_at = now
            selector.device_born(device, now)
        else:  # other devices may follow: they share the births with which ``advance`` ends this backlog
            self._progress.return_to_backlog(record.offset)
            self._session.suspend()
