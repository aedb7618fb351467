"""Tell a central gateway how this gateway reads a message, so that it stores the same rows.

``from_gateways`` is the receiving side. A small tag table goes along whole. Of a larger one, the message gets the rows
that its own values need.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection
from gateway.broker.features.conversion import plain_values
from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.broker.features.conversion.sparkplug_values import read_sparkplug
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.conversion.ties import PAYLOAD_BYTES_MAX
from gateway.common.base.carried_decisions import (
    definitions_in,
    encode_ends,
    encode_line,
    encode_rules,
    encode_waited,
    ends_in,
    hints_in,
    line_in,
    with_definitions,
)
from gateway.common.base.decoded_topics import DEFAULT_PREFIX
from gateway.common.base.line_marks import LineMark, pack_rules, unpack_mark
from gateway.common.base.source_tags import SPARKPLUG, TagRule, TopicTags
from gateway.common.base.value_options import DEFAULTS, Options, with_hints
from gateway.values.tags import addresses_of

WHOLE_TABLE_ROWS_MAX: Final = 8
UNTOLD_WAIT_MS: Final = 1000  # the most by which a gateway that has not admitted this one dates a value too late
_CACHED_ROWS_MAX: Final = 50_000  # in all; an entry counts as ten more


def reading_properties(
    core: Core, connection: Connection, message: Message, arrived: int, synchronised: bool, as_values: bool
) -> bytes:
    """Return the properties for a gateway that has admitted this one. A payload ``as_values`` is already read."""
    props = b""
    relayed = unpack_mark(line_in(message.props))
    if relayed is not None:
        props += encode_line(LineMark(relayed.name, True, []).pack())
    if as_values:
        return props
    ends = ends_in(message.props)
    if len(ends) > 0:
        props += encode_ends(ends)
    definitions = None if message.is_sparkplug else definitions_in(message.props)
    if definitions is not None:  # of an end, or under a prefix; decisions.py sends those of a tracked node
        props += with_definitions(b"", definitions)
    return props + _encoded_rules(core, connection, message, arrived, synchronised)


def waiting_property(core: Core, arrived: int, now: i64) -> bytes:
    """Return the property for a gateway that has not admitted this one, and so does not believe its clock."""
    waited: int = core.utc_at(now) - arrived
    return encode_waited(waited) if arrived and waited > UNTOLD_WAIT_MS else b""


def _encoded_rules(core: Core, connection: Connection, message: Message, arrived: int, synchronised: bool) -> bytes:
    topic = message.topic.decode()
    rules: Rules = plain_values.rules_for(core, connection, message, topic, arrived, DEFAULTS, receiver="")
    options, tags, _ = rules
    if SPARKPLUG in topic:
        options = _with_layout(core, message, options)
    if tags is None and options == DEFAULTS:
        return b""
    rows = [] if tags is None else _needed_rows(core, message, topic, arrived, synchronised, options, tags)
    state = conversion_of(core)
    key: object = (topic, options, None if tags is None else tags.topic, *rows)
    encoded = state.encoded_rules.get(key)
    if encoded is None:
        encoded = encode_rules(pack_rules(topic, options, tags, rows))
        if state.encoded_rows > _CACHED_ROWS_MAX:
            state.encoded_rules, state.encoded_rows = {}, 0
        state.encoded_rules[key] = encoded
        state.encoded_rows += len(rows) + 10
    return encoded


def _with_layout(core: Core, message: Message, options: Options) -> Options:
    """Add how this gateway names the decoded topics, unless the options are those of a line that it relays."""
    prefix, per_metric = core.limits.series_prefix, core.limits.series_per_metric
    relayed = unpack_mark(line_in(message.props))
    if (prefix == DEFAULT_PREFIX and per_metric) or (relayed is not None and relayed.sends_rules):
        return options
    return options._replace(decoded_prefix=prefix, decoded_per_message=not per_metric)


def _needed_rows(
    core: Core, message: Message, topic: str, arrived: int, synchronised: bool, options: Options, tags: TopicTags
) -> list[TagRule]:
    if len(tags.rules) <= WHOLE_TABLE_ROWS_MAX or len(message.payload) > PAYLOAD_BYTES_MAX:
        return list(tags.rules.values())  # reading a large payload at once would hold up the other clients
    hinted = with_hints(options, hints_in(message.props))
    if plain_values.has_metrics(message):
        reading = read_sparkplug(core, None, message, arrived, synchronised, hinted)
    else:
        reading = plain_values.plain_reading(core, topic, message.payload, arrived, synchronised, hinted)
    while not reading.advance():
        pass
    conversion_of(core).shared_readings.count(reading.result.work)
    if reading.result.error:  # the receiver may yet find some values
        return list(tags.rules.values())
    found = [tags.rule_of(address) for address in dict.fromkeys(addresses_of(reading.result.values))]
    return [rule for rule in found if rule is not None]
