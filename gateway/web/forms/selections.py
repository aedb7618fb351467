"""The forms for the machines that are selected on Sources: their group, their longest silence and their pause."""

from typing import Final

from gateway.common.base.wording import first_few
from gateway.common.settings.groups.source import FIELDS
from gateway.common.status.sources import SourceOverview
from gateway.common.util.times import utc_ms
from gateway.manage.operations import groups, pauses, sources
from gateway.web.callers import HttpError
from gateway.web.forms.fields import HIDDEN, SUGGESTED, TEXT, Field
from gateway.web.forms.form import SELECTION, Content, Form, Job, Note
from gateway.web.forms.pauses import PAUSE_LEAD, STOP_POLLING, UNTIL
from gateway.web.render import Values
from gateway.web.views.machine_table import selected, selection_text
from gateway.web.views.machines import groups_of, machine_of

NAMED_MAX: Final = 30
_SELECTION: Final = Field(SELECTION, "Machines", HIDDEN)


async def _selected(job: Job) -> Content:
    """The form keeps the machines' names, so that it changes exactly those that it has shown."""
    overview: SourceOverview = await job.run(sources.overview)
    plant = groups_of(machine_of(source, utc_ms()) for source in overview["sources"])
    try:
        machines = selected((one for group in plant for one in group.machines), job.query.get(SELECTION, ""))
    except ValueError:
        machines = []
    if not machines:
        raise HttpError(422, "No machine is selected. Tick some on Sources.")
    titles = first_few([machine.title for machine in machines], NAMED_MAX)
    note = Note(titles if len(machines) == 1 else f"{len(machines)} machines: {titles}")
    present = {machine.source["group"] for machine in machines}
    job.selected = [machine.name for machine in machines]
    values = {SELECTION: selection_text(job.selected), "group": present.pop() if len(present) == 1 else ""}
    values["silence"] = str(FIELDS["silence"].default)
    return Content([note], values=values, options={"group": tuple((one.name, one.name) for one in plant if one.name)})


def _pause(job: Job) -> Values:
    return {"names": job.selected, "until": f"{job.given['until']:011d}", "stop_polling": job.given["stop_polling"]}


FORMS: Final = (
    Form(
        path="/sources/group",
        title="Move to a group",
        lead="A group is a part of the plant, such as a line or a hall. One fault of a whole group is told once. "
        "You get an alarm if all its machines lose their connections. The stored values do not change.",
        operation=groups.set_,
        load=_selected,
        fields=(
            _SELECTION,
            Field("group", "Group", SUGGESTED, "An existing group or a new one. Empty means no group."),
        ),
        arguments=lambda job: {"names": job.selected, "group": job.given["group"] or ""},
        button="Move",
        done="The group is changed.",
    ),
    Form(
        path="/sources/expect",
        title="Alarm when silent",
        lead="Each of these machines raises an alarm when it sends nothing for too long.",
        operation=groups.expect,
        load=_selected,
        fields=(
            _SELECTION,
            Field(
                "silence",
                "Longest silence",
                TEXT,
                "Such as 5m or 1h: more than their longest normal pause. Or never.",
                required=True,
            ),
        ),
        arguments=lambda job: {"names": job.selected, "silence": job.given["silence"]},
        button="Save",
        done="The longest silence is saved.",
    ),
    Form(
        path="/sources/pause-selected",
        title="Pause until a date",
        lead=PAUSE_LEAD,
        operation=pauses.pause,
        load=_selected,
        fields=(_SELECTION, UNTIL, STOP_POLLING),
        arguments=_pause,
        button="Pause",
        done="The pause has begun.",
    ),
    Form(
        path="/sources/resume-selected",
        title="End the pause?",
        lead="A machine that is still off then raises its alarm.",
        operation=pauses.resume,
        load=_selected,
        fields=(_SELECTION,),
        arguments=lambda job: {"names": job.selected},
        button="End the pause",
        done="The pause has ended.",
    ),
)
