"""The form for who is told of alarms, with its test."""

import re
from typing import Final

from gateway.common.status.alarms import AlarmsStatus
from gateway.manage.editing.settings_edit import Saved
from gateway.manage.operations import broker, config
from gateway.manage.toml_text import from_toml
from gateway.manage.wording.notification_text import channels_of, is_working, state_line
from gateway.web.forms.fields import CHOICE, SECRET, SWITCH, Field, FieldError, FieldKind, folded
from gateway.web.forms.form import Content, Form, Job, Link, Note, uploads
from gateway.web.render import Values

PATH: Final = "/notifications"
_PASSWORD: Final = "alarms.smtp_password"
_CA: Final = "alarms.smtp_ca"
_FORGET: Final = Field("forget_password", "Remove the stored password", SWITCH)
_NAMED_ADDRESS: Final = re.compile(r'(?<![^\s,;])("[^"]*"\s*|[^,;<>@"]*)<(?P<address>[^<>]*)>')


def _addresses(text: str) -> list[str]:
    """Take a list as a mail program copies it, such as ``Shift lead <lead@plant.example>; it@plant.example``."""
    bare = _NAMED_ADDRESS.sub(r" \g<address> ", text).replace("mailto:", "")
    addresses = [word.strip('"') for word in re.findall(r"[^\s,;]+", bare)]
    for address in addresses or [text]:
        if "@" not in address:
            raise ValueError(f'an address such as lead@plant.example, but found "{address}"')
    return addresses


_TLS: Final = (
    ("auto", "By the port"),
    ("starttls", "STARTTLS"),
    ("implicit", "TLS from the start"),
    ("off", "None, for a relay without a login"),
)
_FIELDS: Final = (
    Field("alarms.email_to", "Send e-mail to", FieldKind("text", _addresses, ", ".join), "One or more addresses."),
    Field("alarms.smtp_server", "Mail server", hint="Such as mail.plant.example:587."),
    Field("alarms.smtp_user", "User on the mail server"),
    Field(_PASSWORD, "Its password", SECRET, "Leave it empty to keep the stored one."),
    _FORGET,
    Field("alarms.teams_url", "Teams", hint="The address of a workflow that posts webhook alerts to a channel."),
    Field("alarms.slack_url", "Slack", hint="An incoming webhook, also of Mattermost or Google Chat."),
    Field("alarms.heartbeat_url", "Heartbeat", hint="Called each minute, so that a monitor notices a dead gateway."),
    *folded(
        "More settings",
        Field("alarms.email_from", "Sender's address"),
        Field("alarms.smtp_tls", "Encryption of e-mail", CHOICE, options=_TLS),
        Field(_CA, "CA of the mail server", CHOICE, "An admin uploads the file on the System page."),
        Field("alarms.webhook", "Webhook for a program", hint="It gets each alarm as JSON."),
    ),
)


def _states(alarms: AlarmsStatus) -> list[Note]:
    notes = [Note(state_line(name, state), bad=not is_working(state)) for name, state in channels_of(alarms).items()]
    return notes or [Note("Nobody is told of alarms yet.")]


async def _load(job: Job) -> Content:
    shown = await job.run(config.running)
    names = [field.name for field in _FIELDS if field is not _FORGET]
    values = {name: from_toml(shown[name]) for name in names}
    without = [] if values.pop(_PASSWORD) else [_FORGET.name]
    states = _states(await job.run(broker.alarms))
    return Content(states, values=values, options=await uploads(job, [_CA]), without=without)


def _changes(job: Job) -> Values:
    changes = dict(job.changed)
    if changes.pop(_FORGET.name, False):
        if changes.get(_PASSWORD):
            raise FieldError(_PASSWORD, "leave this empty to remove the stored password")
        changes[_PASSWORD] = None
    return {"set": changes}


async def _test(job: Job) -> Content:
    if job.changed:
        return Content([Note("Save the changes first; that also sends a test.", bad=True)])
    return Content(_states(await job.run(broker.test_alarm)))


async def _saved(job: Job, saved: Saved) -> Content:
    if saved["fault"]:
        return Content([Note(f"The broker could not apply it: {saved['fault']}", bad=True)])
    states = _states(await job.run(broker.test_alarm))
    returns_to_form = job.confirmed is not None and job.change is not None  # which shows the states itself
    return Content([] if returns_to_form else states)


FORMS: Final = (
    Form(
        path=PATH,
        title="Notifications",
        lead="Who is told when something needs attention. Fill in what your plant uses.",
        listed_on=PATH,
        operation=config.change,
        edits=True,
        load=_load,
        fields=_FIELDS,
        arguments=_changes,
        preview=_test,
        steps=(Link("Send a test", "test=", is_step=True),),
        button="Save and test",
        done="The notifications are changed.",
        result=_saved,
    ),
)
