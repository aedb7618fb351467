"""Give each destination one state, one cause and one next step, from the reasons of the health.

A destination is judged as a whole. Ignition, for example, has a session for plain topics and a queue for Sparkplug.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple, TypedDict

from gateway.common.base.commands import is_from_host
from gateway.common.base.destinations import (
    COLLECTOR,
    ENGINE,
    GROUP,
    OUTPUT,
    SESSION,
    SPARKPLUG_HOST,
    SUBSCRIBER,
    UPLINK,
    DestinationId,
    destination_of,
    kind_of,
    uplink_id,
)
from gateway.common.base.identity import MONITOR_PREFIX
from gateway.common.base.name_patterns import matches
from gateway.common.base.uplink_config import HEARTBEAT_PREFIX
from gateway.common.problems import states
from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.settings.groups.collector import CollectorRule, is_sparkplug
from gateway.common.settings.groups.output import TYPES
from gateway.common.settings.table import Settings
from gateway.common.status.broker import Status
from gateway.common.status.health import OK, VERDICTS, Reason
from gateway.common.status.sessions import SessionRow, subscriptions_of
from gateway.common.status.sparkplug import ReplayRow
from gateway.common.status.uplinks import UPLINK_UP, uplink_state
from gateway.manage.delivery import queued
from gateway.manage.delivery.link_security import link_of_clients, link_of_output, link_of_uplink

CONNECTED: Final = "connected"
NOT_RUNNING: Final = "not running"
WORKING: Final = (*UPLINK_UP, "live", "replaying")  # the states in which values get through
_ORDER: Final = {name: states.rank(row.destination_state, states.OF_DESTINATIONS) for name, row in PROBLEMS.items()}


class DestinationState(TypedDict):
    name: str
    kind: str
    product: str  # as people call it: "PostgreSQL", "Telegraf" or "MQTT broker"
    link: str  # whether it is encrypted and verified
    state: str
    level: str  # ok, attention or failing
    cause: str | None
    next_step: str | None
    reasons: list[Reason]  # all its problems; the first gives the state, the cause and the next step
    queued: int  # messages


class Destination(NamedTuple):
    name: str
    kind: str
    product: str
    activity: str  # its state if it has no problem
    sessions: Sequence[SessionRow] = ()
    host: ReplayRow | None = None  # its Sparkplug queue
    link: str = ""  # that the gateway opens; "" if the destination is a client

    def includes(self, other: DestinationId) -> bool:
        """Tell whether that is this destination, its Sparkplug host, or a client of it."""
        if other.kind == SPARKPLUG_HOST and self.host is not None:
            return other.name == self.host["primary_host"] or other == destination_of(self.host["session"])
        if other.kind == SUBSCRIBER:
            is_its_login = self.kind == COLLECTOR and other.name == self.name
            return is_its_login or any(session["client_id"] == other.name for session in self.sessions)
        return other == DestinationId(self.kind, self.name)


def state_of(destination: Destination, reasons: Iterable[Reason]) -> DestinationState:
    """``reasons`` are all those of the health, unabridged."""
    own = [reason for reason in reasons if _is_about(reason, destination)]
    own.sort(key=lambda reason: _ORDER.get(reason["problem"], len(_ORDER)))
    waiting = sum(map(queued.in_session, destination.sessions))
    return {
        "name": destination.name,
        "kind": destination.kind,
        "product": destination.product,
        "link": destination.link or link_of_clients(destination.sessions),
        "state": _word(own[0], destination.activity) if own else destination.activity,
        "level": min((reason["level"] for reason in own), key=VERDICTS.index, default=OK),
        "cause": own[0]["text"] if own else None,
        "next_step": own[0]["next_step"] if own else None,
        "reasons": own,
        "queued": waiting + (destination.host["backlog"] if destination.host else 0),
    }


def _is_about(reason: Reason, destination: Destination) -> bool:
    if "destination" in reason:
        return destination.includes(DestinationId(**reason["destination"]))
    if client_ids := reason.get("fields", {}).get("destinations"):  # one event has cost several of them messages
        return any(destination.includes(destination_of(client_id)) for client_id in client_ids)
    is_of_source = PROBLEMS[reason["problem"]].source_state != ""  # which may have the name of a client
    return not is_of_source and destination.includes(DestinationId(SUBSCRIBER, reason["subject"]))


def _word(reason: Reason, activity: str) -> str:
    return PROBLEMS[reason["problem"]].destination_state or (states.AT_RISK if activity in WORKING else activity)


def is_reader(session: SessionRow) -> bool:
    """Tell whether a client subscribes to more than an edge node's commands and an uplink's own heartbeat."""
    filters = [subscription["filter"] for subscription in subscriptions_of(session)]
    return any(not is_from_host(filter) and not filter.startswith(HEARTBEAT_PREFIX) for filter in filters)


def find_destinations(settings: Settings, status: Status | None, sessions: Iterable[SessionRow]) -> list[Destination]:
    """Assign the sessions and Sparkplug queues to destinations. ``status`` is None while the broker does not answer."""
    by_id = {session["client_id"]: session for session in sessions}
    hosts = [] if status is None else status.get("replays", [])
    clients = [
        session
        for client_id, session in by_id.items()
        if kind_of(client_id) in (SESSION, GROUP, ENGINE) and not client_id.startswith(MONITOR_PREFIX)
    ]
    local_hosts = [host for host in hosts if not host["uplink"]]
    found = [
        *_collectors(settings.collector, clients, local_hosts, status is not None),
        *_outputs(settings, status, by_id),
        *_uplinks(settings, status, by_id),
    ]
    for host in local_hosts:
        if not any(destination.host is host for destination in found):
            found.append(
                Destination(host["primary_host"] or "", SPARKPLUG_HOST, "Sparkplug host", _activity([], host), (), host)
            )
    assigned = {session["client_id"] for destination in found for session in destination.sessions}
    others = [one for one in clients if one["client_id"] not in assigned and one["persistent"] and is_reader(one)]
    return found + [Destination(one["client_id"], SUBSCRIBER, "MQTT client", _activity([one]), [one]) for one in others]


def _collectors(
    rules: Sequence[CollectorRule], clients: list[SessionRow], hosts: list[ReplayRow], is_running: bool
) -> Iterator[Destination]:
    by_user: dict[str | None, list[SessionRow]] = {}
    for session in clients:
        by_user.setdefault(session.get("user"), []).append(session)
    for rule in rules:
        own = [session for session in by_user.get(rule.name, ()) if _is_collector(session, rule)]
        own += [session for session in by_user.get(None, ()) if session["client_id"] == rule.client_id]
        host = next((host for host in hosts if _is_host(host, rule, rules)), None)
        hosts = [other for other in hosts if other is not host]
        if host is not None or any(session["persistent"] for session in own):
            own = [session for session in own if session["persistent"]]
        activity = _activity(own, host) if is_running else NOT_RUNNING
        yield Destination(rule.name, COLLECTOR, rule.traits.title, activity, own, host)


def _is_collector(session: SessionRow, rule: CollectorRule) -> bool:
    return any(matches(session["client_id"], pattern) for pattern in (rule.client_id, rule.failover_client_id))


def _is_host(host: ReplayRow, rule: CollectorRule, rules: Sequence[CollectorRule]) -> bool:
    """Match by name. If no collector has the host's name, the host is the Ignition that reads Sparkplug."""
    if any(collector.name == host["primary_host"] for collector in rules):
        return rule.name == host["primary_host"]
    return rule.traits.is_sparkplug_host and any(map(is_sparkplug, rule.topics))


def _activity(sessions: Sequence[SessionRow], host: ReplayRow | None = None) -> str:
    """One connected session is enough, unless messages wait for another."""
    is_connected = any(session["connected"] for session in sessions)
    is_awaited = any(not session["connected"] and session["queue_messages"] for session in sessions)
    if sessions and (is_awaited or not is_connected):
        return states.OFFLINE
    if host is not None and not (sessions and host["state"] in WORKING):
        return host["state"].replace("_", " ")
    return CONNECTED if sessions else "never connected"


def _outputs(settings: Settings, status: Status | None, by_id: dict[str, SessionRow]) -> Iterator[Destination]:
    running = {} if status is None else {row["name"]: row["state"] for row in status.get("outputs", [])}
    for row in settings.output:
        own = [by_id[row.client_id]] if row.client_id in by_id else []
        activity, link = running.get(row.name, NOT_RUNNING), link_of_output(row, settings.data_dir)
        yield Destination(row.name, OUTPUT, TYPES[row.type].title, activity, own, link=link)


def _uplinks(settings: Settings, status: Status | None, by_id: dict[str, SessionRow]) -> Iterator[Destination]:
    running = {} if status is None else {row["name"]: uplink_state(row) for row in status.get("uplinks", [])}
    hosts = {} if status is None else {host["uplink"]: host for host in status.get("replays", [])}
    links = {row.name: link_of_uplink(row) for row in settings.uplink}
    for name in dict.fromkeys([*running, *links]):
        activity, host = running.get(name, NOT_RUNNING), hosts.get(name)
        if activity in WORKING and host is not None and host["state"] not in WORKING:
            activity = _activity([], host)
        own = [by_id[uplink_id(name)]] if uplink_id(name) in by_id else []
        yield Destination(name, UPLINK, "MQTT broker", activity, own, host, links.get(name, ""))
