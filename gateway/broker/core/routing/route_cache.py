"""Resolve topics to routes, cached until a subscription changes.

The publish path calls ``resolve`` when a topic misses the connection's own cache. The ACL, the policies and the
Sparkplug ingest are asked here, once per route, so that they cost nothing per message. These rules must hold:
- Whoever changes an input of a route raises ``core.subscriptions.generation``, which invalidates all routes.
- All publishers share a cached route. A decision about one publisher needs a route of its own, as in ``denied_route``.
- Routes with equal targets share them, so the key in ``intern_targets`` must cover every option of a target.
- Plain QoS 0 skips admission unless ``needs_slow_path`` is set, so a route that ``is_blocked`` must set that too.
"""

from typing import Final

from gateway.broker.core.log.group_commit import pack_targets, sid_of
from gateway.broker.core.log.priority_queues import backlog_for
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.policy import Policy
from gateway.broker.core.model.session import Connection, Group, Route, Session, Target
from gateway.broker.core.model.sparkplug_nodes import FORGOTTEN, Event
from gateway.broker.core.outbound.ownership import has_device_rights, withholds_command
from gateway.broker.core.outbound.permissions import withholds, withholds_tag_topic
from gateway.broker.core.routing.authorize import is_uplink_status
from gateway.common.base.commands import is_command, is_from_host
from gateway.common.base.destinations import ENGINE_ID, MAPPING_ID
from gateway.common.base.limits import Limits
from gateway.common.base.owners import Claim
from gateway.common.base.stamp import Stamp, sparkplug_prefix
from gateway.common.base.topics import Subscription, check_name_levels
from gateway.common.base.uplink_config import is_heartbeat
from gateway.common.base.value_options import DEFAULTS, Options
from gateway.mqtt.errors import PacketError
from gateway.mqtt.fields import check_topic_name
from gateway.mqtt.reasons import TOPIC_NAME_INVALID
from sparkplug.aware import may_publish

CACHE_BYTES_MIN: Final = 4_194_304  # the caches get a quarter of the memory limit, within these bounds
CACHE_BYTES_MAX: Final = 67_108_864
ROUTE_BYTES: Final = 320  # RAM overhead of a route
ENTRY_BYTES: Final = 100  # a target, or a topic in a connection's cache
DELAYED: Final = "$delayed/"  # SECONDS/TOPIC, as EMQX has it
DELAY_S_MAX: Final = 4_294_967
CACHED_TOPIC_BYTES_MAX: Final = 256  # longer ones are looked up each time


def resolve(core: Core, connection: Connection, topic: bytes) -> Route:
    """Look up a topic that missed the connection's cache. Raises PacketError."""
    route = mapped_route(core, connection.policy, topic) if connection.policy.maps_topics else local_route(core, topic)
    session = connection.session
    if session is not None:
        is_forbidden = session.permissions is not None and not session.permissions.may_write(route.name)
        if is_forbidden or is_uplink_status(core, route.name):
            route = denied_route(core, session, route)
            if not route.name.startswith("$"):
                why = "the ACL does not let it publish on some of its topics"
                core.refusals.add(connection.peer, session.client_id, session.user, why, connection.last_packet_at)
        elif (
            not route.is_blocked and (claim := core.limits.owners.refusing(session.permissions, route.name)) is not None
        ):
            route = foreign_route(route, claim)
        else:
            route = route_for_sender(core, session, route)
    if len(topic) <= CACHED_TOPIC_BYTES_MAX and route.is_cacheable:
        own = core.routes.by_topic.get(topic) is not route
        charge(core, ENTRY_BYTES + len(topic) + (2 * ROUTE_BYTES if own else 0))
        connection.routes[topic] = route
    return route


def charge(core: Core, size: int) -> None:
    """Account for a new route, and empty the caches if they are full. All are emptied together, since any of them keeps
    a route in memory.
    """
    cache = core.routes
    limit = core.limits.waiting_bytes_max
    most = min(max(limit // 4 if limit else CACHE_BYTES_MAX, CACHE_BYTES_MIN), CACHE_BYTES_MAX)
    if cache.bytes + size > most:
        cache.bytes = 0
        cache.by_topic = {}
        cache.by_match = {}
        for connection in core.connections:
            connection.routes.clear()
    cache.bytes += size


def local_route(core: Core, topic: bytes) -> Route:
    found = core.routes.by_topic.get(topic)
    if found is not None and found.generation == core.subscriptions.generation:
        return found
    name = check_topic_name(topic)
    prefix_levels = 2 if name.startswith(DELAYED) else 0  # the prefix does not count
    if not check_name_levels(name, core.limits.max_topic_levels + prefix_levels):
        raise PacketError(TOPIC_NAME_INVALID, "too many topic levels")
    return build(core, topic, name)


def mapped_route(core: Core, policy: Policy, topic: bytes) -> Route:
    """Resolve a topic of a peer that has its own topic names; the route rejects messages that have no local topic.

    A topic with too many levels is rejected the same way, since disconnecting would only cause a retransmission.
    """
    name = check_topic_name(topic)
    local = policy.local_topic(name)
    deep = not check_name_levels(local, core.limits.max_topic_levels)
    if deep or not local:
        route = Route(topic, name, core.subscriptions.generation)
        route.is_blocked = True
        route.too_deep = deep
        route.needs_slow_path = True
        return route
    local_topic = local.encode()
    route = local_route(core, local_topic)
    if local_topic == topic:
        return route
    renamed = Route(local_topic, local, route.generation)
    renamed.share_targets(route)
    renamed.set_source(route.source)
    renamed.is_blocked = route.is_blocked
    renamed.is_prefixed_sparkplug = route.is_prefixed_sparkplug
    renamed.needs_slow_path = True
    renamed.renamed = True
    renamed.is_cacheable = route.is_cacheable
    return renamed


def denied_route(core: Core, session: Session, route: Route) -> Route:
    """Return an unshared route that rejects messages, for a client that may not publish on the topic."""
    core.log_lines.append(f"{session.client_id}: may not publish on {route.name}")
    own = Route(route.topic, route.name, route.generation)
    own.is_blocked = True
    own.needs_slow_path = True
    return own


def foreign_route(route: Route, claim: Claim) -> Route:
    """Return an unshared route whose messages are set aside, for a device that publishes as another machine."""
    own = Route(route.topic, route.name, route.generation)
    own.claim = claim
    own.is_blocked = True
    own.needs_slow_path = True
    return own


def route_for_sender(core: Core, session: Session, route: Route) -> Route:
    """Return an unshared route if an admitted line has named the topic as that of its heartbeat or status."""
    if route.name not in session.state_topics or route.is_blocked or route.name.startswith("$"):
        return route
    if session.user not in core.limits.trusted_time_users:  # it was dismissed after it had connected
        return route
    own = Route(route.topic, route.name, route.generation)
    own.is_line_state = True
    find_targets(core, own)
    return own


def route_without_devices(core: Core, route: Route) -> Route:
    """Return a route for an old message, which a device could take for a command."""
    devices = [target for target in route.targets if target.session is not None and has_device_rights(target.session)]
    if not devices:
        return route
    own = Route(route.topic, route.name, route.generation)
    own.targets = [target for target in route.targets if target not in devices]
    own.durable_targets = [target for target in route.durable_targets if target not in devices]
    own.groups = route.groups
    own.is_blocked = route.is_blocked
    own.set_source(route.source)
    intern_targets(core, own)
    return own


def route_of(core: Core, name: str) -> Route:
    """Resolve a topic for the broker's own messages, such as wills and $SYS."""
    topic = name.encode()
    found = core.routes.by_topic.get(topic)
    if found is not None and found.generation == core.subscriptions.generation:
        return found
    return build(core, topic, name)


def build(core: Core, topic: bytes, name: str) -> Route:
    if core.limits.bridge and core.nodes.is_eviction_due(name):
        forget_silent(core)
    route = Route(topic, name, core.subscriptions.generation)
    if name.startswith(DELAYED):
        parse_delayed(route)
    else:
        find_targets(core, route)
    if len(topic) <= CACHED_TOPIC_BYTES_MAX and route.is_cacheable:
        charge(core, ROUTE_BYTES + 2 * len(topic))
        core.routes.by_topic[topic] = route
    return route


def forget_silent(core: Core) -> None:
    """Make room for a new Sparkplug node, and invalidate the routes that refer to forgotten ones."""
    forgotten = core.nodes.make_room()
    for node in forgotten:
        core.nodes.events.append(Event(FORGOTTEN, node, None, 0))
    if forgotten:
        core.subscriptions.generation += 1


def parse_delayed(route: Route) -> None:
    """Parse a $delayed topic into a route without targets."""
    route.is_blocked = True
    route.needs_slow_path = True
    route.delayed = True
    seconds, _, delayed_topic = route.name[len(DELAYED) :].partition("/")
    if seconds.isascii() and seconds.isdecimal() and len(seconds) <= 10 and int(seconds) <= DELAY_S_MAX:
        route.delay_s = int(seconds)
        if not delayed_topic.startswith(DELAYED):
            route.delayed_topic = delayed_topic


def add_targets(core: Core, route: Route, with_primary_host: bool, with_others: bool) -> None:
    """Add the subscribers to a route: the Sparkplug primary host, the others, or both."""
    topic = route.topic
    name = route.name
    merged: dict[int, list[Subscription]] = {}
    for subscription in core.subscriptions.match(name):
        known = merged.get(subscription.sid)
        if known is None:
            merged[subscription.sid] = [subscription]
        else:
            known.append(subscription)
    if core.collectors:
        for subscription in core.declared_filters.match(name):
            merged.setdefault(subscription.sid, [subscription])
    upgradable = not core.limits.upgrade_qos and not is_from_host(name)
    route.is_line_state = route.is_line_state or is_heartbeat(name)
    for sid, subscriptions in merged.items():
        if withholds_tag_topic(core, sid, name):
            continue
        session = core.by_sid.get(sid)
        if session is not None:
            policy = session.policy
            if has_device_rights(session) and is_command(topic):
                route.is_cacheable = False
            if (
                withholds(session, name)
                or withholds_command(core, session, name)
                or policy.reads_elsewhere(name)
                or (route.is_line_state and policy.stamp().values is not None and not policy.connects_out)
                or not (with_primary_host if policy.primary_host else with_others)
            ):
                continue
            target = merge_subscriptions(session, None, subscriptions)
            target.qos = max(target.qos, policy.min_qos)
            route.targets.append(target)
            limits = core.limits
            target.is_durable = session.durable and (
                target.qos > 0 or limits.upgrade_qos or limits.mqueue_store_qos0_persistent
            )
            if target.is_durable and (session.priority_queues is not None or policy.prioritizes):
                target.backlog = backlog_for(core, session, topic, for_qos0=target.qos == 0 and not limits.upgrade_qos)
            target.upgrades_qos0 = upgradable and target.is_durable and target.qos > 0 and policy.upgrades(name)
            route.no_local = route.no_local or target.no_local
        else:
            group = core.group_by_sid[sid]
            if group.suspended() or not with_others:
                continue
            target = merge_subscriptions(None, group, subscriptions)
            route.groups.append(target)
            target.is_durable = group.backlog is not None
            target.upgrades_qos0 = (
                upgradable and target.is_durable and any(member.policy.upgrades(name) for member in group.members)
            )
        if target.is_durable:
            route.durable_targets.append(target)
    intern_targets(core, route)


def find_targets(core: Core, route: Route) -> None:
    name = route.name
    # While the gateway acts on behalf of the Sparkplug primary host, only that host gets its own STATE.
    is_for_host_only = core.limits.stands_in and name in core.limits.host_topics
    add_targets(core, route, with_primary_host=True, with_others=not is_for_host_only)
    route.is_blocked = is_reserved_topic(core.limits, name)
    route.is_prefixed_sparkplug = sparkplug_prefix(name) != ""
    if core.limits.bridge:
        route.set_source(core.nodes.source_of(name))
        if core.nodes.take_full():
            core.alarms.append("too many Sparkplug nodes or topics: new ones are not tracked or upgraded to QoS 1")
    route.needs_slow_path = (
        bool(route.groups)
        or core.limits.upgrade_qos
        or route.is_blocked
        or route.is_line_state
        or route.source is not None
        or route.upgraded is not None
        or route.reading_options is not None
        or name in core.limits.host_topics
        or name in core.limits.mirrored_topics
    )


def intern_targets(core: Core, route: Route) -> None:
    """Let topics with equal targets share one list, so that the cache does not grow with topics times subscribers."""
    cache = core.routes
    if cache.generation != route.generation:
        cache.generation = route.generation
        cache.by_match = {}
    # The key has one number for each target, followed by its subscription identifiers as negative numbers.
    fields: list[int] = []
    for target in route.targets + route.groups:
        fields.append(
            sid_of(target) << 6
            | int(target.upgrades_qos0) << 5
            | int(target.qos) << 3
            | int(target.is_durable) << 2
            | int(target.no_local) << 1
            | int(target.retain_as_published)
        )
        if target.identifiers is not None:
            fields.extend([-identifier for identifier in target.identifiers])
    key = tuple(fields)
    equal = cache.by_match.get(key)
    if equal is not None:
        route.share_targets(equal)
        return
    route.packed_targets = pack_targets(route.durable_targets)
    route.tie_options = tie_options(core, route.durable_targets)
    route.reading_options = route.tie_options or reading_options(core, route.durable_targets)
    # The targets that get QoS 0 as a stored QoS 1 copy have a route of their own.
    if upgrading := [target for target in route.durable_targets if target.upgrades_qos0]:
        upgraded = route.upgraded = Route(b"", "", route.generation)
        upgraded.durable_targets = upgrading
        upgraded.packed_targets = pack_targets(upgrading)
        upgraded.no_local = route.no_local
    charge(core, 2 * (ROUTE_BYTES + len(route.topic)) + 2 * ENTRY_BYTES * len(fields))
    cache.by_match[key] = route


def tie_options(core: Core, targets: list[Target]) -> Options | None:
    """Return the reading options of the first target with exact times, here or behind an engine or an uplink."""
    options: Options | None = None
    for session in _sessions_of(targets):
        stamp = session.policy.stamp()
        if stamp.exact_times:
            return stamp.values
        for behind in _stamps_behind(core.limits, session):
            if options is None and behind.exact_times:
                options = behind.values
        if session.policy.connects_out and core.converter.decides_for(session.client_id):
            options = DEFAULTS
    return options


def reading_options(core: Core, targets: list[Target]) -> Options | None:
    """Return the reading options of the first target that gets values, here or behind an engine."""
    for session in _sessions_of(targets):
        for stamp in [session.policy.stamp(), *_stamps_behind(core.limits, session)]:
            if stamp.values is not None:
                return stamp.values
        if session.client_id == MAPPING_ID:
            return DEFAULTS
    return None


def _sessions_of(targets: list[Target]) -> list[Session]:
    """List the sessions of the targets, with all members of a group."""
    sessions: list[Session] = []
    for target in targets:
        if target.group is not None:
            sessions.extend(target.group.members)
        elif target.session is not None:
            sessions.append(target.session)
    return sessions


def _stamps_behind(limits: Limits, session: Session) -> list[Stamp]:
    """List the stamps of the collectors that may get what an engine's session gets. Other sessions have none."""
    if session.client_id != ENGINE_ID:
        return []
    return [collector.stamp for collector in limits.declared if not collector.is_output]


def is_reserved_topic(limits: Limits, name: str) -> bool:
    """Tell whether clients are barred from publishing directly on a topic: $delayed, $SYS, Sparkplug certificates and
    the gateway's own topics.

    That also applies to their wills and delayed messages, and to local clients such as the update's health check.
    """
    if name.startswith(DELAYED) or (limits.decoded_prefix and name.startswith(limits.decoded_prefix + "/")):
        return True
    ours = name.startswith("$SYS/") and not name.startswith("$SYS/broker/connection/")  # bridge status
    is_of_server = name.startswith("$") and not may_publish(name)  # that call is not compiled
    return ours or name == "$SYS" or is_of_server or name in limits.own_topics or name in limits.tag_topics


def merge_subscriptions(session: Session | None, group: Group | None, subscriptions: list[Subscription]) -> Target:
    """Merge the overlapping subscriptions of a session or group into one target."""
    qos = 0
    no_local = True
    as_published = False
    ids: list[int] | None = None
    for subscription in subscriptions:
        qos = max(qos, subscription.qos)
        no_local = no_local and subscription.no_local
        as_published = as_published or subscription.retain_as_published
        if subscription.identifier:
            if ids is None:
                ids = []
            ids.append(subscription.identifier)
    return Target(session, group, qos, no_local, as_published, ids)
