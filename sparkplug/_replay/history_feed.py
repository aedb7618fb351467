"""Send the messages of a node's backlog as historical data, under the births that define their metrics.

``NodeReplay`` passes each message that the history cursor reads to ``recall``, in the order of the offsets. The live
feed has seen each of them before, and has refused the undecodable ones. After a rewind the same messages come again. A
death, or a disconnect without one, is sent as null values, because a real NDEATH would end the session.

A ``device`` of None is the node itself, and ``now`` is UTC ms. ``record.late`` marks a message that the node itself had
queued, for which ``record.origin`` tells which births may apply.
"""

from dataclasses import dataclass
from typing import final

from sparkplug._cache import interpreter
from sparkplug._cache.interpreter import BIRTHS, DATA, DEATHS, NO_BIRTH
from sparkplug._cache.last_values import NodeCache, SourceCache
from sparkplug._cache.stored_message import Origin, Record
from sparkplug._codec import compression
from sparkplug._metrics.birth import Birth, as_offline, keep_metrics
from sparkplug._replay.downtime import Downtime
from sparkplug._replay.host_session import HostSession
from sparkplug._replay.notices import Notices
from sparkplug._replay.progress import Progress
from sparkplug._replay.sender import Sender
from sparkplug.model import PayloadError
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import MessageType


@final
@dataclass(eq=False)
class HistoryFeed:
    """Sends one node's backlog."""

    _cache: NodeCache
    _session: HostSession
    _progress: Progress
    _downtime: Downtime
    _sender: Sender
    _notices: Notices

    def recall(self, record: Record, type: MessageType, device: str | None, now: int) -> bool:
        """Send a message of the backlog; return False if there was nothing to send."""
        offset = record.offset
        if self._progress.is_unborn and self._progress.sent_offset < offset <= self._progress.last_offset:
            if record.origin is Origin.UNSEEN and type in DATA:
                self._notices.refuse(record, NO_BIRTH)
            self._progress.passed(offset)
        if not self._progress.take_from_backlog(offset):
            return False
        sent_before = self._sender.sent_history
        if offset in self._downtime.silences:  # the node had been offline before it, without an NDEATH
            self._send_offline(record._replace(offset=offset - 1), None, self._downtime.silences[offset], now)
        if type in DEATHS:
            self._send_death(record, device, now)
        elif (source := self._cache.sources.get(device)) is not None and offset >= source.epochs[0].since:
            self._recall_values(record, type, device, source, now)
        elif record.origin is Origin.UNSEEN and type in DATA:
            self._recall_before_first_birth(record, device, now)
        if offset == self._progress.last_offset and self._downtime.silent_since:
            self._send_offline(record, None, self._downtime.silent_since, now)
        return self._sender.sent_history > sent_before

    def _recall_values(
        self, record: Record, type: MessageType, device: str | None, source: SourceCache, now: int
    ) -> None:
        """Send the values of a birth or data message, named by the birth that applied at its offset."""
        offset = record.offset
        try:
            message = compression.read(record.payload)
        except PayloadError:
            if type in BIRTHS and not record.late:
                source.skip(offset)
            return  # refused by LiveFeed.take()
        if self._session.live and self._progress.unsent.take_split(offset):
            keep_metrics(message, [metric.is_historical for metric in message.metrics])
        own_birth = None
        if type in BIRTHS and record.payload:
            own_birth = Birth(message, offset, device is None, record.received, interpreter.is_late(record, message))
            source.reread(own_birth)
        birth = source.at_cursor(offset)
        if birth is None:
            self._notices.refuse(record, "its birth was lost")
        elif self._session.selector is not None and offset not in self._session.selector.sent_birth_offsets:
            if own_birth is None:
                indexes, unknown = interpreter.resolve(birth, birth, message, record, historical=True)
            else:
                indexes, unknown = interpreter.resolve_birth(birth, own_birth, message, record)
            # LiveFeed.take() may have known more births, and has left an UNSEEN message undecided
            if unknown and record.late and (record.origin is Origin.UNSEEN or not source.birth_at(offset)):
                self._notices.refuse(record, interpreter.describe(unknown))
            has_values = bool(indexes) or (not unknown and message.HasField("body"))
            self._send_history(record, device, birth, message if has_values else None, now, indexes)

    def _recall_before_first_birth(self, record: Record, device: str | None, now: int) -> None:
        source = self._cache.sources.get(device)
        birth = None if source is None else source.epochs[0].birth
        if birth is None or not record.first_births:
            self._notices.refuse(record, NO_BIRTH)
            return
        try:
            message = compression.read(record.payload)
        except PayloadError as error:
            self._notices.refuse(record, str(error))
            return
        indexes, unknown = interpreter.resolve(birth, birth, message, record, historical=True)
        if unknown:
            self._notices.refuse(record, interpreter.describe(unknown))
        self._send_history(record, device, birth, message if indexes else None, now, indexes)

    def _send_death(self, record: Record, device: str | None, now: int) -> None:
        if offline_at := self._downtime.time_of(record, device):
            self._send_offline(record, device, offline_at, now)

    def _send_offline(self, record: Record, device: str | None, offline_at: int, now: int) -> None:
        """Send null values for a device, or for the node and its devices."""
        for name, source in list(self._cache.sources.items()):
            birth = source.at_cursor(record.offset) if device in (None, name) else None
            if birth is not None and (source.last >= record.offset or name in self._downtime.presumed_dead):
                message = as_offline(birth, offline_at)
                if message.metrics:
                    self._send_history(record, name, birth, message, now, even_if_in_birth=True)

    def _send_history(
        self,
        record: Record,
        device: str | None,
        birth: Birth,
        message: Pb | None,
        now: int,
        indexes: list[int] | None = None,
        even_if_in_birth: bool = False,
    ) -> None:
        """Send a record as historical data.

        With ``even_if_in_birth``, send it even if its values were already sent in a birth.
        """
        selector = self._session.selector
        assert selector is not None
        sources, was_live = self._cache.sources, selector.live
        if current := selector.adopt(device, birth, message):
            birth, indexes = current, indexes if current is birth else None
        else:
            node_birth = sources[None].at_cursor(record.offset) or sources[None].epoch
            selector.prepare(device, birth, node_birth, record.offset, now)
        # This dead source needed other births. Send the rest of its history before going live again.
        if was_live and not selector.live and not sources[device].alive:
            self._progress.in_order_until = max(self._progress.in_order_until, sources[device].last)
        if message is None or (record.offset in selector.sent_birth_offsets and not even_if_in_birth):
            return
        # Eclipse Tahu drops data without datatypes that it decodes before it has processed the birth, and requests no
        # rebirth if an NBIRTH or NDEATH follows.
        birth.add_datatypes(message)
        self._sender.send_history(selector, record, device, message, now)
        if selector.live:
            self._sender.stale_metrics.add(device, birth, message, indexes)
