"""The forms that pause one machine or all, and that end a pause. Without a name in the link, they are for all."""

from typing import Final

from gateway.common.status.sources import SourceOverview
from gateway.manage.machines.source_directory import find_source
from gateway.manage.operations import pauses, sources
from gateway.web.callers import HttpError
from gateway.web.forms.fields import CHOICE, SWITCH, TIME, Field
from gateway.web.forms.form import Content, Form, Job, Note
from gateway.web.render import Values
from gateway.web.views.sources import title_of
from gateway.web.views.times import minute_of

PAUSE_LEAD: Final = (
    "For a shutdown, a holiday or an overhaul. A paused machine may be off without an alarm, and the report shows "
    "that time as planned. Values that still come are stored."
)
UNTIL: Final = Field(
    "until", "Until", TIME, "When it should be running again. The pause ends by itself.", required=True
)
STOP_POLLING: Final = Field(
    "stop_polling", "Also stop reading PLCs", SWITCH, "Nothing is then stored, even while a PLC runs."
)


async def _machines(job: Job) -> Content:
    overview: SourceOverview = await job.run(sources.overview)
    named = sorted((source["name"], title_of(source)) for source in overview["sources"] if source["name"])
    options = {"name": (("", "All machines"), *named)}
    chosen = find_source(overview["sources"], job.name) if job.name else None
    if job.name and chosen is None:  # the list would otherwise begin with all machines
        raise HttpError(404, f'There is no source named "{job.name}".')
    values: Values = {"name": chosen["name"]} if chosen else {}
    present = overview.get("pause") if chosen is None else chosen["pause"]
    if not present or present["is_for_all"] != (chosen is None):
        return Content(options=options, values=values)
    note = Note(f"There is a pause until {minute_of(present['until'])}. Saving replaces it.")
    values |= {"until": f"{present['until']:011d}", "stop_polling": present["stops_polling"]}
    return Content([note], options=options, values=values)


def _pause(job: Job) -> Values:
    name = job.given["name"] or ""
    until = f"{job.given['until']:011d}"
    return {"until": until, "name": name, "all": not name, "stop_polling": job.given["stop_polling"]}


async def _paused(_: Job, paused: pauses.Paused) -> Content:
    who = f"{paused['name']} is" if paused["name"] else "All machines are"
    return Content(
        [Note(f"{who} paused until {minute_of(paused['until'] or 0)}. The alarms then return by themselves.")]
    )


async def _resumed_ones(job: Job) -> Content:
    return Content([Note(f"This ends the pause of {job.name or 'all machines'} now.")])


FORMS: Final = (
    Form(
        path="/sources/pause",
        title="Pause until a date",
        lead=PAUSE_LEAD,
        operation=pauses.pause,
        load=_machines,
        fields=(
            Field("name", "Machine", CHOICE),
            UNTIL,
            STOP_POLLING,
        ),
        arguments=_pause,
        button="Pause",
        done="The pause has begun.",
        result=_paused,
    ),
    Form(
        path="/sources/resume",
        title="End the pause?",
        lead="A machine that is still off then raises its alarm.",
        operation=pauses.resume,
        load=_resumed_ones,
        arguments=lambda job: {"name": job.name, "all": not job.name},
        button="End the pause",
        done="The pause has ended.",
    ),
)
