"""Rename and retire a source, with all that belongs to it."""

import time
from typing import Any, Final, TypedDict

from gateway.broker.machines.identity import Machine
from gateway.common.auth.tokens import ADMIN
from gateway.common.base.acl import covers
from gateway.common.changes.differences import Difference
from gateway.common.changes.records import SOURCE_NAME
from gateway.common.control import commands
from gateway.common.errors import RefusedError, UsageError
from gateway.common.messages import invalid, message
from gateway.common.settings.groups.source import FIELDS
from gateway.common.status.sources import ADDED, DEVICE, NODE, TOPICS, Removals, SourceSummary
from gateway.common.util.filter_index import index_of
from gateway.manage.editing import recording
from gateway.manage.editing.row_editor import INPUTS, SOURCES, Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines.claims import keys_of_own_topics
from gateway.manage.machines.former_names import beyond_name, is_several, machines_text, members_of
from gateway.manage.machines.machine_rows import with_keys
from gateway.manage.machines.source_directory import find_source
from gateway.manage.machines.source_lookup import (
    machines_on_login,
    read_machines,
    read_overview,
    read_records,
    require_source,
)
from gateway.manage.operation import operation
from gateway.manage.operations import certificates, sources, users
from gateway.manage.operations.report import await_commit

DRAIN_S: Final = 30  # for the destinations to take a node's last messages


class Retired(Removals):
    name: str
    login: str | None
    input: str | None
    declaration: str | None
    certificates: int  # that are revoked
    machines: list[str]  # if the name is a filter that stands for several
    cut_off: list[str]  # the other machines that connect with its login


@operation("POST", "/sources/rename", ADMIN, edits=True)
def rename(gateway: Gateway, name: str, to: str, label: str | None = None) -> dict[str, str]:
    """Give a source another name. Its login, topics and series stay. One that was not added becomes declared.

    `label` is what people call it; the empty text removes the label. A filter that stands for several machines is
    declared as a further source beside them, and returned as `group`.
    """
    source = require_source(read_overview(gateway)["sources"], name)
    keys: dict[str, Any] = {} if label in (None, source["label"]) else {"label": label or None}
    if label is not None and to == source["name"]:
        with_keys(Edit(gateway), gateway, source, keys).save()
        return {"name": to, "former": to}
    try:
        FIELDS["name"].kind.parse(to)
    except ValueError:
        raise UsageError(invalid("to", to, FIELDS["name"].kind.allowed)) from None
    plan_name(gateway, source, to)
    rule = SOURCES.find(gateway.settings, source["declaration"] or "")
    if rule is not None or (keys and source["login"]):
        if rule is not None and rule.seen_as and not rule.has_topics:
            keys |= {"silence": "never", "seen_as": None, **keys_of_own_topics(read_records(gateway), source)}
        with_keys(Edit(gateway), gateway, source, keys | {"name": to}).save()
        if source["login"]:
            rename_login(gateway, source["login"], to)
    elif source["login"]:
        with recording.outside(gateway).recorded():
            rename_login(gateway, source["login"], to)
    else:
        sources.add.function(gateway, to, silence="never", **keys, **keys_of_own_topics(read_records(gateway), source))
    renamed = {"name": to, "former": source["name"]}
    return renamed | {"group": source["name"]} if is_several(source) else renamed


def plan_name(gateway: Gateway, source: SourceSummary, to: str) -> None:
    """Check a source's next name. The broker keeps the name of a login, so the change's draft is told of it."""
    others = (other for other in read_overview(gateway)["sources"] if other["name"] != source["name"])
    if find_source((other for other in others if other["kind"] in ADDED), to):
        raise UsageError(message("name_taken", "{name}: source already exists", about="to", name=to))
    if source["login"]:
        plan_name_of_login(gateway, source["login"], source["name"], to)


def plan_name_of_login(gateway: Gateway, login: str, name: str, to: str) -> None:
    gateway.ask(commands.alarms)  # fails before any change if the broker is not running
    if to != name:
        text = f"{name}: source renamed to {to}"
        gateway.draft.outside.append(Difference(path=[SOURCE_NAME, login], before=name, after=to, text=text))


def rename_login(gateway: Gateway, login: str, to: str) -> None:
    await_commit(gateway, gateway.ask(commands.source_rename, user=login, name=to))


@operation("POST", "/sources/retire", ADMIN, edits=True)
def retire(gateway: Gateway, name: str, dry_run: bool = False) -> Retired:
    """Remove a machine's login, certificates, input, declaration, sessions, retained messages and births.

    Its queued and stored values stay, and so does whatever it shares with another source.
    """
    everyone = read_overview(gateway)["sources"]
    source = require_source(everyone, name)
    request = _request(source, everyone, read_machines(gateway).carrier_of(source["name"]))
    removals = gateway.ask(commands.source_retire, dry_run=True, **request)
    _require_drained(source, removals)
    login = source["login"] if source["kind"] == DEVICE else None
    valid = certificates.count_valid(gateway, login)
    members = members_of(source, everyone)
    cut_off = machines_on_login(gateway, login) if login else []
    former_logins = _former_logins(gateway, source)
    if warning := beyond_name(source, name):
        gateway.warn(warning)
    _record_retirement(gateway, source, members, login, dry_run)
    if not dry_run:
        if login:
            _remove_login(gateway, login, source["has_account"])
        for former in former_logins:
            _remove_login(gateway, former, False)
        deadline = time.monotonic() + DRAIN_S
        while (removals := gateway.ask(commands.source_retire, **request))["waiting"] and time.monotonic() < deadline:
            time.sleep(0.5)
        _require_drained(source, removals)
    return {
        **removals,
        "name": source["name"],
        "login": login,
        "input": source["input"],
        "declaration": source["declaration"],
        "certificates": valid,
        "machines": _names_of(members) if is_several(source) else [],
        "cut_off": cut_off,
    }


def _former_logins(gateway: Gateway, source: SourceSummary) -> list[str]:
    """Return the logins of a machine's replaced devices, unless other machines use them."""
    rule = SOURCES.find(gateway.settings, source["declaration"] or "")
    if rule is None or not rule.former_logins:
        return []
    records = read_records(gateway)
    return [login for login in rule.former_logins if records.of_login(login) is records.of_declaration(rule.name)]


def _names_of(machines: list[SourceSummary]) -> list[str]:
    return sorted(machine["name"] for machine in machines)


def retired_parts(retired: Retired) -> list[str]:
    """Name what goes with a source."""
    parts = {
        "login": retired["login"],
        "input": retired["input"],
        "source settings": retired["declaration"],
        "certificates": retired["certificates"],
        "sessions": retired["sessions"],
        "messages that are queued for it": retired["queued"],
        "retained messages": retired["retained"],
        "Sparkplug tag lists (births)": ", ".join(retired["nodes"]),
    }
    machines = [machines_text(retired["machines"])] if retired.get("machines") else []
    return [*machines, *(f"{part}: {value}" for part, value in parts.items() if value)]


class _Request(TypedDict):
    name: str
    user: str
    clients: list[str]
    topics: list[str]
    shared: list[str]


def _request(source: SourceSummary, everyone: list[SourceSummary], carrier: Machine | None) -> _Request:
    """The broker knows the topics of a device itself, which may be too many for a request.

    ``carrier`` is the client that is this machine. A login that it shares lists its topics too, but does not keep them.
    """
    carried = carrier.topics if carrier else {}
    index = index_of(source["topics"])
    # A login with several nodes keeps none of them from being retired, and a wider declaration no topic.
    members = members_of(source, everyone)
    others = [other for other in everyone if other not in members and other["kind"] not in (NODE, TOPICS)]
    shared = {
        topic
        for other in others
        for topic in other["topics"]
        if not (other["kind"] == DEVICE and topic in carried)
        if source["kind"] != NODE and any(covers(own, topic) for own in index.overlapping(topic))
    }
    of_clients = {topic for client in source["clients"] for topic in client["topics"]}
    client_ids = {client["client_id"] for client in source["clients"]}
    client_ids.update(member["name"] for member in members if member is not source)
    if carrier is not None and carrier.client is not None:  # it may be off, and have no session
        client_ids.add(carrier.client.client_id)
    return {
        "name": source["name"],
        "user": source["login"] or "",
        "clients": [] if source["login"] else sorted(client_ids),
        "topics": sorted(of_clients) if source["kind"] == DEVICE else source["topics"],
        "shared": sorted(shared),
    }


def _require_drained(source: SourceSummary, removals: Removals) -> None:
    if removals["waiting"]:
        raise RefusedError(
            f"{source['name']}: the queue of {', '.join(removals['waiting'])} may need the births of "
            f"{', '.join(removals['nodes'])}: repeat this once it has drained"
        )


def _record_retirement(
    gateway: Gateway, source: SourceSummary, members: list[SourceSummary], login: str | None, dry_run: bool
) -> None:
    """Remove the source's rows, if it has any. The rest of a retirement is recorded, but has no undo."""
    name = source["name"]
    text = f"{name}: source retired" + (f", with {machines_text(_names_of(members))}" if is_several(source) else "")
    retired = Difference(path=["retirement", name], before=None, after=None, text=text)
    gateway.draft.lasting.append(f"The sessions, retained messages and births of {name} cannot return.")
    if login:
        retired["effect"] = "It can no longer connect."
        gateway.draft.lasting.append(f"The login {login} and its certificates cannot return. Add the device again.")
    gateway.draft.outside.append(retired)
    if any(member["declaration"] or member["input"] for member in members):
        _without_rows(gateway, members).save(dry_run=dry_run)
        return
    change = recording.outside(gateway)
    if not dry_run:
        with change.recorded():
            pass  # the caller's steps follow, and may take long


def _without_rows(gateway: Gateway, machines: list[SourceSummary]) -> Edit:
    edit = Edit(gateway)
    for machine in machines:
        if machine["declaration"]:
            edit.remove(SOURCES, machine["declaration"])
        if machine["input"]:
            edit.remove(INPUTS, machine["input"])
    return edit


def _remove_login(gateway: Gateway, login: str, has_account: bool) -> None:
    if not has_account:  # only a user with a role or a password can be removed
        users.set_role.function(gateway, login, DEVICE)
    users.remove.function(gateway, login)
