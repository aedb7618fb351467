"""Interpret a stored message against a node's cache: find the birth that defines its metrics, and
whether it is live.
"""

from contextlib import suppress
from enum import Enum, auto
from typing import Final, NamedTuple

from sparkplug._cache.last_values import NodeCache, SourceCache, bd_seq_in
from sparkplug._cache.late_messages import AMBIGUOUS, FOREIGN, agree, translate
from sparkplug._cache.stored_message import Origin, Record
from sparkplug._codec import compression
from sparkplug._metrics.birth import Birth, as_data
from sparkplug.model import PayloadError
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import MessageType

BIRTHS: Final = frozenset({MessageType.NBIRTH, MessageType.DBIRTH})
DEATHS: Final = frozenset({MessageType.NDEATH, MessageType.DDEATH})
DATA: Final = frozenset({MessageType.NDATA, MessageType.DDATA})
NO_BIRTH: Final = "no known birth defines its metrics"


class Kind(Enum):
    NOTHING = auto()
    BIRTH = auto()
    LIVE = auto()  # data; single metrics may still be historical
    HISTORY = auto()  # data that must not update a live value
    DEATH = auto()


class Interpreted(NamedTuple):
    """An interpreted message. ``birth`` defines the metrics of ``message``. ``fault`` says why all or part of the
    message was left out.

    ``doubt`` says why a birth makes the metric names of earlier messages uncertain. ``undefined`` names what live data
    has and its births lack, which a rebirth could supply.
    """

    kind: Kind
    message: Pb | None = None
    birth: Birth | None = None
    fault: str = ""
    doubt: str = ""
    undefined: tuple[str, ...] = ()


def take(cache: NodeCache, record: Record, type: MessageType, device: str | None) -> Interpreted:
    """Apply the next message of a node to its cache. Bad input yields a ``fault``; nothing is raised."""
    try:
        message = compression.read(record.payload)
    except PayloadError as error:
        if type in DEATHS and not record.late:
            cache.died(device)
            return Interpreted(Kind.DEATH)
        if type in BIRTHS and not record.late and device in cache.sources:
            cache.undefine(device, record.offset)  # the old names may no longer apply
            return Interpreted(Kind.DEATH, fault=str(error))
        return Interpreted(Kind.NOTHING, fault=str(error))
    late = record.late and is_late(record, message)
    if type in DEATHS:
        return _death(cache, device, message, late)
    _take_first_births(cache, record)
    source = cache.sources.get(device)
    if type in BIRTHS and not record.payload:
        return Interpreted(Kind.NOTHING, fault="the birth is empty")
    if type in BIRTHS and (device is None or None in cache.sources) and (not late or source is None):
        birth = Birth(message, record.offset, device is None, record.received, late)
        doubt = "" if source is None else _doubt(source, birth, record.topic)
        cache.born(device, birth)
        if late:
            cache.died(device)
        return Interpreted(Kind.BIRTH, message, birth, doubt=doubt)
    if source is None or not source.defined:
        return Interpreted(Kind.NOTHING, fault=NO_BIRTH, undefined=() if late else undefined_labels(device, []))
    birth = source.values.birth
    live = source.alive and not late
    if type in BIRTHS:
        own = Birth(message, record.offset, device is None, record.received, True)
        cache.born_late(device, own)
        indexes, unknown = resolve_birth(birth, own, message, record)
    else:
        indexes, unknown = resolve(birth, source.epoch, message, record, not live)
    fault = describe(unknown)
    undefined: tuple[str, ...] = ()
    if not late and (unknown or not live):
        undefined = undefined_labels(device, unknown if live else [])
    if not indexes and (fault or not message.HasField("body")):
        return Interpreted(Kind.NOTHING, fault=fault, undefined=undefined)
    source.last = record.offset
    if live:
        source.values.update(message, indexes)
        source.unverified = 0
    elif record.origin is Origin.UNSURE and type not in BIRTHS and source.epoch.offset <= record.since:
        source.unverified += any(metric.HasField("alias") for metric in message.metrics)
    return Interpreted(Kind.LIVE if live else Kind.HISTORY, message, birth, fault, undefined=undefined)


def is_late(record: Record, message: Pb) -> bool:
    """Tell whether a message is late. The late flag is ignored if its only cause is a historical first metric."""
    if record.origin is not Origin.UNKNOWN:
        return True
    return record.late and not (message.metrics and message.metrics[0].is_historical)


def resolve(birth: Birth, epoch: Birth, message: Pb, record: Record, historical: bool) -> tuple[list[int], list[str]]:
    """Call ``birth.resolve``, after translating late data. ``epoch`` is the first birth with the same metric
    definitions.
    """
    unknown = translate(birth, epoch, message, record) if record.late and is_late(record, message) else []
    indexes, others = birth.resolve(message, message.timestamp or record.received, historical)
    return indexes, unknown + others


def resolve_birth(birth: Birth, own: Birth, message: Pb, record: Record) -> tuple[list[int], list[str]]:
    """Like ``resolve``, for the values of the birth ``own``, which become historical data."""
    as_data(message)
    unknown = [] if own.shape == birth.shape else birth.adopt(message, own)
    indexes, others = birth.resolve(message, message.timestamp or record.received, True)
    return indexes, unknown + others


def describe(unknown: list[str]) -> str:
    if not unknown:
        return ""
    if unknown[0] in (AMBIGUOUS, FOREIGN):
        return unknown[0]
    more = f" and {len(unknown) - 1} more" if len(unknown) > 1 else ""
    return f"the birth does not define {unknown[0]}{more}"


def undefined_labels(device: str | None, metrics: list[str]) -> tuple[str, ...]:
    """Label these metrics of a source, or else the whole source."""
    return tuple(f"{device or ''}/{label}" for label in metrics or [""])


def _take_first_births(cache: NodeCache, record: Record) -> None:
    for device, offset, payload in record.first_births:
        if device not in cache.sources and (device is None or None in cache.sources):
            with suppress(PayloadError):  # it is refused in its turn
                birth = Birth(compression.read(payload), offset, device is None, record.received)
                cache.born_ahead(device, birth, record.offset)


def _doubt(source: SourceCache, birth: Birth, topic: str) -> str:
    """Check whether a node may have changed its aliases while offline, and sent its queued data before the birth that
    announces the change.
    """
    count, source.unverified = source.unverified, 0
    if not count or agree([source.values.birth, birth]):
        return ""
    return f"{topic} has new aliases; the {count} late messages before it got the old ones' names, which may be wrong"


def _death(cache: NodeCache, device: str | None, message: Pb, late: bool) -> Interpreted:
    source = cache.sources.get(device)
    bd_seq = bd_seq_in(message) if device is None else None
    if late or source is None or not source.alive or (None not in (bd_seq, cache.bd_seq) and bd_seq != cache.bd_seq):
        return Interpreted(Kind.NOTHING)
    cache.died(device)
    return Interpreted(Kind.DEATH)
