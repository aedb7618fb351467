"""Tell the record of presence (model/presence.py) what the connections bring. ``now`` is monotonic ms.

A presence has the name under which its values are stored, so a replacement continues that of the former device.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.presence import Carrier, Presence
from gateway.broker.core.model.session import Connection, Route
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDATA, NBIRTH, NodeTopic
from gateway.broker.core.model.traffic import at_most, source_name
from gateway.common.base.line_protocol import stored_topic
from gateway.common.base.source_tags import SPARKPLUG
from gateway.common.status.report import CONNECTION, OFFLINE

_NAMES_MAX: Final = 32  # beyond it, filters stand for a connection's sources


def disconnected(core: Core, connection: Connection, is_orderly: bool) -> None:
    """The gateway's own stop is no fault of a source."""
    if connection.carrier is not None and not core.stopping:
        connection.carrier.end(OFFLINE if is_orderly else CONNECTION)


def sources_of(core: Core, connection: Connection) -> list[str]:
    """Return the sources whose last messages a connection has brought."""
    carrier = connection.carrier
    own = [] if carrier is None else [one.source for one in core.presences.all() if one.carrier is carrier]
    return at_most(own + [route.tally.name for route in connection.routes.values() if route.tally.name], _NAMES_MAX)


def carrier_of(core: Core, connection: Connection) -> Carrier | None:
    """Return None if another tells of its sources: an input of its PLC, and a line of its machines."""
    if connection.carrier is None and core.outcomes.on:
        if not connection.is_input and not connection.stamping.is_admitted_line:
            connection.carrier = Carrier(connection, connection.opened_at, core.arrivals)
    return connection.carrier


def stored_source(core: Core, topic: str) -> tuple[str, str | None]:
    """Return the source and the Sparkplug device of a topic's values. The source is "" if it has none."""
    tags = core.limits.source_options.tags_for(topic)
    stored = topic if tags is None else tags.topic
    levels = stored.split("/") if stored.startswith(SPARKPLUG) else []
    return stored_topic(source_name(stored)), levels[4] if len(levels) > 4 else None


def presence_of(core: Core, route: Route, since: i64) -> Presence | None:
    presence = route.presence
    if presence is None or presence.is_forgotten:
        source, device = stored_source(core, route.name)
        presence = core.presences.of(source, device, since) if source else None
        route.presence = presence
    return presence


def of_unread_message(core: Core, connection: Connection, route: Route, now: i64) -> None:
    """Take a plain message whose values nobody reads at its arrival."""
    utc, carrier = now + core.arrivals.offset_ms, carrier_of(core, connection)
    if carrier is not None and not route.is_blocked and (presence := presence_of(core, route, utc)) is not None:
        core.presences.read(presence, carrier, utc, utc)


def of_node(core: Core, connection: Connection, route: Route, source: NodeTopic, is_live: bool, now: i64) -> None:
    """Take a Sparkplug message that a client has published. Only a live birth or death is one of the present."""
    presences, carrier = core.presences, carrier_of(core, connection)
    utc, is_death = now + core.arrivals.offset_ms, source.kind > DDATA
    if carrier is None or source.node.mapped or (is_death and not is_live):
        return
    if is_death:
        name, device = stored_source(core, route.name.replace("DEATH/", "DATA/", 1))
        presences.end(presences.of(name, device, utc), OFFLINE, utc)
        return
    presence = presence_of(core, route, utc)
    if presence is None:
        return
    node, is_from_buffer = presence.node, not is_live or (source.kind == DDATA and core.nodes.scan.historical)
    if node is not None and is_from_buffer and source.node.connection is not None:  # its device may have died since
        presence = node
    presences.hear(presence, carrier, utc, utc)
    presence.arrived = utc
    if is_live and source.kind <= DBIRTH:
        presences.confirm(presence, utc)
    if is_live and source.kind == NBIRTH:  # its devices must be born again
        for other in presences.by_source[presence.source].values():
            if other.node is presence:
                presences.end(other, OFFLINE, utc)
