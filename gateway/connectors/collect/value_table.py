"""Turn messages into rows: one for each value, or one for a whole message. mypyc compiles this module."""

import base64
from collections.abc import Sequence
from time import localtime
from typing import Any, Final, NamedTuple, final

from gateway.broker.core.model.recent_births import RecentBirths
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.features.conversion.rules_in_force import BY_TIME, Place, Rules, RulesOf
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.common.base.carried_decisions import DEFINITIONS_KEY
from gateway.common.base.ingest_properties import FOREIGN, UNKNOWN
from gateway.common.base.line_marks import unpack_mark
from gateway.common.base.source_tags import TopicTags
from gateway.common.base.stamp import is_sparkplug
from gateway.common.base.value_options import DEFAULTS, NO_SOURCES, Options, SourceOptions, with_hints
from gateway.common.util.safe_csv import utc_text
from gateway.connectors.collect.output import Row
from gateway.values.forms import metric_of
from gateway.values.hinted import TIME_REMARK
from gateway.values.model import BAD, GOOD, UNCERTAIN, Result, Value
from gateway.values.reader import read
from gateway.values.sparkplug_metrics import node_clock
from gateway.values.tags import Tagging, tagged_values
from gateway.values.watch.arrival import Arrival
from gateway.values.watch.topics import Watch
from sparkplug._cache.interpreter import BIRTHS, DEATHS
from sparkplug.topic import COMMANDS, Topic, node_topic

_BIRTH_BYTES_MAX: Final = 67_108_864  # beyond it, the oldest births are forgotten

type Values = dict[str, Any]


class Entry(NamedTuple):
    """A message. Times are UTC ms; ``time`` dates the values that have no timestamp of their own."""

    topic: str
    payload: bytes
    time: int | None
    arrived: int | None = None
    clock: str | None = None
    id: str = ""
    late: bool = False
    repeated: bool = False  # an earlier birth, which the gateway sends again on every connection
    foreign: bool = False  # another client with the same node id sent the last birth, whose aliases do not apply
    definitions: bytes | None = None  # the part of a birth that the gateway has sent with it
    stored: Unnamed | None = None  # the message from the store, with its births; no others then apply
    place: Place = Place(BY_TIME, BY_TIME, 0)  # of a stored message, which chooses its reading options and tags
    hints: bytes | None = b""  # None for a live message whose hints the gateway has not decided

    @property
    def line(self) -> str:
        """The name of the admitted line that has sent it, or ""."""
        mark = unpack_mark(self.place.line)
        return "" if mark is None else mark.name


class Decoded(NamedTuple):
    """The values of a Sparkplug message. ``error`` says why some or all are missing."""

    values: list[Values]
    error: str = ""


def entry_of(row: Row) -> Entry:
    user = dict(row.properties.get("user", ()))
    time = row.received if row.arrived is None else row.arrived
    late, repeated = user.get("forebay-late") == "1", user.get("forebay-repeated") == "1"
    foreign = user.get("forebay-foreign") == "1"
    entry = Entry(
        row.topic, row.payload, time, row.arrived, row.clock, row.ingest, late, repeated, foreign, _definitions_of(row)
    )
    return entry._replace(hints=row.hints)


def _definitions_of(row: Row) -> bytes | None:
    parts = [value for key, value in row.properties.get("user", ()) if key == DEFINITIONS_KEY.decode()]
    try:
        return base64.b64decode("".join(parts), validate=True) if parts else None
    except ValueError:
        return None


@final
class ValueTable:
    """Converts messages in order of arrival. Sparkplug that cannot be decoded stays base64, with the reason.

    With ``options``, plain messages are read as values too. One that cannot be read stays whole, with the reason.
    With ``exact_times``, the samples of one tag that share a time keep it, as in an output's rows.
    ``rules_of`` gives the rules by which a destination reads a message. They replace ``options`` and ``sources``,
    and Sparkplug values then get the times that the destination has stored.
    The row of a replaced device has the ``topic`` of its series.
    """

    def __init__(
        self,
        options: Options | None = None,
        sources: SourceOptions = NO_SOURCES,
        exact_times: bool = False,
        rules_of: RulesOf | None = None,
    ) -> None:
        self.unread = self.rejected_times = 0  # counts of unreadable messages, and of device times that were not used
        self._options = options
        self.sources = sources
        self._exact_times = exact_times
        self._rules_of = rules_of
        self._watch = Watch()  # for the messages whose hints the gateway has not decided
        self._watch.dating.site_offset = 1000 * localtime().tm_gmtoff
        self._interpreter = Interpreter()
        self._births = RecentBirths(_BIRTH_BYTES_MAX)

    def learn(self, topic: str, payload: bytes, time: int) -> None:
        """Take the names and aliases from a birth that is not part of the output."""
        if (parsed := node_topic(topic)) is not None and parsed.type in BIRTHS:
            self._births.follow(_unnamed(Entry(topic, payload, time)))

    def values(self, entry: Entry) -> list[Values]:
        """Return the rows of the next message: at least one, unless it is a repeated birth or its tags store none."""
        topic = node_topic(entry.topic if entry.stored is None else entry.stored.topic)  # the latter has no prefix
        if topic is None:
            return self._read(entry)
        values, error = self.decoded(topic, entry)
        if error and topic.type not in COMMANDS:
            self.unread += 1
        return [*values, _binary(entry.payload) | {"note": error}] if error else values

    def decoded(self, topic: Topic, entry: Entry) -> Decoded:
        """Like ``values``, for a Sparkplug message, but without a row for what cannot be decoded."""
        if entry.repeated:
            self.learn(entry.topic, entry.payload, entry.time or 0)
            return Decoded([])
        if topic.type in COMMANDS:  # its sender may have had other births
            found = self._interpreter.rows(_unnamed(entry))
            fault = "a command without metric names and datatypes" if found.fault else ""
        else:
            found = self._interpreter.rows(entry.stored or self._births.follow(_unnamed(entry)))
            fault = found.fault
        values = [row | {"note": ""} for row in found.rows]
        if topic.type not in COMMANDS:
            rules = self._rules(entry)
            if self._rules_of is not None or entry.hints:
                _date_as_delivered(values, entry, rules.options)
            if rules.tags is not None:
                values = _tagged_metrics(rules.tags, values)
        if fault:
            return Decoded(values, f"not decoded: {fault}")
        return Decoded(values if found.rows else [{"note": "death" if topic.type in DEATHS else "no values"}])

    def _rules(self, entry: Entry) -> Rules:
        if self._rules_of is not None:
            return self._rules_of(entry.topic, entry.place)
        return Rules(self.sources.for_topic(entry.topic, self._options or DEFAULTS), self.sources.tags_for(entry.topic))

    def _read(self, entry: Entry) -> list[Values]:
        if self._options is None or is_sparkplug(entry.topic.encode()):
            return [_plain(entry.payload)]
        options, tags, outdated = self._rules(entry)
        options = self.hinted(entry, options)
        result = read(entry.topic, entry.payload, entry.time or 0, entry.clock == "synchronised", options)
        if result.error:
            self.unread += 1
            return [_plain(entry.payload) | {"note": f"not read: {result.error}"}]
        self.rejected_times += result.rejected_times
        if self._exact_times:
            result.doubts.pop("same_time", None)
            for value in result.values:
                value.time -= value.shift
        shared = {"note": "; ".join(result.notes), **_series_of(tags)}
        return [_row_of(value, shared) for value in tagged_values(tags, result.values) if value.name not in outdated]

    def hinted(self, entry: Entry, options: Options) -> Options:
        """Return the options for the next plain message, with the gateway's hints or else with its own."""
        if entry.hints is not None or not entry.time:
            return with_hints(options, entry.hints or b"")
        arrival = Arrival(entry.topic, entry.payload, entry.time, entry.clock == "synchronised", options)
        arrival.is_retained = True  # an empty payload may be so
        return with_hints(options, self._watch.hints_for(arrival))


@final
class BatchValues:
    """The values of the current batch. A retry must not decode again, because a birth may have changed the aliases."""

    def __init__(self, table: ValueTable) -> None:
        self._table = table
        self._batch: Sequence[Row] = ()
        self._found: list[list[Values]] = []

    def of(self, rows: Sequence[Row]) -> list[list[Values]]:
        if rows is not self._batch:
            self._batch, self._found = rows, [self._table.values(entry_of(row)) for row in rows]
        return self._found


def _row_of(value: Value, shared: Values) -> Values:
    """``shared`` has the cells that all values of the message have."""
    row = metric_of(value)
    row.update(shared)
    if value.remark:
        row["note"] = f"{value.remark}; {row['note']}" if row["note"] else value.remark
        row["remark"] = value.remark
    return row


def _series_of(tags: TopicTags | None) -> Values:
    return {"topic": tags.topic} if tags is not None and tags.is_moved else {}


def _tagged_metrics(tags: TopicTags, metrics: list[Values]) -> list[Values]:
    """Do to decoded Sparkplug metrics what ``Tagging.tagged`` does to a value."""
    tagging = Tagging(tags)
    tagging.begin([str(metric["name"]) for metric in metrics])
    found = []
    for metric in metrics:
        row, rule, raw = metric | _series_of(tags), tagging.rule_for(str(metric["name"])), metric["value"]
        if rule is not None:
            if not rule.is_stored:
                continue
            row |= {"name": rule.name, "unit": rule.unit or row.get("unit")}
            if rule.is_scaled and isinstance(raw, int | float) and not isinstance(raw, bool):
                row |= {"value": rule.scaled(raw), "datatype": "Double"}
                row["quality"] = BAD if row["value"] is None else row["quality"]
        found.append(row)
    return found


def _date_as_delivered(values: list[Values], entry: Entry, options: Options) -> None:
    """Correct the times of Sparkplug values, or replace them by the arrival, and note the node's own."""
    if not entry.arrived:
        return
    clock = node_clock(entry.arrived, entry.clock == "synchronised", with_hints(options, entry.hints or b""), Result())
    for value in values:
        own_time = value["timestamp"]
        if not own_time or own_time == entry.arrived:
            continue
        time = clock.time_for(clock.checked(own_time))
        if time != own_time:
            value["timestamp"] = time or entry.arrived
            dated = "corrected by its clock's offset" if time else "dated by its arrival"
            value["note"] = f"{dated}; the node's time was {utc_text(own_time)}"
        if time and clock.is_unsure and value["quality"] == GOOD:
            value["quality"], value["note"] = UNCERTAIN, value["note"] or TIME_REMARK


def _unnamed(entry: Entry) -> Unnamed:
    message = Unnamed(entry.topic, entry.payload)
    message.received = entry.time or 0
    message.late = entry.late
    message.origin = FOREIGN if entry.foreign else UNKNOWN
    message.definitions = entry.definitions
    return message


def _plain(payload: bytes) -> Values:
    """Return a whole payload. Text may end with the NULs of a C string, unless it is as short as a binary number."""
    text = payload.rstrip(b"\0")
    try:
        decoded = text.decode()
    except UnicodeDecodeError:
        return _binary(payload)
    is_text = text == payload or (len(text) > 2 and "".join(decoded.split()).isprintable())
    return {"value": decoded} if is_text and "\0" not in decoded else _binary(payload)


def _binary(payload: bytes) -> Values:
    return {"value": base64.b64encode(payload).decode(), "datatype": "Bytes"}
