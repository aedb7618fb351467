"""Take in a message that another gateway forwards: whose it is, how it is read, and how long it has waited there.

``to_gateways`` is the sending side. Only an admitted login gets a mark, and the mark always begins with the name of
that login (``core/model/line_names.py``).
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.group_commit import pack_targets
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.line_names import LineNames
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Route
from gateway.broker.core.model.sparkplug_nodes import Node
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.features.conversion import prefixed
from gateway.broker.features.conversion.plain_values import put_rows
from gateway.broker.features.conversion.receivers import leads_to_gateway, receiver_of_own_rows
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.carried_decisions import (
    definitions_in,
    encode_ends,
    encode_line,
    encode_rules,
    ends_in,
    line_in,
    rules_in,
    waited_in,
    with_definitions,
)
from gateway.common.base.line_marks import RELAYED_BY, unpack_mark
from gateway.common.base.series_ends import is_valid_mark
from gateway.common.base.stamp import LINE_VALUES

_RELAYED_CHARS_MAX: Final = 200


def take(core: Core, connection: Connection, route: Route, sent_props: bytes, message: Message, now: i64) -> None:
    """``sent_props`` are the packet's properties, of which the message has only those that anybody may send."""
    stamping, session = connection.stamping, connection.session
    if session is None or route.is_blocked or route.is_command or route.is_line_state:
        return
    if not stamping.trusted:
        stamping.waited_ms = waited_in(sent_props)
    else:
        _mark(core, connection, core.state(LineNames).of(session.user), route, sent_props, message, now)
    if len(ends_in(message.props)) == 0:
        prefixed.name_metrics(core, connection, route.name, sent_props, message)


def _mark(
    core: Core, connection: Connection, sender: str, route: Route, sent_props: bytes, message: Message, now: i64
) -> None:
    topic, line, sends_rules = route.name, sender, connection.stamping.takes_rules
    relayed = unpack_mark(line_in(sent_props)) if sends_rules else None
    if relayed is not None and len(relayed.name) <= _RELAYED_CHARS_MAX and relayed.name.isprintable():
        line = sender + RELAYED_BY + relayed.name
    series = conversion_of(core).line_series
    message.add_property(encode_line(series.mark(topic, sender, line, sends_rules).pack()))
    if route.is_node_data:
        connection.stamping.shares_source = series.is_shared(topic)
    if len(series.unsaved) > 0:
        put_rows(core, series.take_unsaved(), now)
    if not sends_rules:
        return
    message.add_property(encode_rules(rules_in(sent_props)))
    ends = ends_in(sent_props)
    if len(ends) > 0 and is_valid_mark(ends):
        message.add_property(encode_ends(ends))
        definitions = definitions_in(sent_props)
        if definitions is not None:
            message.add_property(with_definitions(b"", definitions))


def route_for_own_rows(core: Core, whole: Route, message: Message) -> Route:
    """Return the route of a message that a line has made itself, such as the end of a series."""
    mark = unpack_mark(line_in(message.props))
    left_out = [""] if mark is None else ["", *mark.kept_by]  # for the latter, this gateway makes such rows
    route = Route(whole.topic, whole.name, whole.generation)
    route.durable_targets = [
        target for target in whole.durable_targets if receiver_of_own_rows(core, target, whole.name) not in left_out
    ]
    route.packed_targets = pack_targets(route.durable_targets)
    return route


def are_kept_apart(core: Core, node: Node, client_ids: list[str]) -> bool:
    """Tell whether the clients that share a node's id are different lines, which all its destinations tell apart."""
    sessions = [core.sessions[client_id] for client_id in client_ids]
    connections = [session.connection for session in sessions]
    are_lines = all(one is not None and one.stamping.is_admitted_line for one in connections)
    if not are_lines or len({session.user for session in sessions}) < len(sessions):
        return False
    topics = [source.topic.replace("BIRTH/", "DATA/", 1) for source in node.birth_sources.values()]
    receivers = [target.session for topic in topics for target in route_of(core, topic).durable_targets]
    return all(
        one is not None and (one.policy.stamp().place == LINE_VALUES or leads_to_gateway(core, one))
        for one in receivers
    )
