"""The forms that rename and retire a source, and that remove abandoned sessions."""

from typing import Final

from gateway.manage.operations import sessions, source_changes, sources
from gateway.web.forms.fields import NUMBER, SWITCH, Field
from gateway.web.forms.form import Content, Form, Job, Link, Note, Table, link
from gateway.web.render import Values


async def _source(job: Job) -> Content:
    return Content(values={"to": (await job.run(sources.show, name=job.name))["name"]})


async def _renamed(_: Job, renamed: dict[str, str]) -> Content:
    return Content(links=[link("Show the source", "/source", name=renamed["name"])])


async def _loses(job: Job) -> Content:
    parts = source_changes.retired_parts(await job.run(source_changes.retire, name=job.name, dry_run=True))
    return Content([Note(f"This deletes its {'; '.join(parts)}.", bad=True)] if parts else [])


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
        back="/sources",
        operation=source_changes.rename,
        load=_source,
        fields=(Field("to", "New name", hint="Letters, digits and . _ -", required=True),),
        button="Rename the source",
        done="Source {name} is renamed.",
        result=_renamed,
    ),
    Form(
        path="/sources/retire",
        title="Retire the source {name}?",
        lead="For a machine that is gone. Its values stay in the queues, the history and the databases.",
        back="/sources",
        operation=source_changes.retire,
        load=_loses,
        destroys=True,
        button="Retire the source",
        done="Source {name} is retired.",
    ),
    Form(
        path="/sources/ignore",
        title="Leave these topics of {name} uncollected?",
        lead="Their messages then reach no destination, and raise no alarm.",
        back="/sources",
        operation=sources.ignore,
        load=_uncollected,
        button="Ignore the topics",
        done="These topics of {name} need no further destination.",
    ),
    Form(
        path="/sessions/prune",
        title="Remove abandoned sessions",
        lead="The sessions of your destinations stay.",
        back="/sessions",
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
