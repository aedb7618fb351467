"""Note for the completeness report which sources are cut off, because their publisher has lost its connection.

The sources of a connection are those of its cached routes, so a message costs nothing here. The connection remembers
only the sources that this cache lacks. Where names take too much room, filters stand for them.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.outcomes import CUT_OFF_MAX
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.broker.core.model.traffic import at_most, source_name
from gateway.common.base.line_protocol import stored_topic
from gateway.common.base.source_tags import SPARKPLUG

FEW_NAMES: Final = 32  # each client has room for so many
CLIENT_NAMES_MAX: Final = 1000  # a client with more probably has a new topic for each message
ALL_NAMES_MAX: Final = 20_000  # that are remembered, before each client gets only a few
AWAITED_MS_MAX: Final = 450_000  # the timeout of a keep alive of 5 minutes


def disconnected(core: Core, connection: Connection, session: Session, clean: bool) -> None:
    """Note an interruption if a publisher of plain messages has lost its connection."""
    outcomes = core.outcomes
    if not outcomes.on or clean or connection.nodes or not _can_be_cut_off(connection):
        return
    since = int(connection.last_packet_at + core.arrivals.offset_ms)
    if core.stopping:
        topics = _plain(sources_of(core, connection)) if _is_expected_after_restart(connection) else []
        if topics and len(outcomes.left_at_stop) < CUT_OFF_MAX:
            outcomes.left_at_stop[session.client_id] = (topics, since)
        return
    topics = _plain(sources_of(core, connection))
    if topics and session.client_id not in outcomes.cut_off:
        if len(outcomes.cut_off) >= CUT_OFF_MAX:
            _end(core, next(iter(outcomes.cut_off)), core.checked_at)
        outcomes.cut_off[session.client_id] = (topics, since)


def connected_publishers(core: Core) -> dict[str, list[str]]:
    """Return the sources that must return after a crash, by client id. Each save has them, so they are few."""
    found: dict[str, list[str]] = {}
    for client_id, session in core.sessions.items():
        connection = session.connection
        if connection is None or not _is_expected_after_restart(connection):
            continue
        topics = at_most(_plain(list(_all_sources(connection))), FEW_NAMES)
        if topics:
            found[client_id] = topics
            if len(found) >= CUT_OFF_MAX:
                break
    return found


def _is_expected_after_restart(connection: Connection) -> bool:
    is_plain_device = not connection.nodes and not connection.is_input and _can_be_cut_off(connection)
    return is_plain_device and _is_awaited(connection)


def _plain(sources: list[str]) -> list[str]:
    """A Sparkplug node has interruptions of its own, also while it sends without a birth."""
    return [source for source in sources if not source.startswith(SPARKPLUG)]


def _can_be_cut_off(connection: Connection) -> bool:
    """A line queues meanwhile, and others may send its topics."""
    return not connection.stamping.is_admitted_line


def reconnected(core: Core, connection: Connection, client_id: str, now: i64) -> None:
    """End a publisher's interruption. It inherits its sources, since it may die again before it has sent for them."""
    if client_id in core.outcomes.cut_off:
        connection.inherited_sources = _end(core, client_id, now)


def _end(core: Core, client_id: str, now: i64) -> list[str]:
    topics, cut_off_at = core.outcomes.cut_off.pop(client_id)
    core.outcomes.returned.append((topics, cut_off_at, int(now + core.arrivals.offset_ms)))
    return topics


def heard_until(core: Core, now: i64) -> i64:
    """Return the monotonic time before which no interruption of a connected publisher can turn out to have begun.

    A frozen device shows only when its keep alive ends. One with a long keep alive, or none, is not waited for.
    """
    earliest = now
    for connection in core.connections:
        is_awaited = connection.connected and _is_awaited(connection)
        if is_awaited and connection.last_packet_at < earliest and _is_device(connection):
            earliest = connection.last_packet_at
    return earliest


def _is_awaited(connection: Connection) -> bool:
    return 0 < connection.keep_alive_ms <= AWAITED_MS_MAX


def _is_device(connection: Connection) -> bool:
    if connection.nodes:
        return True
    if connection.is_input or not _can_be_cut_off(connection):  # an input tells of its own interruptions
        return False
    if connection.inherited_sources or connection.uncached_sources:
        return True
    return any(_source_of(route) != "" for route in connection.routes.values())


# The sources of a connection


def sources_of(core: Core, connection: Connection) -> list[str]:
    """Return the sources for which a connection has published."""
    names = _all_sources(connection)
    return sorted(names) if len(names) <= FEW_NAMES else _fitted(names, _room(core))


def note_uncached(connection: Connection, route: Route) -> None:
    name = stored_topic(_source_of(route))
    if name and name not in connection.uncached_sources:
        connection.uncached_sources = at_most([*connection.uncached_sources, name], FEW_NAMES)


def keep_cached_sources(core: Core) -> None:
    """Call it before the caches of routes are emptied."""
    room = _room(core)
    for connection in core.connections:
        if connection.routes:
            room += len(connection.uncached_sources)
            connection.uncached_sources = _fitted(_own_sources(connection), room)
            room -= len(connection.uncached_sources)


def _source_of(route: Route) -> str:
    return "" if route.is_blocked else source_name(route.name)


def _all_sources(connection: Connection) -> set[str]:
    """A device with a new topic keeps no inherited ones, or else it would collect the topics of all its past orders."""
    own, inherited = _own_sources(connection), set(connection.inherited_sources)
    return inherited if own <= inherited else own


def _own_sources(connection: Connection) -> set[str]:
    names = {_source_of(route) for route in connection.routes.values()}
    names.update(connection.uncached_sources)
    names.discard("")
    return names


def _room(core: Core) -> int:
    absent = [*core.outcomes.cut_off.values(), *core.outcomes.left_at_stop.values()]
    cut_off = sum([len(topics) for topics, _since in absent])
    connected = sum([len(one.inherited_sources) + len(one.uncached_sources) for one in core.connections])
    return ALL_NAMES_MAX - cut_off - connected


def _fitted(names: set[str], room: int) -> list[str]:
    return sorted(names) if len(names) <= min(room, CLIENT_NAMES_MAX) else at_most(list(names), FEW_NAMES)
