"""Check publishers: their QoS and their buffering while offline."""

from collections.abc import Iterator
from typing import Final

from gateway.broker.server.snapshot import NodeSnapshot
from gateway.broker.services.nodes.facts import DATA
from gateway.common.base.commands import is_command
from gateway.common.base.wording import first_few
from gateway.common.problems import catalogue
from gateway.common.problems.findings import COLLECTOR, PUBLISHER
from gateway.common.problems.problem import Found
from gateway.common.status.diagnostics import Client, Route
from gateway.common.util.units import in_one_unit
from gateway.manage.doctor import checks
from gateway.manage.doctor.products import CLEAN, CLIENT_ID, DROPS, KEEP_ALIVE, KEEPS, QOS
from gateway.manage.doctor.snapshot_index import Case

TOPICS_SHOWN: Final = 3
BUFFERING: Final = ("device", "native")  # the steps of a Sparkplug node that keeps its data while offline
RECENT_MS: Final = 900_000  # a device may connect only to publish


@checks.cheap
def check(case: Case) -> Iterator[Found]:
    by_publisher: dict[str, list[tuple[Route, dict[str, int]]]] = {}
    for route, targets in case.routes:
        if targets:
            by_publisher.setdefault(route.publisher, []).append((route, targets))
    nodes = {node["node"]: node for node in case.snapshot.nodes}
    for client in case.publishers():
        routes = by_publisher[client.client_id]
        unqueued = {
            route.topic: [name for name, qos in targets.items() if not case.queues_qos0(name, qos)]
            for route, targets in routes
        }
        yield from _published(case, client, [route for route, _ in routes], unqueued, nodes)
        yield from _offline_buffering(case, client, [route for route, _ in routes])
        yield from _too_large(case, client, routes)
    yield from _denied(case)
    if not case.ask.errors_only:
        yield from _keep_alives(case)
        yield from _no_subscriber(case)


def _denied(case: Case) -> Iterator[Found]:
    by_publisher: dict[str, list[Route]] = {}
    for route in case.snapshot.routes:
        if route.closed and not route.topic.startswith("$") and not case.product(route.publisher).tool:
            by_publisher.setdefault(route.publisher, []).append(route)
    for name, routes in by_publisher.items():
        topics = _topics(routes)
        found = catalogue.PUBLISH_DENIED.found(name, topics=topics).at(publisher=name, topic=topics)
        yield found.lowered_if(not _is_shut_out(case, name, routes))


def _is_shut_out(case: Case, name: str, denied: list[Route]) -> bool:
    """Tell whether all that a device sends is discarded. Single topics may be denied on purpose."""
    client = case.clients.get(name)
    if client is None or not client.all_denied or name in case.names:
        return False
    has_data = not all(is_command(route.topic.encode()) for route in denied)
    return has_data and (client.connected or client.since_ms < RECENT_MS)


def _published(
    case: Case, client: Client, routes: list[Route], unqueued: dict[str, list[str]], nodes: dict[str, NodeSnapshot]
) -> Iterator[Found]:
    """``unqueued`` has the collectors of each topic for which QoS 0 is not queued at QoS 1."""
    product = case.product(client.client_id)
    gateway = case.gateway
    routes = [route for route in routes if not is_command(route.topic.encode())]  # they must not be buffered
    # Of the routes with QoS 0, ``raised`` are those that bridge.enabled raises to QoS 1 if it is on. ``low`` are those
    # that it does not raise, and ``spoken`` the Sparkplug topics among them.
    raised = [route for route in routes if route.sparkplug and 0 in route.qos]
    low = [route for route in routes if 0 in route.qos and not (route.sparkplug and gateway.bridge)]
    spoken = [route for route in low if route.topic.startswith("spBv1.0/")]
    if spoken:
        yield case.of_publisher(catalogue.SPARKPLUG_NOT_RAISED, client.client_id, on_topics=_topics(spoken))
    low = [route for route in low if route not in spoken]
    if low:
        problem = catalogue.PUBLISH_QOS0_UPGRADED
        if any(unqueued[route.topic] for route in low):
            problem = catalogue.PUBLISH_QOS0_STORED if gateway.store_qos0 else catalogue.PUBLISH_QOS0
        topics, cure = _topics(low), "forebay config set mqtt.upgrade_qos=true"
        yield case.of_publisher(
            problem, client.client_id, on_topics=topics, topics=topics, cure=cure, fix=product.word(QOS)
        )
    data = [route for route in routes if route.sparkplug and route.topic.split("/")[2] in DATA]
    if raised and gateway.bridge and (not data or _has_data_at_qos0(data, nodes)):  # a birth can be asked for again
        yield _sparkplug_qos0(case, client, raised, nodes)
    else:
        yield from _sparkplug_unbuffered(case, client, data, nodes)
    if raised and gateway.bridge and gateway.bridge_elide:
        yield case.of_publisher(catalogue.BRIDGE_ELIDE, client.client_id, on_topics=_topics(raised))


def _has_data_at_qos0(routes: list[Route], nodes: dict[str, NodeSnapshot]) -> bool:
    """Tell whether a node sent data at QoS 0, since its last connection or upgrade if that is known."""
    at_qos0 = (nodes.get(_node_of(route)) for route in routes if 0 in route.qos)
    return any(node is None or not node.get("data_qos") for node in at_qos0)


def _node_of(route: Route) -> str:
    return "/".join(route.topic.split("/")[1:4:2])


def _sparkplug_qos0(case: Case, client: Client, routes: list[Route], known: dict[str, NodeSnapshot]) -> Found:
    """Report that Sparkplug requires QoS 0, so only the device can protect against link loss."""
    nodes = [known[name] for name in sorted(set(map(_node_of, routes))) if name in known]
    safe = bool(nodes) and all(node["step"] in BUFFERING for node in nodes)
    problem = catalogue.SPARKPLUG_QOS0_BUFFERED if safe else catalogue.SPARKPLUG_QOS0
    return case.of_publisher(
        problem,
        client.client_id,
        on_topics=_topics(routes),
        answer=nodes[0]["answer"] if nodes else "If its link fails, it may lose all data produced offline.",
        fix=nodes[0]["next_step"] if nodes else "the device's own store and forward: forebay sparkplug ladder",
    )


def _sparkplug_unbuffered(
    case: Case, client: Client, routes: list[Route], known: dict[str, NodeSnapshot]
) -> Iterator[Found]:
    """Report the nodes at QoS 1 that were not seen to keep their data while offline."""
    for node in (known[name] for name in sorted(set(map(_node_of, routes))) if name in known):
        if node["data_qos"] and node["step"] not in BUFFERING:
            yield case.of_publisher(
                catalogue.SPARKPLUG_UNBUFFERED,
                client.client_id,
                on_topics=_topics([route for route in routes if _node_of(route) == node["node"]]),
                node=node["node"],
                cause=node["answer"],
                fix=node["next_step"],
            ).lowered_if(not node["is_measured"])


def _offline_buffering(case: Case, client: Client, routes: list[Route]) -> Iterator[Found]:
    """Check what happens to messages produced while the publisher is offline."""
    product = case.product(client.client_id)
    expiry_s = min((found for found in map(case.expiry_of, routes) if found is not None), default=None)
    if expiry_s is not None and expiry_s < case.ask.outage_s:
        yield case.of_publisher(
            catalogue.PUBLISHER_MESSAGE_EXPIRY,
            client.client_id,
            lasts=in_one_unit(expiry_s),
            outage_s=case.ask.outage_s,
        )
    has_nothing_to_keep = all(route.qos == (0,) for route in routes)
    if has_nothing_to_keep or case.ask.errors_only:  # the rest are warnings
        return
    if product.offline == DROPS:
        found = case.of_publisher(catalogue.PUBLISHER_DROPS_OFFLINE, client.client_id, product=product.title)
        yield found.lowered_if(not client.keep_alive_s)
    elif product.offline == KEEPS or case.speaks_sparkplug(client.client_id):
        return
    elif client.ends_with_connection:
        if client.is_v5 and not client.clean:
            words = f"session expiry interval = {case.ask.outage_s} (s) or more"
        else:
            words = product.word(CLEAN)
        yield case.of_publisher(catalogue.PUBLISHER_CLEAN_SESSION, client.client_id, fix=words)
    elif case.is_random(client.client_id):
        yield case.of_publisher(catalogue.PUBLISHER_RANDOM_ID, client.client_id, fix=product.word(CLIENT_ID))


def _too_large(case: Case, client: Client, routes: list[tuple[Route, dict[str, int]]]) -> Iterator[Found]:
    for name in dict.fromkeys(name for _, targets in routes for name in targets):
        reader = case.clients.get(name)
        if reader is not None and reader.max_packet is not None and client.largest > reader.max_packet:
            found = case.found(
                catalogue.COLLECTOR_MAX_PACKET,
                name,
                limit=reader.max_packet,
                publisher=client.client_id,
                size=client.largest,
                needed=2 * client.largest,
            )
            yield found.at(case.machine(name), publisher=client.client_id, collector=name)


def _keep_alives(case: Case) -> Iterator[Found]:
    """Check how long a link failure stays undetected."""
    collecting = {session.client_id for session in case.collectors if session.connected}
    publishing = {client.client_id for client in case.publishers() if client.connected}
    for name in [*collecting, *(publishing - collecting)]:
        client = case.clients.get(name)
        if client is None or (name in publishing and case.product(name).offline == DROPS):
            continue
        gap = client.keep_alive_s * case.gateway.keep_alive_percent / 100
        role = COLLECTOR if name in collecting else PUBLISHER
        word, machine = case.product(name).word(KEEP_ALIVE), case.machine(name)
        if client.keep_alive_s == 0:
            yield case.found(catalogue.KEEP_ALIVE_OFF, name, fix=word).at_client(machine, role, where=role)
        elif client.keep_alive_s > case.ask.keep_alive_s:
            found = case.found(
                catalogue.KEEP_ALIVE_LONG,
                name,
                keep_alive=in_one_unit(client.keep_alive_s),
                delay=in_one_unit(gap),
                factor=case.gateway.keep_alive_percent / 100,
                fix=word,
            )
            yield found.at_client(machine, role, where=role)


def _no_subscriber(case: Case) -> Iterator[Found]:
    by_publisher: dict[str, list[Route]] = {}
    for route, _ in case.routes:
        state = case.is_direct_host(route.publisher) and route.topic.startswith(("spBv1.0/STATE/", "STATE/"))
        if not route.targets and not state:  # the gateway itself reads that STATE
            by_publisher.setdefault(route.publisher, []).append(route)
    for name, routes in by_publisher.items():
        found = catalogue.NO_SUBSCRIBER.found(name, topics=_topics(routes))
        yield found.at("the intended destination", publisher=name, topic=_topics(routes))


def _topics(routes: list[Route]) -> str:
    return first_few([route.topic for route in routes], TOPICS_SHOWN)
