"""The core's interface for the list of sources: who publishes, who is refused, and what a retired machine leaves.

``now`` is monotonic ms.
"""

from typing import Final, final

from gateway.broker.core.log.history_scope import has_history
from gateway.broker.core.log.outcomes import is_device
from gateway.broker.core.log.queue_age import age_of
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.client_history import ASSIGNED_PREFIX, DENIED
from gateway.broker.core.model.collector_clients import Replacement
from gateway.broker.core.model.message import UNDATED
from gateway.broker.core.model.refused_logins import host_of
from gateway.broker.core.model.session import Session
from gateway.broker.core.model.sparkplug_nodes import FORGOTTEN, Event, Node
from gateway.broker.core.model.traffic import source_name
from gateway.broker.core.outbound import ownership
from gateway.broker.core.routing import senders
from gateway.broker.core.sparkplug import births
from gateway.common.base.acl import ANONYMOUS, Permissions
from gateway.common.base.commands import is_from_host
from gateway.common.base.identity import MONITOR_PREFIX
from gateway.common.status.sources import ClientRow, RefusalRow

COMMIT_MS: Final = 2000  # by which the age of a queue can fall short of its oldest message's


@final
class SourcePort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self.publishers = core.publishers
        self.refusals = core.refusals

    def recent_refusals(self, now: int) -> list[RefusalRow]:
        return self.refusals.recent(now, self._core.arrivals.offset_ms)

    def is_added(self, login: str) -> bool:
        return ownership.is_added(self._core, login)

    def machine_login(self, sender: str, topic: str) -> str:
        return ownership.machine_login(self._core, sender, topic)

    def is_declared_for(self, login: str, topic: str) -> bool:
        return self._core.limits.owners.is_declared_for(login, topic)

    def claimant(self, login: str, topic: str) -> str:
        """Return the login of the other machine whose settings or name keep a device from a topic, or ""."""
        claim = self._core.limits.owners.claim_against(login, topic)
        return "" if claim is None else claim.login

    def permissions_of(self, login: str) -> Permissions | None:
        acl = self._core.limits.acl
        if acl is None:
            return None
        return acl.of_network_client("", "") if login == ANONYMOUS else acl.of(login, "")

    def acts_for_owner(self, permissions: Permissions | None, topic: str) -> bool:
        """Tell whether a sender is allowed to continue the series of a topic's machine, as a hub is."""
        return ownership.acting_login(self._core, permissions, "", topic) != ""

    def expect_destinations(self, expects: bool) -> None:
        """Tell the core whether the gateway is more than a plain broker."""
        if expects != self.publishers.expects_destinations:
            self.publishers.expects_destinations = expects
            self._core.subscriptions.generation += 1  # each client is judged again

    def is_command(self, client_id: str, topic: str) -> bool:
        return senders.is_command(self._core, client_id, topic)

    def is_viewer(self, client_id: str) -> bool:
        session = self._core.sessions.get(client_id)
        return session is not None and len(session.subscriptions) > 0 and senders.is_viewer(self._core, session)

    def may_be_destination(self, sid: int) -> bool:
        """Tell whether a persistent session is not merely that of a machine which waits for commands."""
        session = self._core.by_sid.get(sid)
        if session is None or is_device(self._core, session):
            return False
        return self.is_declared(session) or senders.is_viewer(self._core, session)

    def is_connected(self, client_id: str) -> bool:
        session = self._core.sessions.get(client_id)
        return session is not None and session.connection is not None

    def has_assigned_id(self, client_id: str) -> bool:
        record = self._core.client_records.get(client_id)
        return client_id.startswith(ASSIGNED_PREFIX) if record is None else record.assigned

    def retained_arrivals(self, filter: str) -> dict[str, int]:
        """Return when the retained messages of a filter arrived, by topic and in UTC ms."""
        arrivals: dict[str, int] = {}
        for topic, message in self._core.retained.match(filter):
            arrived, clock = self._core.arrivals.time_of(message, 0)
            if clock != UNDATED:
                arrivals[topic] = int(arrived)
        return arrivals

    def removed_users(self) -> set[str]:
        return self._core.limits.users.removed

    def take_replacements(self) -> list[Replacement]:
        clients = self._core.collector_clients
        found = list(clients.replacements.values())
        clients.replacements = {}
        return found

    def client(self, session: Session, now: int) -> ClientRow | None:
        """Describe the client of a session, unless it only reads data or is an admitted line's uplink."""
        record = self._core.client_records.get(session.client_id)
        if (
            session.policy.internal
            or session in self._core.collectors
            or session.client_id.startswith(("$", MONITOR_PREFIX))
        ):
            return None
        is_added = self.is_added(session.user)
        is_line = record is not None and record.is_gateway and session.user in self._core.limits.trusted_time_users
        if is_line and not is_added:
            return None
        topics: set[str] = set()
        if record is not None and record.topics is not None and not is_added:
            topics = {source_name(topic) for topic, bits in record.topics.items() if not bits & DENIED} - {""}
            topics = {topic for topic in topics if not self.machine_login(session.user, topic)}
        if not is_added and not topics and not all(is_from_host(filter) for filter in session.subscriptions):
            return None
        return {
            "client_id": session.client_id,
            "user": session.user,
            "host": "" if record is None else host_of(record.peer),
            "connected": session.connection is not None,
            "since": 0 if record is None else self._core.utc_at(record.connected_at),
            "left": self._core.utc_at(record.left_at) if record is not None and record.left_at else 0,
            "messages": 0 if record is None else int(record.messages),
            "rate": 0.0 if record is None else record.rate(now),
            "topics": sorted(topics),
        }

    def is_declared(self, session: Session) -> bool:
        """Tell whether a session is that of a destination in the settings, or of the gateway itself."""
        return session.policy.internal or session.client_id.startswith("$") or has_history(self._core, session)

    def is_abandoned(self, session: Session, offline_ms: int, now: int) -> bool:
        """An absence from before the gateway's start counts from that start, or from its oldest queued message."""
        core = self._core
        left_at: int = int(session.left_at) or int(core.started)
        is_offline = session.connection is None and session.sid in core.by_sid
        return is_offline and now - left_at >= offline_ms and not self.is_declared(session)

    def behind_ms(self, client_id: str, now: int) -> int:
        """Return how long a receiver has been offline, or has left messages waiting."""
        core = self._core
        session = core.sessions.get(client_id)
        if session is None:
            return 0
        left_at: int = int(session.left_at) or int(core.started)
        offline_ms = now - left_at if session.connection is None else 0
        return max([offline_ms, *[age_of(core, backlog, now) for backlog in session.backlogs()]])

    # Retiring

    def forget_client(self, client_id: str) -> None:
        self._core.client_records.pop(client_id, None)

    def retained_topics(self, filter: str) -> list[str]:
        return [topic for topic, _message in self._core.retained.match(filter)]

    def forget_retained(self, topic: str, now: int) -> None:
        self._core.retained.remove(topic)
        self._core.open_commit.put_retained(topic, None)
        self._core.commit_lazily(now)

    def queues_needing(self, key: str, least_ms: int, now: int) -> list[str]:
        """Return the destinations that may have messages of a node, and whose queues are at least that old."""
        core = self._core
        node = core.nodes.by_key.get(key)
        if node is None:
            return []
        silent_ms: int = core.utc_at(now) - (int(node.last_heard_utc) or core.utc_at(core.started))
        topics = [f"spBv1.0/{node.group}/NDATA/{node.edge}"]
        topics += [
            f"spBv1.0/{node.group}/DDATA/{node.edge}/{source.device}" for source in node.sources if source.device
        ]
        sids: set[int] = set()
        for topic in topics:
            sids.update([found.sid for found in core.subscriptions.match(topic) + core.declared_filters.match(topic)])
        names: list[str] = []
        min_age_ms = max(silent_ms - COMMIT_MS, least_ms)
        for sid in sids:
            group = core.group_by_sid.get(sid)
            if group is not None and any(self.is_declared(member) for member in group.members):
                shared = group.backlog
                if shared is not None and shared.count > 0 and age_of(core, shared, now) >= min_age_ms:
                    names.append(group.share)
            session = core.by_sid.get(sid)
            if session is None or not session.backlog_length() or not self.is_declared(session):
                continue
            age_ms: int = max([age_of(core, backlog, now) for backlog in session.backlogs()])
            if age_ms >= min_age_ms:
                names.append(session.client_id)
        return names

    def forget_node(self, key: str, now: int) -> bool:
        """Delete a node with its births, unless it is connected or a mapping publishes it."""
        core = self._core
        node = core.nodes.by_key.get(key)
        if node is None:  # only its observed facts may be stored
            group, _, edge = key.partition("/")
            node = Node(group, edge)
        elif node.mapped or node.connection is not None:
            return False
        else:
            births.forget_node(core, node, now)
            core.nodes.remove(node)
        core.nodes.events.append(Event(FORGOTTEN, node, None, 0))
        core.subscriptions.generation += 1  # invalidates the cached routes
        return True
