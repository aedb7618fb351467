"""Read a Sparkplug message as values, with the names that a birth defines.

``UsualReader`` reads scalar metrics straight from the payload, as values or as points. ``read_rows`` takes what the
full decoder has made of any other message. Both give the values that the message's decoded topics would give.
"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from gateway.common.base.decoded_topics import metric_levels
from gateway.common.base.hints import unpack_hints
from gateway.common.base.series_ends import ELEMENT
from gateway.common.base.value_options import Options
from gateway.values import decoded
from gateway.values.field_points import number_frame, whole_frame
from gateway.values.forms import PART_CHARS, cached_series_of, fields_of, series_of
from gateway.values.hinted import TIME_REMARK
from gateway.values.line_writer import Frame, LineWriter, spelled
from gateway.values.model import (
    GOOD,
    NAME_CHARS_MAX,
    STEP_WORK,
    UNCERTAIN,
    VALUES_MAX,
    FrameTagging,
    Result,
    SteppedReading,
    UnreadableError,
    Value,
)
from gateway.values.scalars import value_of
from gateway.values.sparkplug_wire import (
    ABSENT,
    BOOLEAN_VALUE,
    DOUBLE_VALUE,
    FLOAT_VALUE,
    INT_VALUE,
    LONG_VALUE,
    STRING_VALUE,
    Cursor,
    UnusualError,
)
from gateway.values.ties.readings import SEPARATOR, SeriesSet, TimedReading
from gateway.values.times import Clock

_INT8: Final = 1
_INT32: Final = 3
_INT64: Final = 4
_UINT8: Final = 5
_UINT32: Final = 7
_UINT64: Final = 8
_FLOAT: Final = 9
_DOUBLE: Final = 10
_BOOLEAN: Final = 11
_STRING: Final = 12
_DATETIME: Final = 13
_TEXT: Final = 14
_UUID: Final = 15
_TYPE_NAMES: Final = (
    "Unknown Int8 Int16 Int32 Int64 UInt8 UInt16 UInt32 UInt64 Float Double Boolean String DateTime Text UUID"
).split()
# The number of values of 8, 16 and 32 bits. mypyc would compute a shift of a constant in 32 bits.
_RANGES: Final = [0x100, 0x1_0000, 0x1_0000_0000]
_SESSION_METRICS: Final = ["bdSeq", "Node Control/Rebirth"]  # a node's own; they are no values
_UNIT_CHARS_MAX: Final = 64  # every value repeats its unit, so the full decoder limits longer ones
_DEFINITION_BYTES: Final = 700  # RAM of a definition, without its texts
_AT_ONCE_BYTES_MAX: Final = 65_536  # of a payload whose points are written without a pause
_AT_ONCE_NAME_CHARS_MAX: Final = 1_048_576  # of all its metrics, whose aliases can stand for long names
_EXACT_MAX: Final = 0x20_0000_0000_0000  # a larger integer has a further field for its digits


@final
class Layout:
    """The decoded topics of a node or device, which identify its points. ``levels_max``: 0 = unlimited."""

    def __init__(self, base: str, per_metric: bool, levels_max: int) -> None:
        self.base = base
        self.per_metric = per_metric
        self._levels = max(levels_max - base.count("/") - 1, 1) if levels_max else 0

    def equals(self, other: Layout) -> bool:
        return self.base == other.base and self.per_metric == other.per_metric

    def topic_of(self, name: str) -> str:
        return f"{self.base}/{metric_levels(name, self._levels)}" if self.per_metric else self.base

    def name_series(self, tagged: Value, read: Value) -> None:
        """Give a value its series, after a tag has changed the value as it was ``read``."""
        if not self.per_metric:
            tagged.topic = self.base
        elif tagged.name == read.name:  # an element of an array has the topic of its metric
            levels = read.topic.split("/", self.base.count("/") + 1)
            tagged.topic = f"{self.base}/{levels[-1]}"
        else:
            tagged.topic = self.topic_of(tagged.name)
        tagged.series = cached_series_of(tagged.topic, tagged.name)


@final
class Definition:
    """What a birth says about a metric, and the beginning of its points in line protocol.

    ``topic``, ``series`` and the frames are filled in with its first value, since a birth cannot be read in steps.
    """

    def __init__(self, name: str, datatype: i64, unit: str) -> None:
        self.name = name
        self.datatype = datatype
        self.unit = unit
        self.topic: str = ""
        self.series: str = ""
        self._value_frame: Frame | None = None
        self._field_frame: Frame | None = None

    def name_series(self, layout: Layout) -> None:
        if not self.series:
            self.topic = layout.topic_of(self.name)
            self.series = series_of(self.topic, self.name)

    def example(self) -> Value:
        example = Value(self.name, False if self.datatype == _BOOLEAN else 0.0, 0, GOOD, self.unit)
        example.topic = self.topic
        example.series = self.series
        return example

    def frame(self, layout: Layout, as_fields: bool) -> Frame:
        """Return the frame for a good number or boolean of the birth's type and unit. Call ``name_series`` first."""
        frame = self._field_frame if as_fields else self._value_frame
        if frame is not None:
            return frame
        frame = number_frame(self.example(), layout.base, as_fields)
        if as_fields:
            self._field_frame = frame
        else:
            self._value_frame = frame
        return frame


_SESSION: Final = Definition("", 0, "")
_UNUSUAL: Final = Definition("", 0, "")


@final
class Definitions:
    """The metrics of one birth. It is empty if only the full decoder can read that birth.

    ``earlier`` has metrics of the same layout, by name. Those that are equal are taken from it with their frames.
    """

    def __init__(
        self, birth: bytes, of_node: bool, layout: Layout, earlier: dict[str, Definition] | None = None
    ) -> None:
        self.size: int = _DEFINITION_BYTES  # estimated RAM
        self.layout = layout
        self._by_alias: dict[int, Definition] = {}
        self._by_name: dict[str, Definition] = {}
        self._last_series: SeriesSet | None = None  # a node mostly sends the same metrics again
        try:
            self._read(birth, of_node, layout, {} if earlier is None else earlier)
        except UnusualError:
            self._by_alias = {}
            self._by_name = {}

    def _read(self, birth: bytes, of_node: bool, layout: Layout, earlier: dict[str, Definition]) -> None:
        cursor = Cursor(birth)
        cursor.read_header()
        if cursor.metrics > VALUES_MAX:
            raise UnusualError()
        while cursor.next_metric():
            name = cursor.name()
            unit = cursor.unit or ""
            if of_node and name in _SESSION_METRICS:
                definition = _SESSION
            elif cursor.unusual or ELEMENT in name or not 0 < len(name) < NAME_CHARS_MAX or len(unit) > _UNIT_CHARS_MAX:
                definition = _UNUSUAL
            else:
                same = earlier.get(name)
                if same is None or same.datatype != cursor.datatype or same.unit != unit:
                    same = earlier[name] = Definition(name, cursor.datatype, unit)
                definition = same
            self.size += _DEFINITION_BYTES + 5 * len(name) + 2 * len(layout.base)
            if name:
                self._by_name[name] = definition
            if cursor.alias != ABSENT:
                self._by_alias[cursor.alias] = definition

    def names(self) -> list[str]:
        """List the metrics that ``UsualReader`` can read."""
        return [definition.name for definition in self._by_name.values() if definition.name]

    def find(self, cursor: Cursor) -> Definition | None:
        """Look up the cursor's metric by its alias, or else by its name."""
        found = None if cursor.alias == ABSENT else self._by_alias.get(cursor.alias)
        return self._by_name.get(cursor.name()) if found is None else found

    def series_set(self, source: str, names: list[str]) -> SeriesSet | None:
        """Return None if a series occurs twice."""
        last = self._last_series
        if last is None or last.names != names or last.source != source:
            if len(set(names)) < len(names):
                return None
            self._last_series = SeriesSet(source, names, [""])
        return self._last_series


@mypyc_attr(acyclic=True)
@final
class _Sample:
    """The cursor's metric. A plain ``number`` goes into its definition's frame, and only other metrics need a Value."""

    def __init__(self, cursor: Cursor, definition: Definition, layout: Layout, time: i64) -> None:
        definition.name_series(layout)
        self.definition = definition
        self.time = time
        self.is_historical = cursor.historical
        self.number = _plain_number(cursor, definition)
        self._value: Value | None = None
        if not self.number:
            value = _value(cursor, definition, layout, time)
            if isinstance(value.value, str) and len(value.value) > PART_CHARS:
                raise UnusualError()
            self._value = value

    def frame(self, layout: Layout, as_fields: bool) -> Frame:
        value = self._value
        if value is None:
            return self.definition.frame(layout, as_fields)
        return whole_frame(value, layout.base, as_fields)

    def example(self) -> Value:
        value = self._value
        return self.definition.example() if value is None else value

    def content(self, layout: Layout) -> bytes:
        """Return its ``Value.content``."""
        value = self._value
        if value is None:
            frame = self.definition.frame(layout, as_fields=False)
            return f"{frame.before}{self.number}{frame.after}".encode()
        value.fields = fields_of(value)
        return value.content()


@final
class UsualReader(SteppedReading):
    """Reads a message's values in steps. ``received`` is the UTC ms for one without any timestamp."""

    def __init__(
        self,
        payload: bytes,
        definitions: Definitions,
        received: int,
        arrived: int,
        synchronised: bool,
        options: Options,
    ) -> None:
        super().__init__()
        self.has_failed: bool = False  # the message needs the full decoder, and the result is of no use
        self.only_name: str = ""  # if set, the other metrics are skipped
        self._payload = payload
        self._cursor = Cursor(payload)
        self._definitions = definitions
        self._clock = node_clock(arrived, synchronised, options, self.result)
        self._uses_arrival = options.arrival_time
        self._default_timestamp: i64 = received
        self._is_walked: bool = False
        self._samples: list[_Sample] | None = None
        try:
            self._cursor.read_header()
        except UnusualError:
            self.has_failed = True
        if self._cursor.payload_timestamp != 0:
            self._default_timestamp = self._cursor.payload_timestamp

    def advance(self, work: int = STEP_WORK) -> bool:
        """Return True when the message is read, or has failed."""
        if not self.has_failed:
            try:
                return self._read(self.result.work + work)
            except UnusualError, UnreadableError:
                self.has_failed = True
            except Exception:  # a defect; whoever shares the reading must not go on without this metric
                self.has_failed = True
                raise
        return True

    def _read(self, until: int) -> bool:
        cursor = self._cursor
        checked: i64 = -1  # the last timestamp and its instant, since most metrics of a message share theirs
        instant = 0
        while cursor.next_metric():
            definition = self._definitions.find(cursor)
            if definition is _SESSION:
                continue
            if definition is None or definition is _UNUSUAL or cursor.unusual:
                raise UnusualError()
            if self.only_name and definition.name != self.only_name:
                continue
            timestamp: i64 = cursor.timestamp if cursor.timestamp else self._default_timestamp
            if timestamp != checked:
                checked = timestamp
                instant = self._clock.checked(timestamp)
            self.result.add(_value(cursor, definition, self._definitions.layout, self._clock.time_for(instant)))
            _doubt_time(self.result.values[-1], self._clock)
            if self.result.work >= until:
                return False
        return True

    def write_lines(self, writer: LineWriter) -> bool:
        """The birth is the plan."""
        samples = self._planned_samples()
        if samples is None:
            return False
        for sample in samples:
            writer.add_text(sample.frame(self._definitions.layout, writer.as_fields), sample.number, sample.time)
        writer.needs_clock = self._uses_arrival and len(samples) > 0
        return True

    def write_tagged(self, writer: LineWriter, tagging: FrameTagging) -> bool:
        samples = self._planned_samples()
        if samples is None:
            return False
        for sample in samples:
            frame = sample.frame(self._definitions.layout, writer.as_fields)
            if not tagging.knows(frame):
                tagging.learn(frame, sample.example(), sample.number != "", writer.as_fields)
            if not tagging.write(writer, frame, sample.number, sample.time):
                return False
        writer.needs_clock = self._uses_arrival and len(samples) > 0
        return True

    def only_reading(self, source: str) -> TimedReading | None:
        """Return what the rule of ties needs, without making values. Return None unless they are a single reading."""
        samples = self._planned_samples()
        if not samples:
            return None
        time = samples[0].time
        if any(sample.time != time for sample in samples):
            return None
        series = self._definitions.series_set(source, [sample.definition.series for sample in samples])
        if series is None:
            return None
        content = SEPARATOR.join([sample.content(self._definitions.layout) for sample in samples])
        reading = TimedReading(series, time, content, is_dated=not self._uses_arrival)
        reading.is_historical = samples[0].is_historical
        return reading

    def _planned_samples(self) -> list[_Sample] | None:
        """Walk the payload once, for the ties and all receivers. Return None if the message needs ``advance``."""
        if not self._is_walked and not self.has_failed and len(self._payload) <= _AT_ONCE_BYTES_MAX:
            self._is_walked = True
            try:
                self._samples = self._walk(Cursor(self._payload))
            except UnusualError:
                return None
        return self._samples

    def _walk(self, cursor: Cursor) -> list[_Sample]:
        samples: list[_Sample] = []
        name_chars = 0
        checked: i64 = -1
        time: i64 = 0
        while cursor.next_metric():
            definition = self._definitions.find(cursor)
            if definition is _SESSION:
                continue
            if definition is None or definition is _UNUSUAL or cursor.unusual:
                raise UnusualError()
            timestamp: i64 = cursor.timestamp if cursor.timestamp else self._default_timestamp
            if timestamp != checked:
                checked = timestamp
                time = self._clock.arrived if self._uses_arrival else self._clock.checked(timestamp)
                if time <= 0 or self._clock.is_unsure:
                    raise UnusualError()
            name_chars += len(definition.name) + len(definition.unit)
            if name_chars > _AT_ONCE_NAME_CHARS_MAX:
                raise UnusualError()
            samples.append(_Sample(cursor, definition, self._definitions.layout, time))
        return samples


def node_clock(arrived: int, synchronised: bool, options: Options, result: Result) -> Clock:
    """Return the clock for a node's message, with the correction that its hints have."""
    clock = Clock(arrived, synchronised, options, result)
    if len(options.hints) > 0 and not options.own_times:
        hints = unpack_hints(options.hints)
        clock.steps, clock.is_unsure = hints.clock_steps, hints.is_time_unsure
    return clock


def _doubt_time(value: Value, clock: Clock) -> None:
    if clock.is_unsure and value.from_device:
        value.lower(UNCERTAIN, TIME_REMARK)


def _plain_number(cursor: Cursor, definition: Definition) -> str:
    """Spell a good number or boolean of the birth's type and unit. Return "" for any other metric."""
    is_as_born = cursor.unit is None and (cursor.datatype == 0 or cursor.datatype == definition.datatype)
    if not is_as_born or cursor.quality != GOOD or definition.datatype < _INT8:
        return ""
    reading = _scalar(cursor, definition.datatype)
    if isinstance(reading, float) and reading - reading == 0:  # it is finite
        return spelled(reading)
    if isinstance(reading, bool):
        return "true" if reading else "false"
    if isinstance(reading, int) and abs(reading) <= _EXACT_MAX:
        return str(reading)
    return ""


def _value(cursor: Cursor, definition: Definition, layout: Layout, time: int) -> Value:
    definition.name_series(layout)
    datatype: i64 = cursor.datatype if cursor.datatype else definition.datatype
    if datatype < _INT8 or datatype > _UUID:
        raise UnusualError()
    unit = cursor.unit
    if unit is None:
        unit = definition.unit
    value = value_of(definition.name, _scalar(cursor, datatype), time, cursor.quality, unit)
    value.declared_type = _TYPE_NAMES[datatype]
    value.historical = cursor.historical
    value.topic = definition.topic
    value.series = definition.series
    return value


def _scalar(cursor: Cursor, datatype: i64) -> object:
    tag = cursor.value_tag
    if cursor.is_null or tag == ABSENT:
        return None
    if tag == DOUBLE_VALUE and datatype == _DOUBLE:
        return cursor.double_value()
    if tag == FLOAT_VALUE and datatype == _FLOAT:
        return cursor.float_value()
    if tag == BOOLEAN_VALUE and datatype == _BOOLEAN:
        return cursor.number != 0 or cursor.number_top_bit
    if tag == STRING_VALUE and (datatype == _STRING or datatype == _TEXT or datatype == _UUID):
        return cursor.string_value()
    if tag == INT_VALUE and datatype <= _INT32:
        return _signed(cursor.number & 0xFFFF_FFFF, _RANGES[datatype - _INT8])
    if tag == INT_VALUE and _UINT8 <= datatype <= _UINT32:
        return _unsigned(cursor.number & 0xFFFF_FFFF, _RANGES[datatype - _UINT8])
    if tag == LONG_VALUE:
        return _long(cursor.number, cursor.number_top_bit, datatype)
    raise UnusualError()


def _signed(raw: i64, count: i64) -> int:
    """Read an integer that is masked to its width, or sign-extended to 32 bits."""
    half: i64 = count // 2
    if raw < half:
        return raw
    if raw < count:
        return raw - count
    if raw >= 0x1_0000_0000 - half:
        return raw - 0x1_0000_0000
    raise UnusualError()


def _unsigned(raw: i64, count: i64) -> int:
    if raw >= count:
        raise UnusualError()
    return raw


def _long(low_bits: int, top_bit: bool, datatype: i64) -> int:
    if datatype == _INT64:
        return low_bits - (1 << 63) if top_bit else low_bits
    if datatype == _UINT64:
        return low_bits + (1 << 63) if top_bit else low_bits
    if not top_bit and (datatype == _DATETIME or (datatype == _UINT32 and low_bits < 1 << 32)):
        return low_bits
    raise UnusualError()


def read_rows(rows: list[dict[str, object]], layout: Layout, clock: Clock, result: Result) -> None:
    """Add the values of metrics that have the fields of decoded topics. ``result.error`` says why any are missing."""
    for row in rows:
        first = len(result.values)
        metric, is_element, element = str(row["name"]).partition(ELEMENT)
        if is_element:
            row = row | {"name": f"{metric}/{element}"}
        try:
            decoded.read_metrics([row], clock, result)
        except UnreadableError as error:
            result.error = str(error)
        topic = layout.topic_of(metric)
        if _has_elements(str(row["datatype"])) and row["historical"] is not True:
            result.wholes[metric] = time if isinstance(time := row["timestamp"], int) else 0
        for value in result.values[first:]:
            _doubt_time(value, clock)
            value.topic = topic
            value.series = series_of(topic, value.name)
            value.historical = row["historical"] is True
            if value.name == metric:
                value.declared_type = str(row["datatype"])
            else:
                value.whole = metric


def _has_elements(datatype: str) -> bool:
    return datatype.endswith("Array") or datatype == "DataSet"
