"""The forms for uplinks."""

import dataclasses
from typing import Final

from gateway.common.base.stamp import NO_STAMP
from gateway.common.base.uplink_config import IN, OUT
from gateway.common.settings.groups.replay import SparkplugTable
from gateway.common.settings.groups.uplink import CATCH_UP_SECTION, FIELDS, PACED, QUEUE_SECTION
from gateway.common.settings.uplink_presets import publish_prefix
from gateway.common.util.units import count
from gateway.manage.editing.uplink_rules import filters_of, local_filter, with_filters, with_live_first
from gateway.manage.operations import uplinks
from gateway.manage.operations.uplinks import AddedUplink, AddressTest, RemovedUplink
from gateway.web.forms import coverage, payloads, removal
from gateway.web.forms.fields import LINES, SWITCH, Field, FieldError, folded, spread
from gateway.web.forms.form import Content, Form, Job, Note, Table, link, uploads
from gateway.web.forms.key_fields import defaults_as_none, file_keys, key_fields, stored_secrets
from gateway.web.forms.storage import DISCARD
from gateway.web.render import Values

_WRITES: Final = "Otherwise only its rebirth requests pass."
_DEFAULTS: Final[Values] = {
    "queue_qos0": True,
    "catch_up": PACED,
    "timestamp_field": NO_STAMP.field,
    "timestamp_format": NO_STAMP.format,
}
_FIELDS: Final = key_fields(
    FIELDS,
    Field(
        "addresses",
        "Addresses",
        LINES,
        "Such as mqtts://broker.example.com:8883. More lines are tried in order.",
        required=True,
    ),
    Field(OUT, "Topics to send", LINES, "One filter per line, such as line4/#", aka=("rules",)),
    *payloads.UNCHANGED_FIRST,
    "user",
    "password",
    "preset",
    *payloads.READER,
    *payloads.SAMPLE,
    "ca",
    "catch_up",
    Field(
        "live_first",
        "Send new messages ahead of the queue",
        SWITCH,
        "The remote side is up to date at once, but then gets older values after newer ones.",
        section=CATCH_UP_SECTION,
    ),
    *folded(
        "Sparkplug",
        Field("sparkplug", "Forward edge nodes as Sparkplug, with outage data as history", SWITCH),
        Field("sparkplug.primary_host", "Remote primary host id", hint="History waits until this host is online."),
        Field("sparkplug.commands", "Let the remote host write to the machines", SWITCH, _WRITES),
    ),
    Field(IN, "Topics to receive", LINES, section=QUEUE_SECTION),
    "client_id",
    "version",
    "max_bytes",
    "max_rate",
    "heartbeat",
)


def _remote_filter(rule: Values) -> str:
    return str(rule.get("remote_prefix", "") + rule["filter"])


def _renamed(rules: list[Values]) -> list[Note]:
    """Tell the names on the remote broker, which the fields do not show, if any rule has a prefix."""
    pairs = [(local_filter(rule), _remote_filter(rule)) for rule in rules]
    names = "; ".join(f"{here} is {there}" for here, there in pairs)
    return [Note(f"On the remote broker, {names}.")] if any(here != there for here, there in pairs) else []


def _rules(job: Job, old: list[Values]) -> list[Values]:
    changed = {way: list(job.given[way] or []) for way in (OUT, IN) if not old or way in job.changed}
    prefix = publish_prefix(job.given["preset"] or "", job.given["client_id"]) if job.given["client_id"] else ""
    rules = with_filters(old, changed, prefix)
    if not old or "live_first" in job.changed:
        rules = with_live_first(rules, bool(job.given["live_first"]))
    if not rules and not job.given["sparkplug"]:
        raise FieldError(OUT, "expected a topic filter, unless the gateway only receives or forwards edge nodes")
    return rules


def _keys(job: Job, edited: Values) -> Values:
    """Return the keys for these fields. None stands for a key's default."""
    old, groups = job.start.values.get("row", {}), {name.partition(".")[0] for name in edited}
    of_rules = {OUT, IN, "live_first"}
    keys = {key: value for key, value in payloads.others(edited).items() if key not in {*of_rules, "sparkplug"}}
    if groups & of_rules:
        keys["rules"] = _rules(job, old.get("rules", [])) or None
    if groups & {"payloads", "values"}:
        place = payloads.place(job)
        keys |= {"values": payloads.reader(job) or None, "timestamp": None if place == NO_STAMP.place else place}
    if "sparkplug" in groups:
        table = {key: value for key, value in (old.get("sparkplug") or {}).items() if key != "primary_host"}
        host = {"primary_host": host} if (host := job.given["sparkplug.primary_host"]) else {}
        writes = {"commands": bool(job.given["sparkplug.commands"])}
        keys["sparkplug"] = table | host | writes if job.given["sparkplug"] else None
    return {
        key: None if value == _DEFAULTS.get(key) else value for key, value in defaults_as_none(FIELDS, keys).items()
    }


def _new(job: Job) -> Values:
    return {"uplink": {key: value for key, value in _keys(job, job.given).items() if value is not None}}


def _changes(job: Job) -> Values:
    keys = _keys(job, job.changed)
    if "user" in keys and "password" not in keys and "password" in job.start.values["row"]:
        if keys["user"]:
            raise FieldError("password", "another user needs its own password")
        keys["password"] = None
    return {"name": job.name, "uplink": keys, "discard": job.given["discard"]}


async def _files(job: Job) -> Content:
    return Content(options=await uploads(job, file_keys(FIELDS)))


async def _uplink(job: Job) -> Content:
    row = await job.run(uplinks.show, name=job.name)
    values = _DEFAULTS | row | payloads.loaded(row) | spread("sparkplug", row.get("sparkplug"))
    values |= {way: filters_of(row.get("rules", []), way) for way in (OUT, IN)}
    values["live_first"] = any(rule.get("live_first") for rule in row.get("rules", []))
    values |= {"password": None, "row": row, "sparkplug": SparkplugTable().parse(row.get("sparkplug", False))}
    options = await uploads(job, file_keys(FIELDS))
    return Content([*stored_secrets(row), *_renamed(row.get("rules", []))], values=values, options=options)


async def _added(job: Job, added: AddedUplink) -> Content:
    notes = [] if added["state"] == "applied" else [Note(f"It is not started: {added['state']}.", bad=True)]
    return await _saved(job, *notes)


async def _changed(job: Job, _: object) -> Content:
    row = await job.run(uplinks.show, name=job.name) if job.touched(OUT, IN) else {}
    return await _saved(job, *_renamed(row.get("rules", [])))


async def _saved(job: Job, *notes: Note) -> Content:
    test = link("Test the connection", "/uplinks/test", name=job.name)
    return Content([*notes, *await coverage.unmatched(job, OUT)], links=[test])


async def _tested(job: Job, trials: list[AddressTest]) -> Content:
    notes = [
        Note(f"{trial['address']}: all {len(trial['steps'])} steps passed. The link is {trial['link']}.")
        if trial["works"]
        else Note(f"{trial['address']}: {trial['failed']} failed: {trial['error']}", bad=True)
        for trial in trials
    ]
    next_steps = dict.fromkeys(trial["next_step"] for trial in trials if "next_step" in trial)
    notes += [Note(f"Next: {step}.") for step in next_steps]
    tables = [
        Table(trial["address"], ("Step", "Result"), [(step["step"], step["result"]) for step in trial["steps"]])
        for trial in trials
        if trial["steps"]
    ]
    return Content(notes, tables, links=[link("Change the destination", "/uplinks/edit", name=job.name)])


async def _loses(job: Job) -> Content:
    row = next((row for row in await job.peek(uplinks.list_) or [] if row["name"] == job.name), None)
    if row is None:
        await job.run(uplinks.show, name=job.name)
        return Content([Note("The broker does not report on it, so the size of its queue is unknown.")])
    history = row["sparkplug"]["backlog"] if row.get("sparkplug") else 0
    if waiting := row.get("orphaned_messages") or row["queue_messages"] + row["inflight"] + history:
        note = Note(f"{count(waiting)} queued messages have not been sent. They would be lost.", bad=True)
    else:
        note = Note("Its queue is empty. Nothing is forwarded or queued for it afterwards.")
    return Content([note], values={removal.QUEUED.name: waiting})


async def _removed(_: Job, removed: RemovedUplink) -> Content:
    return Content(
        [Note(f"{count(removed['discarded'])} queued messages were deleted.")] if removed["discarded"] else []
    )


def _action(action: str, title: str, lead: str, done: str) -> Form:
    return Form(
        path=f"/uplinks/{action}",
        title=f"{title} the destination {{name}}",
        lead=lead,
        operation=getattr(uplinks, action),
        button=title,
        done=done,
    )


ACTIONS: Final = {
    "add": Form(
        path="/uplinks/add",
        title="Add a broker",
        lead="The gateway connects to another broker and forwards to it. Messages are queued while the link is down.",
        operation=uplinks.add,
        load=_files,
        fields=(Field("name", "Name", hint="Such as central.", required=True), *_FIELDS),
        arguments=_new,
        preview=lambda job: payloads.preview(job, OUT),
        button="Add the broker",
        done="Destination {name} is added.",
        result=_added,
    ),
    "edit": Form.changing("destination")(
        path="/uplinks/edit",
        lead="Its queue stays.",
        operation=uplinks.set_,
        load=_uplink,
        fields=(*_FIELDS, *folded(QUEUE_SECTION, DISCARD)),
        arguments=_changes,
        preview=lambda job: payloads.preview(job, OUT),
        result=_changed,
    ),
    "remove": Form.removing("destination")(
        path="/uplinks/remove",
        operation=uplinks.remove,
        load=_loses,
        fields=(
            Field("discard", "Delete its queued messages", SWITCH, "Without this, it is only removed if it has none."),
            removal.QUEUED,
        ),
        check=removal.require_as_counted,
        result=_removed,
    ),
    "test": dataclasses.replace(
        _action("test", "Test", "The gateway connects to each address, and reports every step.", ""), result=_tested
    ),
    "pause": _action("pause", "Pause", "It disconnects, and its messages are queued.", "Destination {name} is paused."),
    "resume": _action("resume", "Resume", "It connects again, and sends its queue.", "Destination {name} is resumed."),
}
FORMS: Final = tuple(ACTIONS.values())
