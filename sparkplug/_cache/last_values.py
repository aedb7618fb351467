"""The last-value cache of an edge node: its births, and the current value of every metric.

Values are ordered by arrival, never by their timestamps, so a wrong device clock cannot freeze the cache. They are
held encoded, and are merged into a birth only when one is needed.

An offset is a message's position in the stored stream. The history cursor is the offset up to which a replay has read
that stream; it needs the birth that applied there, which may be older than the current one.
"""

from base64 import b64decode, b64encode
from bisect import bisect_right
from collections import Counter
from operator import attrgetter
from typing import Any, Final, NamedTuple, final
from weakref import WeakSet

from sparkplug._cache.late_messages import succeeded
from sparkplug._codec.decoder import parse
from sparkplug._metrics.birth import Birth
from sparkplug._metrics.merge import PbMetric, merged
from sparkplug._metrics.metric_table import BD_SEQ
from sparkplug.sparkplug_b_pb2 import Payload as Pb

EPOCHS_MAX: Final = 8
"""Births of a source that are kept ahead of the history cursor. It rereads the others from the stream."""

VALUE_BYTES_MAX: Final = 4_194_304
"""Of a source's updated values, beyond the size of its birth. Then the largest are null in the cache."""

TOTAL_BYTES_MAX: Final = 16_777_216
"""The same limit for all sources that share a ``Budget``. Both are enforced when twice as much may be held."""


@final
class Budget:
    """Limits the memory for updated values across sources. The sources whose values exceed their birth's size the most
    lose values first.
    """

    def __init__(self) -> None:
        self.members: WeakSet[Values] = WeakSet()
        self._bytes = 0  # beyond the births; an upper bound

    def spend(self, size: int) -> None:
        self._bytes += size
        if self._bytes <= 2 * TOTAL_BYTES_MAX:
            return
        excess = Counter({values: values.shrink(VALUE_BYTES_MAX) for values in self.members})
        self._bytes = excess.total()
        for values, before in excess.most_common():
            if self._bytes <= TOTAL_BYTES_MAX:
                break
            self._bytes -= before - values.shrink(max(before - (self._bytes - TOTAL_BYTES_MAX), 0))


@final
class Values:
    """The current values of one node or device."""

    __slots__ = ("__weakref__", "_budget", "_bytes", "_plain", "_whole", "birth")

    def __init__(self, birth: Birth, budget: Budget) -> None:
        self.birth = birth
        self._budget = budget
        budget.members.add(self)
        self._whole: list[bytes] = []  # complete metrics; empty until an update has to be merged
        self._plain: dict[int, bytes] = {}  # later updates that replace the value and nothing else
        self._bytes = 0  # of both; an upper bound

    @property
    def updated(self) -> bool:
        """Whether any value has arrived since the birth."""
        return bool(self._whole or self._plain)

    def update(self, message: Pb, indexes: list[int]) -> None:
        """Record the live values of a data message; ``indexes`` is the result of ``birth.resolve``."""
        plain, size = self._plain, self._bytes
        for metric, index in zip(message.metrics, indexes, strict=True):
            if metric.is_historical:
                continue
            value = metric.WhichOneof("value")
            if value == "template_value" or metric.HasField("properties") or not (value or metric.is_null):
                size += self._merge(index, metric)
            else:
                data = plain[index] = metric.SerializeToString()
                size += len(data)
        added, self._bytes = size - self._bytes, size
        if size > 2 * (VALUE_BYTES_MAX + len(self.birth.data)):
            self.shrink(VALUE_BYTES_MAX)
        self._budget.spend(added)

    def message(self) -> Pb:
        """Return the birth with the current values."""
        message = self.birth.message()
        for metric, whole in zip(message.metrics, self._whole, strict=False):
            metric.ParseFromString(whole)
        for index, data in self._plain.items():
            metric = message.metrics[index]
            metric.CopyFrom(merged(metric, PbMetric.FromString(data)))
        return message

    def _merge(self, index: int, metric: PbMetric) -> int:
        if not self._whole:
            self._whole = [born.SerializeToString() for born in self.birth.message().metrics]
        whole = PbMetric.FromString(self._whole[index])
        between = self._plain.pop(index, None)
        if between is not None and index not in self.birth.templates:  # a null instance keeps its members
            whole = merged(whole, PbMetric.FromString(between))
        self._whole[index] = merged(whole, metric).SerializeToString()
        return len(self._whole[index])

    def shrink(self, limit: int) -> int:
        """Replace the largest values by null until the values exceed the birth's size by at most ``limit`` bytes;
        return the remaining excess.
        """
        sizes = Counter({index: len(data) for index, data in enumerate(self._whole)})
        sizes.update({index: len(data) for index, data in self._plain.items()})
        self._bytes, most = sizes.total(), limit + len(self.birth.data)
        if self._bytes > most:
            self._drop_largest(sizes, most)
        return max(self._bytes - len(self.birth.data), 0)

    def _drop_largest(self, sizes: Counter[int], most: int) -> None:
        born = self.birth.message().metrics
        for index, size in sizes.most_common():
            last = PbMetric.FromString(self._plain.get(index) or self._whole[index])
            self._plain[index] = PbMetric(timestamp=last.timestamp, is_null=True).SerializeToString()
            self._bytes -= size - len(self._plain[index])
            if self._whole:
                self._whole[index] = born[index].SerializeToString()
                self._bytes += len(self._whole[index])
            if self._bytes <= most:
                break


class Epoch(NamedTuple):
    """The birth that defines a source's metrics from an offset on."""

    since: int
    birth: Birth | None


_since: Final = attrgetter("since")


@final
class SourceCache:
    """The cache of a node or device. ``last`` is the offset of its last values or death. ``died_at`` is the time of
    that death, or 0.

    ``epochs`` lists the offsets at which its shape (metric definitions) changed or a late birth arrived, each with the
    birth that applied. None begins a range whose births must be reread; until then the previous entry applies, which
    may also be None.
    """

    __slots__ = ("alive", "died_at", "epochs", "last", "missed", "unverified", "values")

    def __init__(self, birth: Birth, budget: Budget) -> None:
        self.values = Values(birth, budget)
        self.epochs: list[Epoch] = [Epoch(birth.offset, birth)]
        self.alive = True
        self.last = birth.offset
        self.died_at = 0
        self.missed = 0  # NBIRTHs since its own last birth
        self.unverified = 0  # late messages since its last live one that were named without the evidence of their seq

    @property
    def defined(self) -> bool:
        """Whether the source's last birth is known."""
        return self.epochs[-1].birth is not None

    @property
    def epoch(self) -> Birth:
        """The first birth that has the current metric definitions."""
        return self.epochs[-1].birth or self.values.birth

    def birth_at(self, offset: int) -> Birth | None:
        """Return a birth with the metric definitions that applied at this offset, if known."""
        for since, birth in reversed(self.epochs):
            if since <= offset:
                return birth
        return None

    @property
    def incomplete(self) -> bool:
        """Whether some births were dropped from the cache, and must be reread by the history cursor."""
        return any(birth is None for _, birth in self.epochs[:-1])

    def at_cursor(self, offset: int) -> Birth | None:
        """Like ``birth_at``, once the history cursor has passed all earlier messages to ``reread`` or ``skip``."""
        at = bisect_right(self.epochs, offset, key=_since) - 1
        if at < 0:
            return None
        birth = self.epochs[at].birth
        if birth is None and 0 < at < len(self.epochs) - 1:
            return self.epochs[at - 1].birth  # no birth was reread in this range so far
        return birth

    def reread(self, birth: Birth) -> None:
        """Restore a birth that was dropped from the cache, when the history cursor reads it again."""
        before = self.at_cursor(birth.offset)
        if before is None:
            if not birth.late:
                self._split(birth.offset, birth)
        elif birth.late or before.shape != birth.shape:
            self._split(birth.offset, succeeded(before, birth))

    def skip(self, offset: int, birth: Birth | None = None) -> None:
        """Record that the messages up to an offset cannot be reread. ``birth`` is the birth that applied at that
        offset, if known.
        """
        before = self.at_cursor(offset)
        if (before and before.shape) != (birth and birth.shape):
            self._split(offset, birth)

    def _split(self, offset: int, birth: Birth | None) -> None:
        """Insert a birth into the range that must be reread, if the offset lies in one."""
        at = bisect_right(self.epochs, offset, key=_since) - 1
        if 0 <= at < len(self.epochs) - 1 and self.epochs[at].birth is None:
            before = [self.epochs[at]] if self.epochs[at].since < offset else []
            self.epochs[at : at + 1] = [*before, Epoch(offset, birth), Epoch(offset + 1, None)]


@final
class NodeCache:
    """The cache of an edge node (source None) and its devices. ``changed_at`` is the offset of the last change of
    metric definitions, other than an addition.

    Only births after the offset ``cursor`` can be reread, so only those are ever dropped from the cache.
    """

    def __init__(self, budget: Budget | None = None) -> None:
        self._budget = budget or Budget()
        self.sources: dict[str | None, SourceCache] = {}
        self.changed_at = 0
        self.cursor = 0
        self.bd_seq: int | None = None  # of the source's own session

    @property
    def alive(self) -> bool:
        node = self.sources.get(None)
        return node is not None and node.alive

    @property
    def size(self) -> int:
        """The encoded size of the births that are held, in bytes."""
        return sum(len(birth.data) for source in self.sources.values() for birth in _births(source).values())

    def born(self, device: str | None, birth: Birth) -> None:
        """Apply a birth. After an NBIRTH, every device needs a new DBIRTH."""
        if device is None:
            self.bd_seq = bd_seq_in(birth.message())
            for other in self.sources.values():
                other.alive = False
                other.missed += 1
        source = self.sources.get(device)
        if source is None:
            source = self.sources[device] = SourceCache(birth, self._budget)
        elif source.epoch.shape != birth.shape or not source.defined or source.epoch.late:
            if not source.defined or source.epoch.late or not birth.extends(source.epoch):
                self.changed_at = birth.offset
            self._add_epoch(source, birth)
        source.values, source.last, source.missed = Values(birth, self._budget), birth.offset, 0
        source.alive, source.died_at = device is None or self.alive, 0

    def readmit(self, device: str, births: list[Birth]) -> None:
        """Restore a dead device that ``prune`` has dropped, from its last births."""
        changed_at = self.changed_at
        for birth in births:
            self.born(device, birth)
        self.died(device)
        self.changed_at = changed_at

    def born_ahead(self, device: str | None, birth: Birth, offset: int) -> None:
        """Let a source's first birth define its metrics from an earlier offset. It is dead until that birth is read."""
        source = self.sources[device] = SourceCache(birth, self._budget)
        source.epochs, source.last, source.alive = [Epoch(offset, birth)], offset, False

    def born_late(self, device: str | None, birth: Birth) -> None:
        """Remember a birth that is not the current one, for the late data that follows it."""
        self._add_epoch(self.sources[device], birth)

    def _add_epoch(self, source: SourceCache, birth: Birth) -> None:
        epochs = source.epochs
        added = Epoch(birth.offset, succeeded(source.epoch, birth))
        is_full = len(epochs) >= EPOCHS_MAX - 1 and epochs[2 - EPOCHS_MAX].since > self.cursor
        if is_full and source.defined:
            # Drop the last birth. It joins the range before it that must be reread, or begins one.
            dropped = epochs.pop()
            if epochs[-1].birth is not None:
                epochs.append(Epoch(dropped.since, None))
            self.changed_at = birth.offset
        epochs.append(added)

    def died(self, device: str | None) -> None:
        """Apply a death. The births stay, because late data needs them."""
        for name, source in self.sources.items():
            if device in (None, name):
                source.alive = False

    def undefine(self, device: str | None, offset: int) -> None:
        """Record that a source's birth at this offset is unknown. The source counts as dead until its next birth."""
        self.died(device)
        source = self.sources[device]
        if source.defined:
            source.epochs += [Epoch(offset, None), Epoch(offset + 1, None)]

    def prune(self, offset: int) -> None:
        """Drop the entries that are needed only for messages up to ``offset``, and the devices that were not born again
        after two NBIRTHs.
        """
        for device, source in list(self.sources.items()):
            epochs = source.epochs
            while len(epochs) > 1 and epochs[1].since <= offset:
                if epochs[1].birth is None and len(epochs) > 2 and epochs[2].since > offset:
                    break  # it still applies where the rereading continues
                del epochs[0]
            if source.missed > 1 and source.last <= offset:
                del self.sources[device]

    def snapshot(self) -> dict[str, Any]:
        """Return the cache as JSON values."""
        sources = [
            {
                "device": device,
                "alive": source.alive,
                "last": source.last,
                "values": b64encode(source.values.message().SerializeToString()).decode(),
                "epochs": [[since, _pack(birth), _pack(birth and birth.former)] for since, birth in source.epochs],
                "died_at": source.died_at,
                **_pack_lineage(source),
            }
            for device, source in self.sources.items()
        ]
        return {"sources": sources, "changed_at": self.changed_at, "cursor": self.cursor, "bd_seq": self.bd_seq}

    @classmethod
    def restore(cls, snapshot: dict[str, Any], budget: Budget | None = None) -> NodeCache:
        """Rebuild a cache. Raises ValueError, KeyError or TypeError for an invalid snapshot."""
        cache = cls(budget)
        cache.changed_at, cache.bd_seq = int(snapshot["changed_at"]), snapshot["bd_seq"]
        cache.cursor = int(snapshot.get("cursor", 0))
        for row in snapshot["sources"]:
            device = None if row["device"] is None else str(row["device"])
            source = cache.sources[device] = SourceCache(_unpack(row["values"], 0, device), cache._budget)
            source.alive, source.last = bool(row["alive"]), int(row["last"])
            epochs: list[Epoch] = []
            for since, data, former in row["epochs"]:
                birth = None if data is None else _unpack(data, int(since), device)
                if birth is not None and former is not None:
                    birth.earlier = [_unpack(former, 0, device)]
                epochs.append(Epoch(int(since), birth))
            source.epochs = epochs or source.epochs
            source.died_at = int(row.get("died_at", 0))
            _unpack_lineage(source, row, device)
        return cache


def bd_seq_in(message: Pb) -> int | None:
    """Return the bdSeq of an NBIRTH or NDEATH."""
    return next((metric.long_value or metric.int_value for metric in message.metrics if metric.name == BD_SEQ), None)


def _births(source: SourceCache) -> dict[int, Birth]:
    """Return the births that a source holds, by offset."""
    return {
        earlier_birth.offset: earlier_birth
        for _, birth in source.epochs
        if birth
        for earlier_birth in (*birth.earlier, birth)
    }


def _pack_lineage(source: SourceCache) -> dict[str, Any]:
    """Serialize the birth offset and the earlier births of each entry in ``epochs``. An old record lacks them."""
    earlier = {
        earlier_birth.offset: earlier_birth for _, birth in source.epochs if birth for earlier_birth in birth.earlier
    }
    return {
        "earlier": [
            [earlier_birth.offset, earlier_birth.late, _pack(earlier_birth)] for earlier_birth in earlier.values()
        ],
        "lineage": [
            birth and [earlier_birth.offset for earlier_birth in (birth, *birth.earlier)] for _, birth in source.epochs
        ],
    }


def _unpack_lineage(source: SourceCache, row: dict[str, Any], device: str | None) -> None:
    earlier = {offset: _unpack(data, int(offset), device, bool(late)) for offset, late, data in row.get("earlier", ())}
    for (_, birth), offsets in zip(source.epochs, row.get("lineage", ()), strict=False):
        if birth is not None:
            birth.offset, birth.earlier = int(offsets[0]), [earlier[offset] for offset in offsets[1:]]


def _pack(birth: Birth | None) -> str | None:
    return None if birth is None else b64encode(birth.data).decode()


def _unpack(text: str, offset: int, device: str | None, late: bool = False) -> Birth:
    return Birth(parse(b64decode(text, validate=True)), offset, device is None, 0, late)
