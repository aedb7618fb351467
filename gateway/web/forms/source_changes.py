"""The forms that rename, replace and retire a source, that set its topics, and that remove abandoned sessions."""

from collections.abc import Sequence
from typing import Final

from gateway.broker.machines.sources import node_of
from gateway.common.base.destinations import refused_queue_of_sender
from gateway.common.base.wording import first_few
from gateway.common.status.sources import TO_BOTH, TO_OWNER, TO_SENDER
from gateway.common.util.units import count
from gateway.manage.operations import inputs, replacement, senders, sessions, source_changes, source_topics, sources
from gateway.manage.wording.login_text import cut_off_text
from gateway.web.forms.fields import CHOICE, LINES, NUMBER, SWITCH, Field, FieldError
from gateway.web.forms.form import Content, Form, Job, Link, Note, Table, link, row_named
from gateway.web.forms.resend_offers import as_note, resend_link
from gateway.web.render import Values

_KINDS: Final = (("topic", "An MQTT device"), ("node", "A Sparkplug node"), ("address", "A PLC"))
_ASSIGNEES: Final = (
    (TO_OWNER, "Their machine: the sender has made a mistake"),
    (TO_SENDER, "The sender: move them, with all their rows"),
    (TO_BOTH, "Both: put each login before the names of its values"),
)
_BY_MQTT: Final = "kind=topic|node"
_TOPICS_NAMED: Final = 5
_ONE_TOPIC: Final = "Such as meters/SN2002/#. One topic is enough: its others move likewise. Empty if it stays."
_ADDED: Final = "A source or a login. It is merged into this machine."
_COUNTERS: Final = (
    "One name on each line. Leave it empty until the new meter has sent a value, unless that is a PLC at a new address."
)
_NOT_FALLEN: Final = "No count has fallen so far, so come back after the swap if the {kind} stays."
_ENTER_COUNTER: Final = {  # by the kind of machine
    "address": "With a new address, enter the name of each count that is to go on",
    "topic": "If the new meter already sends on another topic, enter the name of each count that is to go on",
    "node": "If the new meter already sends as another node, enter the name of each count that is to go on",
}


async def _source(job: Job) -> Content:
    source = await job.run(sources.show, name=job.name)
    return Content(values={"to": source["name"], "label": source["label"]})


async def _renamed(_: Job, renamed: dict[str, str]) -> Content:
    return Content(links=[link("Show the source", "/source", name=renamed["name"])])


async def _refused_topics(job: Job) -> Content:
    refused, visited = await job.run(senders.refused), await job.run(senders.visited, name=job.name)
    if visited and all(row["login"] != job.name for row in refused):
        return _claims(visited)
    sender = row_named(refused, job.name, "login with refused messages", "login")
    queue = link("Show or delete the refused messages", "/dead-letters", id=refused_queue_of_sender(job.name))
    notes = [Note(f"Messages that are kept: {count(sender['messages'])}.")]
    return _claims(sender["claims"] | visited, notes, [queue])


async def _visited_topics(job: Job) -> Content:
    visited = await job.run(senders.visited, name=job.name)
    if not visited:
        return Content([Note(f"{job.name} is no second sender on another machine's topic.")])
    links = [
        link(f"It is the new device of {machine}", "/sources/replace", name=machine, added=job.name)
        for machine in sorted(set(visited.values()))[:_TOPICS_NAMED]
    ]
    return _claims(visited, links=[link("It is a hub", "/sources/allow", name=job.name), *links])


def _claims(claims: dict[str, str], notes: Sequence[Note] = (), links: Sequence[Link] = ()) -> Content:
    table = Table("Topics of other machines", ("Filter", "Belongs to"), list(claims.items()))
    return Content(notes, tables=[table], links=links, values={"topics": list(claims)})


async def _delivered(_: Job, allowed: senders.Allowed) -> Content:
    return Content([Note(f"Messages delivered: {count(allowed['delivered'])}.")])


async def _present_device(job: Job) -> Content:
    """The form asks for whatever tells this kind of machine apart."""
    source = await job.run(sources.show, name=job.name)
    values: Values = {key: job.query.get(key) or None for key in ("former", "new")}
    values |= {"counters": [job.query["counters"]] if job.query.get("counters") else None}
    outlook = await job.run(replacement.outlook, name=job.name)
    if source["input"]:
        kind, present = "address", [row_named(await job.run(inputs.list_), source["input"], "input")["address"]]
    else:
        kind, present = "node" if any(map(node_of, source["topics"])) else "topic", outlook["topics"]
    verb = " is" if len(present) == 1 else "s are"
    notes = [Note(f"Its present {kind}{verb} {first_few(present, _TOPICS_NAMED)}.")] if present else []
    if successor := outlook["successor"]:
        notes.append(Note(f"A similar device has begun to send. If that is the new device, enter {successor}"))
    if outlook["added"]:
        notes.append(Note(f"The login {outlook['added']} sends on its topics. It is entered below as the new device."))
    counters = [f"{counter['name']} ({counter['last']} on {counter['topic']})" for counter in outlook["counters"]]
    listed = first_few(counters, _TOPICS_NAMED)
    if outlook["restarted"]:
        notes.append(
            Note(f"These counts have begun again, and are entered below to go on from where they were: {listed}.")
        )
    elif counters:
        notes.append(Note(f"{_NOT_FALLEN.format(kind=kind)} {_ENTER_COUNTER[kind]}: {listed}."))
    values["counters"] = outlook["restarted"] or values["counters"]
    return Content(notes, values=values | {"kind": kind, "added": job.query.get("added") or outlook["added"] or None})


async def _replaced(_: Job, replaced: replacement.Replaced) -> Content:
    name, counters = replaced["name"], replaced["counters"]
    notes = [as_note(text) for text in replaced["notes"]]
    notes += [Note(replacement.counter_offer(counter)) for counter in counters]
    if counters:
        notes.append(Note("Continue a count once the new meter has sent a value."))
    links = [
        link(f"Continue the count of {counter}", "/sources/replace", name=name, counters=counter)
        for counter in dict.fromkeys(counter["name"] for counter in counters)
    ]
    return Content(
        notes, links=[*map(resend_link, replaced["resends"]), *links, link("Show the source", "/source", name=name)]
    )


def _replacement(job: Job) -> Values:
    kind, former, new = job.given["kind"], job.given["former"], job.given["new"]
    if bool(former) != bool(new):
        raise FieldError("new" if former else "former", "expected both names of the field")
    arguments = {"name": job.name, kind: job.given[kind] or "", "fields": {former: new} if former else None}
    return arguments | {"counters": job.given["counters"] or None, "added": job.given["added"] or ""}


async def _topics(job: Job) -> Content:
    found = await job.run(source_topics.show, name=job.name)
    notes = [Note(f"Its tags now apply to {', '.join(found['topics'])}.")] if found["topics"] else []
    if found["proposed"] != found["topics"]:
        notes.append(Note("The filters below have all that it has sent, and nothing of another machine."))
    return Content(notes, values={"topics": found["proposed"]})


async def _loses(job: Job) -> Content:
    planned = await job.run(source_changes.retire, name=job.name, dry_run=True)
    parts = source_changes.retired_parts(planned)
    notes = [Note(f"This deletes its {'; '.join(parts)}.", bad=True)] if parts else []
    if planned["cut_off"]:
        notes.append(Note(cut_off_text(planned["login"] or "", planned["cut_off"]), bad=True))
    if planned["input"]:
        row = await job.run(inputs.show, name=planned["input"])
        notes.append(Note(f"{row['address']} is then no longer read, and its {row['tags']} tags are deleted.", True))
    return Content(notes)


async def _uncollected(job: Job) -> Content:
    topics = (await job.run(sources.show, name=job.name))["uncollected"]
    return Content(tables=[Table("Lacking a destination", ("Topic",), [(topic,) for topic in topics])])


def _selection(job: Job) -> Values:
    return {
        "offline_s": 3600 * (job.given["hours"] or 0),
        "pattern": job.given["pattern"] or "*",
        "discard": job.given["discard"],
    }


def _sessions(pruned: sessions.Pruned, title: str) -> Content:
    note = Note(f"{title}: {len(pruned['removed'])}. Kept for their queued messages: {len(pruned['kept'])}.")
    rows = [(row["client_id"], str(row["queued"])) for row in pruned["removed"]]
    return Content([note], [Table(title, ("Client id", "Queued"), rows)] if rows else [])


async def _abandoned(job: Job) -> Content:
    return _sessions(await job.run(sessions.prune, dry_run=True, **_selection(job)), "Sessions to remove")


async def _pruned(_: Job, pruned: sessions.Pruned) -> Content:
    return Content(_sessions(pruned, "Sessions removed").notes)


FORMS: Final = (
    Form(
        path="/sources/rename",
        title="Rename the source {name}",
        lead="Its login, its topics and its series in the databases stay.",
        operation=source_changes.rename,
        load=_source,
        fields=(
            Field("label", "Label", hint="What people call it, such as Härteofen 1. Pages and alarms show the label."),
            Field("to", "New name", hint="For commands and links: letters, digits and . _ -", required=True),
        ),
        arguments=lambda job: {"name": job.name, "to": job.given["to"], "label": job.given["label"] or ""},
        button="Rename the source",
        done="Source {name} is renamed.",
        result=_renamed,
    ),
    Form(
        path="/sources/replace",
        title="Replace the device of {name}",
        lead="The new device's values continue the same series, with the same names, units and scales.",
        operation=replacement.replace,
        load=_present_device,
        fields=(
            Field("kind", "The new device is", CHOICE, preset="topic", options=_KINDS),
            Field("topic", "Its topic filter", hint=_ONE_TOPIC, when="kind=topic"),
            Field("node", "Its Sparkplug node", hint="GROUP/NODE. Empty if it stays.", when="kind=node"),
            Field("address", "Its address", hint="Such as modbus://10.0.0.6. Empty if it stays.", when="kind=address"),
            Field("added", "Its name, if you have added it", hint=_ADDED),
            Field("former", "Former name of a renamed field", hint="Such as ai1", when=_BY_MQTT, aka=("fields",)),
            Field("new", "New name of that field", hint="Such as analog1", when=_BY_MQTT),
            Field("counters", "Counters to continue", LINES, _COUNTERS),
        ),
        arguments=_replacement,
        button="Continue the series",
        done="The new device continues the series of {name}.",
        result=_replaced,
    ),
    Form(
        path="/sources/topics",
        title="Change the topics of {name}",
        lead="Its tags, series and reading options apply to these topics. Any other topic is stored as it is sent.",
        operation=source_topics.set_,
        load=_topics,
        fields=(Field("topics", "Topic filters", LINES, "One on each line.", required=True, aka=("topic",)),),
        arguments=lambda job: {"name": job.name, "topics": job.given["topics"]},
        button="Save the topics",
        done="The topics of {name} are saved.",
    ),
    Form.removing("source")(
        path="/sources/retire",
        lead="For a machine that is gone. Its values stay in the queues, the history and the databases.",
        operation=source_changes.retire,
        load=_loses,
    ),
    Form(
        path="/sources/allow",
        title="Let {name} publish for other machines?",
        lead="Allow a hub, or a replacement with a new login. Its values then go into the series of those machines.",
        operation=senders.allow,
        load=_refused_topics,
        fields=(
            Field("topics", "Topics", LINES, "One filter a line. Remove those that it must not use.", required=True),
        ),
        button="Allow and deliver",
        done="{name} is allowed.",
        result=_delivered,
    ),
    Form(
        path="/sources/assign",
        title="Whose topics does {name} publish on?",
        lead="Until you decide, they stay with their machine, and the values of a second login there are uncertain.",
        operation=senders.assign,
        load=_visited_topics,
        fields=(
            Field("topics", "Topics", LINES, "One on each line.", required=True),
            Field("to", "They belong to", CHOICE, preset=TO_OWNER, options=_ASSIGNEES),
        ),
        button="Assign the topics",
        done="The topics are assigned.",
    ),
    Form(
        path="/sources/ignore",
        title="Leave these topics of {name} uncollected?",
        lead="Their messages then reach no destination, and raise no alarm.",
        operation=sources.ignore,
        load=_uncollected,
        button="Ignore the topics",
        done="These topics of {name} need no further destination.",
    ),
    Form(
        path="/sessions/prune",
        title="Remove abandoned sessions",
        lead="The sessions of your destinations stay.",
        listed_on="/sessions",
        operation=sessions.prune,
        fields=(
            Field(
                "hours",
                "Offline for at least",
                NUMBER,
                "Hours, since the gateway's start.",
                "24",
                required=True,
                aka=("offline_s",),
            ),
            Field("pattern", "Client ids", hint="A pattern with * and ?. Empty for all."),
            Field("discard", "Also those with queued messages", SWITCH),
        ),
        arguments=_selection,
        preview=_abandoned,
        steps=(Link("List them", "list", is_step=True),),
        destroys=True,
        button="Remove the sessions",
        done="Done.",
        result=_pruned,
    ),
)
