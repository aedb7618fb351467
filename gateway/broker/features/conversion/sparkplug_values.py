"""Turn a queued Sparkplug message into values, named by the birth of its time.

Scalar metrics that the birth in force defines are read here, in compiled code. Late backlogs, templates, arrays and
faulty payloads go to the interpreter (services/nodes/interpreter.py). See docs/design/sparkplug.md.

plain_values.py calls ``read_sparkplug`` at delivery, and advances the reading in steps. The fast reader is used only if
exactly one birth can apply, since a wrong one would misname values. Both readers must give the same values, and
``_apply_denials`` must follow either.

For a late message, which is from a node's backlog, ``origin`` tells which births could define it: CURRENT only the
current one, UNKNOWN whichever its timestamp shows, and from UNSURE on perhaps one that has yet to arrive. ``arrived``
is UTC ms, or 0 if it is unknown.
"""

from typing import final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDATA, NBIRTH, Birth, NodeTopic, parse
from gateway.broker.core.model.unnamed import Unnamed, bare_topic
from gateway.broker.features.conversion.sparkplug_births import (
    add_births,
    birth_in_force,
    describe,
    follows_current_birth,
    is_hidden,
    note_birth,
)
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.acl import covers
from gateway.common.base.decoded_topics import DEFAULT_PREFIX, source_topic
from gateway.common.base.ingest_properties import UNKNOWN, UNSEEN, UNSURE, is_late
from gateway.common.base.stamp import sparkplug_prefix
from gateway.common.base.topics import overlap
from gateway.common.base.value_options import Options
from gateway.values.line_writer import LineWriter
from gateway.values.model import STEP_WORK, FrameTagging, Result, SteppedReading, Value
from gateway.values.shared_readings import BYTES_PER_WORK
from gateway.values.sparkplug_metrics import Definitions, Layout, UsualReader, node_clock, read_rows
from gateway.values.ties.readings import TimedReading
from gateway.values.times import Clock


def read_sparkplug(
    core: Core,
    session: Session | None,
    queued_message: Message,
    arrived: int,
    synchronised: bool,
    options: Options,
    of_line: Options | None = None,
) -> SteppedReading:
    """Begin to read the values that the session may read. The result's ``error`` says why any others are missing.

    Deaths, commands and STATE have no values. Without a session, no ACL applies. ``of_line`` is as for ``layout_of``.
    """
    topic = bare_topic(queued_message)
    source = core.nodes.sources.get(topic)
    found = parse(topic) if source is None else (source.kind, source.node.group, source.node.edge, source.device)
    if found is None:
        is_state = topic.startswith(("spBv1.0/STATE/", "STATE/"))
        return NoValues("" if is_state else "the topic is no valid Sparkplug topic")
    kind, group, edge, device = found
    if kind > DDATA:  # a death or a command
        return NoValues("")
    prefix = "" if queued_message.topic.startswith(b"spBv1.0/") else sparkplug_prefix(queued_message.topic.decode())
    layout = _layout(core, prefix, group, edge, device, of_line)
    message = describe(core, queued_message, arrived)
    if message.origin == UNSEEN and queued_message.offset == 0 and session is None:
        # Its ties are decided now, before the next birth. They apply only if that birth confirms these names.
        message.origin = UNSURE
    reading = MetricReading(core, session, message, layout, arrived, synchronised, options)
    reading.is_historical = is_late(queued_message.ingest_flags) and (
        queued_message.is_copy or message.origin != UNKNOWN
    )
    definitions = _certain_definitions(core, session, message, kind, device, layout)
    state = conversion_of(core)
    if definitions is not None and queued_message.repeats_delivery:  # no other receiver has this copy
        reading.usual = UsualReader(message.payload, definitions, message.received, arrived, synchronised, options)
    elif definitions is not None:
        inputs: object = (
            queued_message.payload,
            definitions,
            message.received,
            arrived,
            synchronised,
            options,
            reading.is_historical,
        )
        shared = state.shared_readings.find(inputs)
        if isinstance(shared, UsualReader):
            reading.usual = shared
        else:
            usual = UsualReader(queued_message.payload, definitions, message.received, arrived, synchronised, options)
            state.shared_readings.add(inputs, usual, len(queued_message.payload))
            reading.usual = usual
    return reading


def layout_of(core: Core, topic: str, of_line: Options | None = None) -> Layout | None:
    """Return the decoded topics of the node or device that has a Sparkplug topic.

    They are this gateway's, or else those of the admitted line whose options are ``of_line``.
    """
    prefix = sparkplug_prefix(topic)
    found = parse(topic[len(prefix) :])
    if found is None:
        return None
    return _layout(core, prefix, found[1], found[2], found[3], of_line)


def _layout(core: Core, prefix: str, group: str, edge: str, device: str, of_line: Options | None) -> Layout:
    limits = core.limits
    decoded_prefix = limits.series_prefix if of_line is None else of_line.decoded_prefix or DEFAULT_PREFIX
    per_metric = limits.series_per_metric if of_line is None else not of_line.decoded_per_message
    base = prefix + source_topic(decoded_prefix, group, edge, device or None)
    return Layout(base, per_metric, limits.max_topic_levels)


@final
class NoValues(SteppedReading):
    def __init__(self, error: str) -> None:
        super().__init__()
        self.result.error = error

    def advance(self, work: int = STEP_WORK) -> bool:
        return True


@final
class MetricReading(SteppedReading):
    """Reads with ``usual`` in steps. Without it, or if it fails, the interpreter reads the message at once.

    Other receivers may share ``usual``, so what depends on the session goes only into this reading's own result.
    """

    def __init__(
        self,
        core: Core,
        session: Session | None,
        message: Unnamed,
        layout: Layout,
        arrived: int,
        synchronised: bool,
        options: Options,
    ) -> None:
        super().__init__()
        self.usual: UsualReader | None = None
        self.is_historical: bool = False
        self._core = core
        self._session = session
        self._message = message
        self.layout = layout
        self._arrived = arrived
        self._synchronised = synchronised
        self._options = options

    def advance(self, work: int = STEP_WORK) -> bool:
        usual = self.usual
        if usual is not None:
            before = usual.result.work
            is_read = usual.advance(work)
            self.result.work += usual.result.work - before
            if not is_read:
                return False
        if usual is not None and not usual.has_failed:
            self.result.values = usual.result.values
            self.result.rejected_times = usual.result.rejected_times
        else:
            spent = self.result.work
            self.result = Result()
            self.result.work = spent
            clock = node_clock(self._arrived, self._synchronised, self._options, self.result)
            _decode_in_full(self._core, self._session, self._message, self.layout, clock, self.result)
        for value in self.result.values:
            value.time = value.time or self._arrived
            value.historical = value.historical or self.is_historical
        _apply_denials(self._session, self.layout.base, self.result)
        return True

    def write_lines(self, writer: LineWriter) -> bool:
        usual = self.usual
        return usual is not None and not _denials(self._session, self.layout.base) and usual.write_lines(writer)

    def write_tagged(self, writer: LineWriter, tagging: FrameTagging) -> bool:
        usual = self.usual
        if usual is None or _denials(self._session, self.layout.base):
            return False
        return usual.write_tagged(writer, tagging)

    def only_reading(self, source: str) -> TimedReading | None:
        """Return what the rule of ties needs, as ``UsualReader.only_reading`` does. No ACL applies to it."""
        reading = None if self.usual is None else self.usual.only_reading(source)
        if reading is not None and self.is_historical:
            reading.is_historical = True
        return reading


def _certain_definitions(
    core: Core, session: Session | None, message: Unnamed, kind: int, device: str, layout: Layout
) -> Definitions | None:
    """Return the definitions of the birth that names a message, if no other birth can apply."""
    node = message.node
    source: NodeTopic | None = None if node is None else node.birth_sources.get(device)
    if kind == NBIRTH or kind == DBIRTH:
        if session is not None and source is not None and not message.late:
            note_birth(core, session, source, Birth(message.offset, message.received, message.payload))
        return Definitions(message.payload, kind == NBIRTH, layout)
    if is_hidden(session, message.topic):
        return None
    carried = message.definitions
    if carried is not None:
        return conversion_of(core).naming.carried.read(carried, not device, layout, core.limits)
    if source is None or not follows_current_birth(message):
        return None
    birth = birth_in_force(core, session, source, message.offset)
    if birth is None:
        return None
    state = conversion_of(core)
    definitions = state.naming.definitions_of(birth, core.limits)
    if definitions is None or not definitions.layout.equals(layout):
        definitions = Definitions(birth.payload, not device, layout)
        state.naming.remember(birth, definitions)
        state.shared_readings.count(definitions.size // BYTES_PER_WORK)  # readings hold them after the cache drops them
    return definitions


def _decode_in_full(
    core: Core, session: Session | None, message: Unnamed, layout: Layout, clock: Clock, result: Result
) -> None:
    decode = conversion_of(core).naming.decode
    if decode is None:
        result.error = "the Sparkplug decoder is not running"
        return
    add_births(core, session, message)
    named = decode(message)
    read_rows(named.rows, layout, clock, result)
    result.error = named.fault or result.error


def _apply_denials(session: Session | None, base: str, result: Result) -> None:
    """Leave out the values whose decoded topics the ACL denies, and the payload that could contain such a value."""
    denials = _denials(session, base)
    if denials:
        result.values = [value for value in result.values if not _is_denied(value, denials)]
        result.withholds_payload = True


def _denials(session: Session | None, base: str) -> list[str]:
    """Return the filters with which the ACL denies some decoded topics of a node or device."""
    permissions = None if session is None else session.permissions
    if permissions is None:
        return []
    return [denied for denied in permissions.unreadable if overlap(denied, base + "/#")]


def _is_denied(value: Value, denials: list[str]) -> bool:
    return any(covers(denied, value.topic) for denied in denials)
