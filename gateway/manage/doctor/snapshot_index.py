"""Index a snapshot for the checks: collectors, publishers and the software behind each client id."""

import re
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final, final

from gateway.broker.server.snapshot import Ask, Snapshot
from gateway.common.base.decoded_topics import sources_of
from gateway.common.base.destinations import MAPPING_ID, is_stream, uplink_name
from gateway.common.base.name_patterns import matches
from gateway.common.base.topics import matches as filter_matches
from gateway.common.base.topics import without_share
from gateway.common.base.uplink_config import HEARTBEAT_PREFIX
from gateway.common.problems.findings import GATEWAY, HERE
from gateway.common.problems.problem import Found, Problem
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.status.diagnostics import Client, Route, Session
from gateway.common.util.units import UNITS_MS
from gateway.manage.delivery.destination_names import label_among
from gateway.manage.doctor.products import Product, is_generated, product_of, stem
from sparkplug.topic import COMMANDS, StateTopic, TopicError, parse

_UPLINK_ID: Final = re.compile(r"forebay-[0-9a-f]{12}-.+")  # the default client id of an uplink
QOS_BITS: Final = 3  # of what a SUBACK grants
REFUSED: Final = 0x80
GONE_MS: Final = 86_400_000  # after it a collector is no longer missed
SUCCESSORS_MAX: Final = 20  # sessions with the same filters that are looked at


@final
class Case:
    """An indexed snapshot. With ``bystanders``, the subscribers that are not collectors are checked instead of the
    collectors.

    ``collectors`` are the sessions to check, and ``names`` their client ids. ``sessions`` also has stand-ins for those
    that ended with their connection. A client's ``since_ms`` is an age, so the smaller one is the more recent.
    """

    def __init__(self, snapshot: Snapshot, ask: Ask, bystanders: bool = False) -> None:
        self.snapshot, self.ask, self.gateway = snapshot, ask, snapshot.gateway
        self.clients, self.is_of_bystanders = snapshot.clients, bystanders
        self._rules: dict[str, CollectorRule | None] = {}
        self._products: dict[str, Product] = {}
        self._alike: dict[tuple[str, str], list[Client]] = {}  # of one machine, ids that differ in their ends only
        self._connected: Counter[tuple[str, str]] = Counter()  # of these, how many are connected
        for client in self.clients.values():
            if root := stem(client.client_id):
                self._alike.setdefault((client.host, root), []).append(client)
                self._connected[client.host, root] += client.connected
        self.edge_nodes = {node["client_id"] for node in snapshot.nodes}
        self.sparkplug_hosts: dict[str, str] = {}  # host ids, by client id
        self.direct_hosts = {row["primary_host"] for row in snapshot.replays if not row["uplink"]}  # host ids
        for route in snapshot.routes:
            self._note_sparkplug(route)
        self.sessions = {**snapshot.sessions, **{session.client_id: session for session in self._ended()}}
        chosen = self._stands_by if bystanders else self._collects
        self.collectors = [session for session in self.sessions.values() if chosen(session)]
        self.names = {session.client_id for session in self.collectors}
        # not among a route's targets: ended sessions, and the primary host, which the replay serves
        self._unrouted = [
            session
            for session in self.collectors
            if session.client_id not in snapshot.sessions or self.is_direct_host(session.client_id)
        ]
        prefix = snapshot.decoded["prefix"] if snapshot.decoded else ""
        self._decoded_readers = [
            (session.client_id, source, qos)
            for session in (self.collectors if prefix else ())
            for name, qos in session.subscriptions.items()
            for source in sources_of(prefix, without_share(name))
        ]
        self._in_use: dict[frozenset[str], list[Session]] = {}  # by their filters
        for session in self.collectors:
            if session.connected and session.persistent:
                self._in_use.setdefault(frozenset(session.subscriptions), []).append(session)
        # each topic with the collectors that it leads to, and the QoS of their subscriptions
        self.routes = [
            (route, self._collectors_of(route))
            for route in snapshot.routes
            if not route.closed and not route.topic.startswith("$") and route.publisher in self.clients
        ]

    def speaks_sparkplug(self, client_id: str) -> bool:
        """Tell whether this client is a Sparkplug edge node or host, which must use a clean session according to the
        specification.
        """
        return client_id in self.edge_nodes or client_id in self.sparkplug_hosts

    def _note_sparkplug(self, route: Route) -> None:
        if not route.topic.startswith(("spBv1.0/", "STATE/")):
            return
        try:
            topic = parse(route.topic)
        except TopicError:
            return
        if isinstance(topic, StateTopic):
            self.sparkplug_hosts[route.publisher] = route.topic.rpartition("/")[2]
        elif topic.type not in COMMANDS:
            self.edge_nodes.add(route.publisher)

    def publishers(self) -> list[Client]:
        """Return the clients that publish to a collector, except interactive tools."""
        names = dict.fromkeys(route.publisher for route, targets in self.routes if targets)
        return [self.clients[name] for name in names if not self.product(name).tool]

    def expiry_of(self, route: Route) -> int | None:
        """Return the message expiry that the publisher sets on this topic, if any."""
        if route.expiry_s is None:
            return self.clients[route.publisher].message_expiry_s
        return route.expiry_s if route.expiry_s >= 0 else None

    def rule(self, client_id: str) -> CollectorRule | None:
        """Return the settings row that declares this collector."""
        if client_id not in self._rules:
            found = (rule for rule in self.gateway.collectors if matches(client_id, rule.client_id))
            self._rules[client_id] = next(found, None) or self._rule_of_host(client_id)
        return self._rules[client_id]

    def is_direct_host(self, client_id: str) -> bool:
        """Tell whether this client has published the STATE of the primary host that the gateway replays to."""
        return client_id in self.sparkplug_hosts and self.sparkplug_hosts[client_id] in self.direct_hosts

    def _rule_of_host(self, client_id: str) -> CollectorRule | None:
        """Find the primary host's collector entry by user name, since the host may connect with any client id."""
        client = self.clients.get(client_id)
        if client is None or not self.is_direct_host(client_id):
            return None
        return next((rule for rule in self.gateway.collectors if rule.name == client.user and replayed(rule)), None)

    def product(self, client_id: str) -> Product:
        if client_id not in self._products:
            rule = self.rule(client_id)
            self._products[client_id] = product_of(client_id, rule.product if rule is not None else "")
        return self._products[client_id]

    def label(self, client_id: str) -> str:
        """Return the name that a destination's owner gave it. Any other client has only its id."""
        if client_id not in self.names and not is_stream(client_id):
            return client_id
        host_id = next(iter(self.direct_hosts), None)  # there is at most one
        return label_among(client_id, self.gateway.collectors, host_id or "")

    def found(self, problem: Problem, client_id: str, /, **fields: Any) -> Found:
        """Describe a problem of a destination, under its name."""
        return problem.found(client_id, label=self.label(client_id), **fields)

    def of_collector(self, problem: Problem, client_id: str, /, *, where: str = "", **fields: Any) -> Found:
        """Describe a problem of all flows to a collector. ``where`` replaces the role that its row names."""
        found = self.found(problem, client_id, **fields)
        return found.at(self._to_change(problem, client_id, where), where=where, collector=client_id)

    def of_publisher(self, problem: Problem, client_id: str, /, *, on_topics: str = "", **fields: Any) -> Found:
        """Describe a problem of the flows from a publisher."""
        found = problem.found(client_id, **fields)
        return found.at(self._to_change(problem, client_id), publisher=client_id, topic=on_topics)

    def _to_change(self, problem: Problem, client_id: str, where: str = "") -> str:
        assert problem.diagnosis is not None
        return HERE if (where or problem.diagnosis.where) == GATEWAY else self.machine(client_id)

    def machine(self, client_id: str) -> str:
        """Format a client's name and address."""
        client, label = self.clients.get(client_id), self.label(client_id)
        return f"{label} at {client.host}" if client is not None and client.host else label

    def is_random(self, client_id: str) -> bool:
        """Guess whether the id changes at every start: broker-assigned, a known pattern, or one of a series."""
        client = self.clients.get(client_id)
        if is_generated(client_id) or (client is not None and client.assigned):
            return True
        root = stem(client_id)
        if client is None or not root or not client.connected or self._connected[client.host, root] > 1:
            return False  # several are connected: a fleet behind one address
        others = [other for other in self._alike[client.host, root] if other is not client]
        return len(others) >= 2 and all(other.since_ms >= client.since_ms for other in others)  # one after the other

    def has_successor(self, session: Session) -> bool:
        """Check whether the client has a new id: an active session on the same host has the same filters."""
        client = self.clients.get(session.client_id)
        for other in self._in_use.get(frozenset(session.subscriptions), [])[:SUCCESSORS_MAX]:
            successor = self.clients.get(other.client_id)
            if successor is None or other.client_id.startswith("$"):  # an uplink or a service
                continue
            if client is None:  # it has not connected since the gateway started, so only its id tells
                root = stem(session.client_id)
                if is_generated(session.client_id) or (root and root == stem(other.client_id)):
                    return True
            elif client.host == successor.host and successor.since_ms <= client.since_ms:
                return True
        return False

    def queues_qos0(self, name: str, qos: int) -> bool:
        """Tell whether QoS 0 messages are queued at QoS 1 for a collector that subscribes at this QoS."""
        if name == MAPPING_ID or self.gateway.upgrade_qos:
            return True
        session = self.sessions.get(name)
        members = [self.sessions.get(member) for member in session.members] if session else []
        return any(candidate and candidate.queues_qos0 for candidate in (session, *members)) and (
            qos > 0 or not name.startswith("$")
        )

    def _ended(self) -> Iterator[Session]:
        """Yield offline subscribers whose sessions ended on disconnect."""
        for client in self.clients.values():
            if client.connected or client.client_id in self.snapshot.sessions or client.since_ms > GONE_MS:
                continue
            if client.connects < 2 and self.rule(client.client_id) is None:
                continue  # a one-off client
            filters = {name: code & QOS_BITS for name, code in client.asked.items() if code < REFUSED}
            if filters and not self.is_random(client.client_id):
                yield Session(
                    client_id=client.client_id, connected=False, persistent=False, subscriptions=filters, expiry_s=0
                )

    def _collects(self, session: Session) -> bool:
        """Identify collectors: uplinks, declared ones, and other subscribers except devices that await commands.

        Once collectors are declared, an undeclared subscriber counts only if its session is persistent. One that the
        report ignores does not, unless none is declared and it may be a collector that subscribes at QoS 0 by mistake.
        """
        if self.rule(session.client_id) is not None or (session.application and session.subscriptions):
            return True
        if any(self.rule(member) is not None for member in session.members):
            return True
        if uplink_name(session.client_id) or session.client_id == MAPPING_ID:
            return bool(session.subscriptions)
        may_be_meant = self.ask.with_qos0 and not self.gateway.collectors and not any(session.subscriptions.values())
        if session.client_id in self.snapshot.ignored and not may_be_meant:
            return False
        if self.gateway.collectors and (not session.persistent or is_stream(session.client_id)):
            return False
        client = self.clients.get(session.client_id)
        if self.product(session.client_id).tool or (session.client_id in self.edge_nodes and not session.persistent):
            return False
        data = [name for name in session.subscriptions if self.is_for_data(session, name)]
        refused = client is not None and any(code >= REFUSED for code in client.asked.values())
        if not data and not refused:
            return False
        wild = any("#" in name or "+" in name for name in data)
        return wild or client is None or not client.publishes

    def is_gateway(self, client_id: str) -> bool:
        """Tell whether a client is a gateway's uplink. On MQTT 3.1.1, or before it connects, only its id tells."""
        client = self.clients.get(client_id)
        return (client is not None and client.is_gateway) or _UPLINK_ID.fullmatch(client_id) is not None

    def is_for_data(self, session: Session, filter: str) -> bool:
        """Tell whether a subscription is neither to a $ topic nor to an uplink's heartbeat: one topic, at QoS 0."""
        if without_share(filter).startswith(("$", HEARTBEAT_PREFIX)):
            return False
        may_be_heartbeat = session.subscriptions[filter] == 0 and "#" not in filter and "+" not in filter
        return not (may_be_heartbeat and self.is_gateway(session.client_id))

    def _stands_by(self, session: Session) -> bool:
        """Tell whether a session is a bystander, such as a dashboard."""
        name = session.client_id
        if self._collects(session) or is_stream(name) or self.product(name).tool:
            return False
        return session.persistent or name not in self.edge_nodes

    def _collectors_of(self, route: Route) -> dict[str, int]:
        """Return the collectors that a topic reaches, also as decoded topics, with the QoS of each."""
        found = {name: qos for name, qos in route.targets.items() if name in self.names and name != route.publisher}
        for session in self._unrouted:
            if session.client_id == route.publisher:
                continue
            granted = [qos for name, qos in session.subscriptions.items() if filter_matches(name, route.topic)]
            if granted:
                found[session.client_id] = max(granted)
        decoded = self.snapshot.decoded
        if decoded and decoded["session"] in route.targets:
            for name, source, qos in self._decoded_readers:
                if filter_matches(source, route.topic):
                    found[name] = max(qos, found.get(name, 0))
        return found


def replayed(rule: CollectorRule) -> bool:
    """Tell whether the Sparkplug replay would cover all topics of this settings row, if the row declares the primary
    host.
    """
    return bool(rule.topics) and all(topic.startswith("spBv1.0/") for topic in rule.topics)


def setting_span(seconds: int) -> str:
    """Format a duration as a setting value, such as "8h"."""
    for unit in "dhm":
        whole, rest = divmod(seconds * 1000, UNITS_MS[unit])
        if whole and not rest:
            return f"{whole}{unit}"
    return f"{seconds}s"
