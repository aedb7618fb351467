"""Check publishers: their QoS and their buffering while offline."""

import dataclasses
from collections.abc import Iterator
from typing import Final

from gateway.broker.server.snapshot import NodeSnapshot
from gateway.broker.services.nodes.facts import DATA
from gateway.common.base.commands import is_command
from gateway.common.base.wording import first_few
from gateway.common.problems import catalogue
from gateway.common.problems.findings import (
    COLLECTOR,
    DEAD_LINK,
    GATEWAY,
    GATEWAY_DOWN,
    GATEWAY_KILLED,
    HERE,
    NOTE,
    PUBLISHER,
    WARNING,
)
from gateway.common.status.diagnostics import Client, Route
from gateway.common.util.units import in_one_unit
from gateway.manage.doctor.finding import Finding, Scope, finding_of
from gateway.manage.doctor.products import CLEAN, CLIENT_ID, DROPS, KEEP_ALIVE, KEEPS, QOS
from gateway.manage.doctor.snapshot_index import Case

TOPICS_SHOWN: Final = 3
BUFFERING: Final = ("device", "native")  # the steps of a Sparkplug node that keeps its data while offline
RECENT_MS: Final = 900_000  # a device may connect only to publish


def check(case: Case) -> Iterator[Finding]:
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
    yield from _keep_alives(case)
    yield from _no_subscriber(case)
    yield from _denied(case)


def _denied(case: Case) -> Iterator[Finding]:
    by_publisher: dict[str, list[Route]] = {}
    for route in case.snapshot.routes:
        if route.closed and not route.topic.startswith("$") and not case.product(route.publisher).tool:
            by_publisher.setdefault(route.publisher, []).append(route)
    for name, routes in by_publisher.items():
        topics = _topics(routes)
        finding = finding_of(catalogue.PUBLISH_DENIED.found(name, topics=topics), publisher=name, topic=topics)
        yield (
            finding if _is_shut_out(case, name, routes) else dataclasses.replace(finding, severity=WARNING, found=None)
        )


def _is_shut_out(case: Case, name: str, denied: list[Route]) -> bool:
    """Tell whether all that a device sends is discarded. Single topics may be denied on purpose."""
    client = case.clients.get(name)
    if client is None or not client.all_denied or name in case.names:
        return False
    has_data = not all(is_command(route.topic.encode()) for route in denied)
    return has_data and (client.connected or client.since_ms < RECENT_MS)


def _published(
    case: Case, client: Client, routes: list[Route], unqueued: dict[str, list[str]], nodes: dict[str, NodeSnapshot]
) -> Iterator[Finding]:
    """``unqueued`` has the collectors of each topic for which QoS 0 is not queued at QoS 1."""
    product, machine = case.product(client.client_id), case.machine(client.client_id)
    gateway = case.gateway
    common: Scope = {"publisher": client.client_id}
    routes = [route for route in routes if not is_command(route.topic.encode())]  # they must not be buffered
    # Of the routes with QoS 0, ``raised`` are those that bridge.enabled raises to QoS 1 if it is on. ``low`` are those
    # that it does not raise, and ``spoken`` the Sparkplug topics among them.
    raised = [route for route in routes if route.sparkplug and 0 in route.qos]
    low = [route for route in routes if 0 in route.qos and not (route.sparkplug and gateway.bridge)]
    spoken = [route for route in low if route.topic.startswith("spBv1.0/")]
    if spoken:
        yield finding_of(catalogue.SPARKPLUG_NOT_RAISED.found(client.client_id), topic=_topics(spoken), **common)
    low = [route for route in low if route not in spoken]
    losing = list(dict.fromkeys(name for route in low for name in unqueued[route.topic]))
    if low and not losing:
        yield Finding(
            "publish_qos0",
            WARNING,
            f"{client.client_id} publishes {_topics(low)} at QoS 0, upgraded on arrival",
            "messages in transit when the link fails are not retransmitted",
            product.word(QOS),
            PUBLISHER,
            machine,
            topic=_topics(low),
            loses=(GATEWAY_DOWN, DEAD_LINK),
            only_while="the source is connected",
            **common,
        )
    elif low:
        cure = "forebay config set mqtt.upgrade_qos=true"
        problem = catalogue.PUBLISH_QOS0_STORED if gateway.store_qos0 else catalogue.PUBLISH_QOS0
        found = problem.found(client.client_id, topics=_topics(low), cure=cure, fix=product.word(QOS))
        yield finding_of(found, machine, topic=_topics(low), **common)
    data = [route for route in routes if route.sparkplug and route.topic.split("/")[2] in DATA]
    if raised and gateway.bridge and (not data or _has_data_at_qos0(data, nodes)):  # a birth can be asked for again
        yield _sparkplug_qos0(case, client, raised, nodes)
    else:
        yield from _sparkplug_unbuffered(case, client, data, nodes)
    if raised and gateway.bridge and gateway.bridge_elide:
        yield Finding(
            "bridge_elide",
            WARNING,
            f"QoS 0 of {client.client_id} may be acknowledged before it is on disk",
            "a crash loses messages in flight to a connected destination",
            "bridge.elide = false",
            GATEWAY,
            HERE,
            topic=_topics(raised),
            loses=(GATEWAY_KILLED,),
            only_while="the gateway does not crash",
            **common,
        )


def _has_data_at_qos0(routes: list[Route], nodes: dict[str, NodeSnapshot]) -> bool:
    """Tell whether a node sent data at QoS 0, since its last connection or upgrade if that is known."""
    at_qos0 = (nodes.get(_node_of(route)) for route in routes if 0 in route.qos)
    return any(node is None or not node.get("data_qos") for node in at_qos0)


def _node_of(route: Route) -> str:
    return "/".join(route.topic.split("/")[1:4:2])


def _sparkplug_qos0(case: Case, client: Client, routes: list[Route], known: dict[str, NodeSnapshot]) -> Finding:
    """Report that Sparkplug requires QoS 0, so only the device can protect against link loss."""
    nodes = [known[name] for name in sorted(set(map(_node_of, routes))) if name in known]
    safe = bool(nodes) and all(node["step"] in BUFFERING for node in nodes)
    return Finding(
        "sparkplug_qos0",
        NOTE,
        f"{client.client_id} publishes Sparkplug at QoS 0: messages are stored on arrival",
        nodes[0]["answer"] if nodes else "If its link fails, it may lose all data produced offline.",
        nodes[0]["next_step"] if nodes else "the device's own store and forward: forebay sparkplug ladder",
        PUBLISHER,
        case.machine(client.client_id),
        publisher=client.client_id,
        topic=_topics(routes),
        loses=() if safe else (GATEWAY_DOWN, DEAD_LINK),
        only_while="the source is connected",
    )


def _sparkplug_unbuffered(
    case: Case, client: Client, routes: list[Route], known: dict[str, NodeSnapshot]
) -> Iterator[Finding]:
    """Report the nodes at QoS 1 that were not seen to keep their data while offline."""
    for node in (known[name] for name in sorted(set(map(_node_of, routes))) if name in known):
        if node["data_qos"] and node["step"] not in BUFFERING:
            yield Finding(
                "sparkplug_unbuffered",
                WARNING if node["is_measured"] else NOTE,
                f"{client.client_id} publishes the Sparkplug node {node['node']} at QoS 1, which alone keeps no "
                "values while its link is down",
                node["answer"],
                node["next_step"],
                PUBLISHER,
                case.machine(client.client_id),
                publisher=client.client_id,
                topic=_topics([route for route in routes if _node_of(route) == node["node"]]),
                loses=(GATEWAY_DOWN, DEAD_LINK),
                only_while="the source is connected",
            )


def _offline_buffering(case: Case, client: Client, routes: list[Route]) -> Iterator[Finding]:
    """Check what happens to messages produced while the publisher is offline."""
    product, machine = case.product(client.client_id), case.machine(client.client_id)
    common: Scope = {"publisher": client.client_id}
    expiry_s = min((found for found in map(case.expiry_of, routes) if found is not None), default=None)
    if expiry_s is not None and expiry_s < case.ask.outage_s:
        yield finding_of(
            catalogue.PUBLISHER_MESSAGE_EXPIRY.found(
                client.client_id, lasts=in_one_unit(expiry_s), outage_s=case.ask.outage_s
            ),
            machine,
            **common,
        )
    if all(route.qos == (0,) for route in routes):
        return  # it has nothing to keep
    if product.offline == DROPS:
        yield Finding(
            "publisher_drops_offline",
            WARNING if client.keep_alive_s else NOTE,
            f"{product.title} ({client.client_id}) drops messages produced offline",
            "it queues only while it considers itself connected; with keep alive 0 it does not detect a network "
            "failure and queues in memory (lost on restart), but it does detect a stopped gateway process",
            "keep alive = 0",
            PUBLISHER,
            machine,
            loses=(GATEWAY_DOWN,),
            only_while="the source is connected",
            **common,
        )
    elif product.offline == KEEPS or case.speaks_sparkplug(client.client_id):
        return
    elif client.ends_with_connection:
        if client.is_v5 and not client.clean:
            words = f"session expiry interval = {case.ask.outage_s} (s) or more"
        else:
            words = product.word(CLEAN)
        yield Finding(
            "publisher_clean_session",
            WARNING,
            f"{client.client_id} has no persistent session",
            "when it reconnects, it discards the messages that the gateway has not acknowledged yet",
            words,
            PUBLISHER,
            machine,
            loses=(GATEWAY_DOWN,),
            only_while="the source is connected",
            **common,
        )
    elif case.is_random(client.client_id):
        yield Finding(
            "publisher_random_id",
            WARNING,
            f"the client id {client.client_id} changes at every start",
            "its client id changes, so a restart loses unacknowledged messages and abandons its old queue",
            product.word(CLIENT_ID),
            PUBLISHER,
            machine,
            loses=(),
            **common,
        )


def _too_large(case: Case, client: Client, routes: list[tuple[Route, dict[str, int]]]) -> Iterator[Finding]:
    for name in dict.fromkeys(name for _, targets in routes for name in targets):
        reader = case.clients.get(name)
        if reader is not None and reader.max_packet is not None and client.largest > reader.max_packet:
            yield finding_of(
                case.found(
                    catalogue.COLLECTOR_MAX_PACKET,
                    name,
                    limit=reader.max_packet,
                    publisher=client.client_id,
                    size=client.largest,
                    needed=2 * client.largest,
                ),
                case.machine(name),
                publisher=client.client_id,
                collector=name,
            )


def _keep_alives(case: Case) -> Iterator[Finding]:
    """Check how long a link failure stays undetected."""
    collecting = {session.client_id for session in case.collectors if session.connected}
    publishing = {client.client_id for client in case.publishers() if client.connected}
    for name in [*collecting, *(publishing - collecting)]:
        client = case.clients.get(name)
        if client is None or (name in publishing and case.product(name).offline == DROPS):
            continue
        gap = client.keep_alive_s * case.gateway.keep_alive_percent / 100
        where = COLLECTOR if name in collecting else PUBLISHER
        common: Scope = {"collector": name} if name in collecting else {"publisher": name}
        word, machine = case.product(name).word(KEEP_ALIVE), case.machine(name)
        if client.keep_alive_s == 0:
            yield Finding(
                "keep_alive_off",
                WARNING,
                f"{case.label(name)} has no keep alive",
                "a link failure is detected only by a TCP timeout, if at all; until then messages stay unacknowledged",
                word,
                where,
                machine,
                **common,
            )
        elif client.keep_alive_s > case.ask.keep_alive_s:
            yield Finding(
                "keep_alive_long",
                WARNING,
                f"{case.label(name)} has a keep alive of {in_one_unit(client.keep_alive_s)}",
                f"a link failure is detected after {in_one_unit(gap)} (keep alive x "
                f"{case.gateway.keep_alive_percent / 100:g}), which delays retransmission",
                word,
                where,
                machine,
                **common,
            )


def _no_subscriber(case: Case) -> Iterator[Finding]:
    by_publisher: dict[str, list[Route]] = {}
    for route, _ in case.routes:
        state = case.is_direct_host(route.publisher) and route.topic.startswith(("spBv1.0/STATE/", "STATE/"))
        if not route.targets and not state:  # the gateway itself reads that STATE
            by_publisher.setdefault(route.publisher, []).append(route)
    for name, routes in by_publisher.items():
        yield Finding(
            "no_subscriber",
            NOTE,
            f"no subscriber matches {_topics(routes)} from {name}",
            "no destination gets these messages; if the history is on, it keeps them for a resend",
            "if they are needed, add the topic to a destination, and then resend the period",
            COLLECTOR,
            "the intended destination",
            publisher=name,
            topic=_topics(routes),
        )


def _topics(routes: list[Route]) -> str:
    return first_few([route.topic for route in routes], TOPICS_SHOWN)
