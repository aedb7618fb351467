"""Join logins, clients, topics, Sparkplug nodes, inputs and declarations into sources: one for each machine.

``broker/machines/records.py`` says which of them are one machine. This module adds their clients, traffic and states.
Topics whose client is not known are grouped by their node or parent.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, islice
from typing import Final, NamedTuple, final

from gateway.broker.machines.identity import Machine, machines_in
from gateway.broker.machines.known_sources import KnownSource, is_not_added, machine_in, stored_sources
from gateway.broker.machines.owners import owners_of
from gateway.broker.machines.records import Records, group_of
from gateway.broker.machines.sources import node_of
from gateway.broker.report.traffic_summary import Seen, topic_group
from gateway.common.auth.client_certificates import certificate_ends, issued_in
from gateway.common.auth.policy import Access
from gateway.common.base import acl
from gateway.common.base.wording import first_few
from gateway.common.errors import UsageError
from gateway.common.messages import message
from gateway.common.problems import catalogue, states
from gateway.common.problems.problem import Found
from gateway.common.problems.remedies import remedy_for_client
from gateway.common.problems.states import OFFLINE, PAUSED, REFUSED
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.machines import Pause
from gateway.common.settings.table import Settings
from gateway.common.status.health import OK, VERDICTS
from gateway.common.status.inputs import CONNECTED
from gateway.common.status.sessions import NOT_ADMITTED, WRONG_PASSWORD
from gateway.common.status.sources import (
    ADDED,
    CLIENT,
    DEVICE,
    EXPECTED,
    INPUT,
    NODE,
    TOPICS,
    ClientRow,
    PauseRow,
    RefusalRow,
    SourceFacts,
    SourceOverview,
    SourceSummary,
    title_of,
)
from gateway.common.util.filter_index import FilterIndex, index_of
from gateway.manage.machines.former_names import by_former_name
from gateway.manage.wording.subjects import client_names, subjects_of

_NAMED_MAX: Final = 20
QUIET_MS: Final = 300_000  # for a source without a permitted silence of its own
LISTED_MS: Final = 86_400_000  # a source that was not added is listed so long after its last message
REFUSED_MS: Final = 900_000  # longer than clients wait between two attempts
SENDING: Final = "sending"
ONLINE: Final = "online"
NOT_CONNECTED: Final = "not connected"
REPLACED: Final = "replaced"  # of a Sparkplug node whose series another node continues
NO_FACTS: Final[SourceFacts] = {
    "known": [],
    "clients": [],
    "refusals": [],
    "certificates": {},
    "uncollected": [],
    "of_lines": [],
    "nodes": {},
    "alarms": [],
    "inputs": {},
    "cut_off": [],
}


class Accounts(NamedTuple):
    devices: list[str]  # by their role
    certificates: dict[str, int]  # when that of each user expires, in UTC seconds
    without_role: Sequence[str] = ()  # the names in certificates that are no other user's


def read_accounts(settings: Settings, facts: SourceFacts) -> Accounts:
    """Raises AccessError."""
    access = Access(settings.access_file)
    ends = certificate_ends(issued_in(settings.data_dir / "ca"), facts["certificates"], access.removed)
    others = {*access.roles, *(rule.name for rule in settings.collector)}
    devices = [user for user, role in access.roles.items() if role == acl.DEVICE]
    return Accounts(sorted(devices), ends, sorted(ends.keys() - others))


def overview_of(
    settings: Settings, facts: SourceFacts, accounts: Accounts, seen: Mapping[str, Seen], now: int
) -> SourceOverview:
    """``seen`` has the recorded topics, with their messages of the last day."""
    directory = _Directory(settings, facts, accounts)
    directory.add_machines(now)
    directory.add_clients(facts["clients"])
    directory.add_traffic(seen, now)
    directory.drop_nodes_of_lines()
    directory.add_links_by_name()
    directory.add_labels_and_pauses(now)
    directory.add_states(now)
    pause = _pause_row(settings.machines.plant_pause, None, now)
    return {"sources": sorted(directory.sources, key=by_traffic), "refusals": facts["refusals"], "pause": pause}


def _pause_row(of_plant: Pause, own: Pause | None, now: int) -> PauseRow | None:
    """Return the pause in force that ends last."""
    pauses = [pause for pause in (of_plant, own) if pause is not None and now < pause.until]
    if not pauses:
        return None
    last, stops_polling = max(pauses), any(pause.stops_polling for pause in pauses)
    return {"until": last.until, "stops_polling": stops_polling, "is_for_all": last is not own}


def without_accounts(overview: SourceOverview) -> SourceOverview:
    """Leave out what only an admin may learn: unused accounts, and unknown user names, which may be passwords."""
    sources = [
        source
        for source in overview["sources"]
        if not source["has_account"]
        or source["certificate_expires"]
        or source["clients"]
        or source["topics"]
        or any(row["user"] for row in source["refusals"])
    ]
    logins = {source["login"] for source in sources}
    refusals = [row if row["user"] in logins else row | {"user": ""} for row in overview["refusals"]]
    return overview | {"sources": [source | {"refusals": _masked(source)} for source in sources], "refusals": refusals}


def _masked(source: SourceSummary) -> list[RefusalRow]:
    return [row if row["user"] == source["login"] else row | {"user": ""} for row in source["refusals"]]


def find_source(sources: Iterable[SourceSummary], name: str) -> SourceSummary | None:
    """Look a source up by its name, or else by that of its login, input or declaration, or by its label or a client id.

    A machine is also found by the filter of its topics.
    Raises UsageError for a label that several machines have.
    """
    added_first = sorted(sources, key=lambda source: source["kind"] not in ADDED)
    by_name = (source for source in added_first if source["name"] == name)
    by_part = (source for source in added_first if name in (source["login"], source["input"], source["declaration"]))
    by_client = (source for source in added_first if name in source.get("own_clients", client_names(source)))
    found = next(chain(by_name, by_part), None) or _by_label(added_first, name) or next(by_client, None)
    return found or by_former_name(added_first, name) or _by_filter(added_first, name)


def _by_label(sources: Iterable[SourceSummary], label: str) -> SourceSummary | None:
    labelled = [source for source in sources if label and source["label"] == label]
    if len(names := sorted({source["name"] for source in labelled})) > 1:  # such as "Press 1" in two lines
        text = "{label} is the label of {machines}: expected the name of one of them"
        raise UsageError(message("ambiguous", text, label=label, machines=first_few(names, _NAMED_MAX)))
    return next(iter(labelled), None)


def _by_filter(sources: Iterable[SourceSummary], filter: str) -> SourceSummary | None:
    """Return the only declared machine with this filter. A shared login has the topics of all its machines."""
    if "/" not in filter:  # it may be meant as the name of a new source
        return None
    declared = (source for source in sources if source["declaration"] and source["kind"] in ADDED)
    found = [source for source in declared if filter in source["topics"] and "own_clients" not in source]
    return found[0] if len(found) == 1 else None


def by_traffic(source: SourceSummary) -> tuple[float, int, str]:
    return -(source["rate"] or 0), -source["messages"], source["name"]


@final
class _Directory:
    def __init__(self, settings: Settings, facts: SourceFacts, accounts: Accounts) -> None:
        self.sources: list[SourceSummary] = []
        self._settings, self._facts, self._accounts = settings, facts, accounts
        self._known = stored_sources(facts["known"])
        self._index = FilterIndex[tuple[str, SourceSummary]]()
        self._by_login: dict[str, SourceSummary] = {}
        self._others: dict[str, SourceSummary] = {}  # the nodes and groups of topics, by filter
        self._replaced_nodes: set[str] = set()  # by filter
        self._by_client: dict[tuple[str, str], SourceSummary] = {}  # the machines, by login and client id
        self._of_lines = set(facts["of_lines"])
        self._lost, self._heard = index_of(facts["cut_off"]), index_of(facts.get("heard", ()))
        self._declared = settings.machines
        self._records = Records(self._declared, self._known, [*accounts.devices, *accounts.without_role])
        self._add_devices()
        for row in settings.input:
            source = self._add_login(row.user_name, row.name, INPUT)
            source["input"] = row.name
            self._claim(source, row.topic)
        self._claims = owners_of(settings, (), dict.fromkeys(accounts.devices, acl.DEVICE))
        self._by_declaration: dict[str, SourceSummary] = {}
        for rule, _ in self._declared:
            if rule.has_topics or not rule.seen_as:
                self._add_declaration(rule)

    def _new(self, name: str, kind: str) -> SourceSummary:
        self.sources.append(
            {
                "name": name,
                "common_name": name,
                "label": "",
                "group": "",
                "pause": None,
                "kind": kind,
                "state": "",
                "level": OK,
                "cause": None,
                "next_step": None,
                "reasons": [],
                "login": None,
                "has_account": False,
                "input": None,
                "declaration": None,
                "topics": [],
                "uncollected": [],
                "clients": [],
                "rate": None,
                "messages": 0,
                "last_seen": None,
                "certificate_expires": None,
                "refusals": [],
            }
        )
        return self.sources[-1]

    def _claim(self, source: SourceSummary, filter: str) -> None:
        if filter not in source["topics"]:
            source["topics"].append(filter)
            self._index.add(filter, (filter, source))

    def _owners(self, topic: str) -> list[SourceSummary]:
        found = {id(source): source for filter, source in self._index.overlapping(topic) if acl.covers(filter, topic)}
        return list(found.values())

    def _add_devices(self) -> None:
        """The login of a replaced device is listed with its machine."""
        with_account, successors = set(self._accounts.devices), {}
        for login in (*self._accounts.devices, *self._accounts.without_role):
            record = self._records.of_login(login)
            if record is not None and record.login != login:
                successors[login] = record.login
            else:
                self._add_login(login, login, DEVICE)["has_account"] = login in with_account
        self._by_login |= {former: self._by_login[login] for former, login in successors.items()}

    def _add_login(self, login: str, name: str, kind: str) -> SourceSummary:
        known = self._known.get(login)
        if known is None or known.retired:
            known = KnownSource()
        source = self._by_login[login] = self._new(known.name or name, kind)
        source["login"] = login
        if login in self._accounts.certificates:
            source["certificate_expires"] = 1000 * self._accounts.certificates[login]
        for topic in sorted(known.topics):
            self._claim(source, topic)
        return source

    def _add_declaration(self, rule: SourceRule) -> None:
        record = self._records.of_declaration(rule.name)
        source = self._by_login[record.login] if record.login else self._new(record.name, EXPECTED)
        source["declaration"], self._by_declaration[rule.name] = rule.name, source
        for part in rule.parts:
            if part.is_node and part.is_former and rule.node in self._facts["nodes"]:
                self._replaced_nodes.add(part.filter)  # it is listed by itself until it is retired
            else:
                self._claim(source, part.filter)

    def _other(self, filter: str) -> SourceSummary:
        if filter not in self._others:
            self._others[filter] = self._new(node_of(filter) or filter, NODE if node_of(filter) else TOPICS)
            self._others[filter]["topics"] = [filter]
        return self._others[filter]

    def add_machines(self, now: int) -> None:
        """Add the clients that were not added, and those that share the login of a device."""
        for key, known in self._known.items():
            further: list[SourceSummary] = []
            machines = machines_in(key, known) if is_not_added(key) or key in self._by_login else []
            if key in self._by_login and not all(machine.is_login for machine in machines):
                own = [machine.client.client_id for machine in machines if machine.is_login and machine.client]
                self._by_login[key]["own_clients"] = own
            for machine in machines:
                has_problem = any(topic.is_lost for topic in machine.topics.values())
                if machine_in(key):
                    if has_problem:
                        self._other(machine_in(key))
                elif machine.client is not None and not machine.is_login and machine.topics:
                    if has_problem or now - machine.client.heard < LISTED_MS:
                        source = self._listed_as(machine)
                        further.append(source)
                        for client_id in (machine.client.client_id, machine.client.name):
                            self._by_client[machine.client.login, client_id] = source
            if further and (record := self._records.of_login(key)) and record.is_only_a_login:
                self._by_login[key]["machines"] = sorted({source["name"] for source in further})

    def _is_interrupted(self, source: SourceSummary) -> bool:
        topics = source["topics"]
        return any(map(self._lost.overlaps, topics)) and not any(map(self._heard.overlaps, topics))

    def _listed_as(self, machine: Machine) -> SourceSummary:
        """A client that is a declared source gives it all its topics."""
        record = self._records.declared_as(machine)
        if record is not None and record.rule is not None:
            source = self._by_declaration[record.rule.name]
            source["client_name"] = machine.name
        else:
            source = self._new(machine.name, CLIENT)
        declared = list(source["topics"])
        for topic in sorted(machine.topics):
            if not any(acl.covers(filter, topic) for filter in declared):
                self._claim(source, topic)
        return source

    def add_clients(self, clients: Iterable[ClientRow]) -> None:
        """A client with the login of a device belongs to that, and may be a machine of its own too."""
        collectors = {rule.name for rule in self._settings.all_collectors}
        for client in sorted(clients, key=lambda row: (-row["rate"], not row["connected"], row["client_id"])):
            if client["user"] in collectors and not client["topics"]:
                continue
            of_login = self._by_login.get(client["user"])
            machine = self._by_client.get((client["user"], client["client_id"]))
            self._add_client(of_login or machine or self._source_of(client), client)
            if of_login is not None and machine is not None and machine is not of_login:
                self._add_client(machine, client)

    def _add_client(self, source: SourceSummary, client: ClientRow) -> None:
        source["clients"].append(client)
        source["rate"] = round((source["rate"] or 0) + client["rate"], 2)
        if source["kind"] in (CLIENT, DEVICE):
            for topic in client["topics"]:
                self._claim(source, topic)

    def _source_of(self, client: ClientRow) -> SourceSummary:
        """Place a client that is no known machine, such as an earlier id of one."""
        topics = client["topics"]
        owners = self._owners(topics[0]) if topics else []
        for owner in owners:
            has_all = all(any(acl.covers(own, topic) for own in owner["topics"]) for topic in topics)
            if owner["kind"] in (EXPECTED, CLIENT) and has_all:
                return owner
        if len(topics) == 1 and node_of(topics[0]) and not owners:
            return self._other(topics[0])
        return self._new(client["client_id"], CLIENT)

    def add_traffic(self, seen: Mapping[str, Seen], now: int) -> None:
        retired = FilterIndex[int]()
        for known in self._known.values():
            if known.retired:
                for topic in known.topics:
                    retired.add(topic, known.retired)
        nodes = {node_filter(key): Seen() for key in self._facts["nodes"]}
        for topic, traffic in (nodes | dict(seen)).items():
            owners = self._owners(topic)
            is_recent = now - traffic.last < LISTED_MS and traffic.last > max(retired.overlapping(topic), default=0)
            # Each node of a login that several machines share is a source too.
            is_a_part = topic in nodes and all(map(_has_several_nodes, owners))
            may_be_source = topic_group(topic) and topic not in self._of_lines
            if may_be_source and (is_a_part or (is_recent and not owners and not self._is_claimed(topic))):
                owners.append(self._other(topic_group(topic)))
            for source in owners:
                source["messages"] += traffic.messages
                source["last_seen"] = max(source["last_seen"] or 0, traffic.last) or None

    def _is_claimed(self, topic: str) -> bool:
        """Tell whether a topic is below a PLC's, or a device's command topic. It is then no sign of another machine."""
        return self._claims.claim_against(acl.ANONYMOUS, topic) is not None

    def drop_nodes_of_lines(self) -> None:
        """A line lists its own nodes. Here, equal ids of several lines would be one source."""
        of_lines = {node_of(filter) for filter in self._of_lines}
        self.sources = [source for source in self.sources if source["kind"] != NODE or source["name"] not in of_lines]

    def add_links_by_name(self) -> None:
        """Give machines that were not added their rows. Such a machine stays listed, however long it is off."""
        others = {source["name"]: source for source in self.sources if source["kind"] not in ADDED}
        for rule in self._settings.source:
            if rule.seen_as and not rule.has_topics:
                source = others.get(rule.seen_as) or self._new(rule.seen_as, CLIENT)
                source["declaration"] = rule.name

    def add_labels_and_pauses(self, now: int) -> None:
        for source in self.sources:
            machine = self._declared.of_source(source["declaration"] or "")
            source["label"] = machine.source.label if machine else ""
            source["group"] = group_of(machine.source if machine else None, source["topics"])
            source["pause"] = _pause_row(self._declared.plant_pause, machine.pause if machine else None, now)

    def add_states(self, now: int) -> None:
        uncollected = set(self._facts["uncollected"])
        silences = {rule.name: 1000 * rule.silence for rule in self._settings.source}
        problems: dict[str | None, list[Found]] = {}
        alarms = list(filter(None, map(catalogue.from_row, self._facts["alarms"])))
        for found in alarms:
            if found.problem.source_state:
                problems.setdefault(found.subject, []).append(found)
        for source in self.sources:
            source["uncollected"] = [topic for topic in source["topics"] if topic in uncollected]
            if source["kind"] == DEVICE or source["clients"]:
                source["refusals"] = self._refusals_of(source)
            quiet_ms = silences.get(source["declaration"] or "") or QUIET_MS
            source["state"] = self._activity(source, now - quiet_ms)
            if source["pause"]:
                source["state"] = PAUSED
            own = [found for subject in subjects_of(source) for found in problems.get(subject, ())]
            _judge(source, [*_refused(source, now), *sorted(own, key=_rank)])
        for found in alarms:
            for source in self._parties_to(found):
                _add_problem(source, found)

    def _parties_to(self, found: Found) -> list[SourceSummary]:
        """Return the sender and the machines of a problem about a sender on other machines' topics."""
        claims: Mapping[str, str] = found.fields.get("claims", {})
        if not claims:
            return []
        by_topic, titles = {id(owner) for filter in claims for owner in self._owners(filter)}, set(claims.values())
        sender = self._by_login.get(found.subject)
        return [own for own in self.sources if own is sender or id(own) in by_topic or title_of(own) in titles]

    def _refusals_of(self, source: SourceSummary) -> list[RefusalRow]:
        """A failed handshake names nobody, so it counts for the offline device that has last had its address."""
        client_ids = {client["client_id"] for client in source["clients"]} | {source["login"]}
        known = self._known.get(source["login"]) if source["login"] else None
        host = known.host if known and not _is_connected(source) else None
        return [
            row
            for row in self._facts["refusals"]
            if row["user"] == source["login"]
            or row["client_id"] in client_ids
            or (row["host"] == host and not row["user"] and not row["client_id"])
        ]

    def _activity(self, source: SourceSummary, active_since: int) -> str:
        connection = self._facts["inputs"].get(source["input"] or "", CONNECTED)
        if connection != CONNECTED:
            return connection
        nodes = [self._facts["nodes"].get(node_of(topic)) for topic in source["topics"]]
        if nodes and None not in nodes:
            if not any(nodes) and self._replaced_nodes.issuperset(source["topics"]):
                return REPLACED
            return ONLINE if any(nodes) else OFFLINE
        if (source["last_seen"] or 0) >= active_since and not self._is_interrupted(source):
            return SENDING
        if _is_connected(source):
            return "connected"
        if source["kind"] in (DEVICE, CLIENT, INPUT):
            return NOT_CONNECTED
        return "quiet" if source["last_seen"] else "no message yet"


def _rank(found: Found) -> tuple[int, str]:
    return states.rank(found.problem.source_state, states.OF_SOURCES), found.text


def _refused(source: SourceSummary, now: int) -> list[Found]:
    """The list of refusals is more current than the health's survey, and also has the failed TLS handshakes."""
    admitted = max([source["last_seen"] or 0, now - REFUSED_MS, *(client["since"] for client in source["clients"])])
    if not source["refusals"] or source["refusals"][0]["last"] <= admitted or _is_connected(source):
        return []
    refusal = source["refusals"][0]
    host, why, code = refusal["host"], refusal["why"], refusal.get("code", NOT_ADMITTED)
    effect = catalogue.NO_VALUES_ARRIVE
    found = catalogue.LOGIN_REFUSED.found(
        source["name"], host=host, effect=effect, cause=why, fix=remedy_for_client(code)
    )
    if code != WRONG_PASSWORD:  # its handshake or one of its messages may be what is refused
        found = found.worded("the gateway refuses {subject} at {host}, so {effect}: {cause}")
    return [found]


def _judge(source: SourceSummary, problems: list[Found]) -> None:
    """The first problem gives a source its state, its cause and its next step."""
    if problems:
        source["state"] = problems[0].problem.source_state or REFUSED
    for found in problems:
        _add_problem(source, found)


def _add_problem(source: SourceSummary, found: Found) -> None:
    if not source["reasons"]:
        source["cause"], source["next_step"] = found.text, found.step
    source["level"] = min(source["level"], found.problem.level, key=VERDICTS.index)
    source["reasons"].append(found.as_reason())


def _is_connected(source: SourceSummary) -> bool:
    return any(client["connected"] for client in source["clients"])


def _has_several_nodes(source: SourceSummary) -> bool:
    return len(list(islice(filter(node_of, source["topics"]), 2))) > 1
