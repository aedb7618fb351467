"""The forms for devices and other users."""

import dataclasses
from typing import Final

from gateway.common.auth.policy import ADMIN, VIEWER
from gateway.common.base.acl import APPLICATION, DEVICE, OPERATOR, SPARKPLUG_HOST
from gateway.manage.operations import collectors, line_gateways, users
from gateway.manage.operations.users import AddedUser
from gateway.manage.wording.login_text import cut_off_text
from gateway.web.forms import removal
from gateway.web.forms.fields import CHOICE, LINES, SECRET, SWITCH, Field, FieldError, filled
from gateway.web.forms.form import Content, Form, Job, Note, Printed, Table, link, row_named
from gateway.web.render import Values

_ROLES: Final = (
    (DEVICE, "Device: publishes"),
    (APPLICATION, "Application: reads all topics"),
    (SPARKPLUG_HOST, "Sparkplug host: reads Sparkplug, and sends commands"),
    (VIEWER, "Viewer: looks at this site, and can change nothing"),
    (OPERATOR, "Operator: uses this site, and publishes and reads all topics"),
    (ADMIN, "Admin: also manages users, keys, backups and updates"),
)
_LENGTH: Final = "At least 8 characters for an admin or operator."


async def _login(job: Job, user: AddedUser) -> Content:
    """Print what a client needs to connect, with the password if the gateway has generated it."""
    end = await job.peek(users.address) or {}
    lines = [f"address    {end['host']}", f"port       {end['port']}"] if end else []
    lines += [
        f"TLS        {'on' if end.get('tls') else 'off'}",
        f"user       {job.name}",
        f"password   {user.get('password', '(as you typed it)')}",
        "client id  any that no other client has",
        "QoS        1; Sparkplug needs no change",
        "session    clean session (or clean start) off; Sparkplug needs no change",
    ]
    notes = [Note("The password is shown only once.")] if "password" in user else []
    links = [link("Download ca.crt", "/ca.crt")] if end.get("own_ca") else []
    printed = Printed("Enter this on the device", "device.txt", "\n".join(lines) + "\n")
    return Content(notes, printed=printed, links=[*links, link("See live values", "/values")])


async def _line_command(job: Job, admitted: line_gateways.Admitted) -> Content:
    if not admitted["command"]:
        return Content()
    printed = Printed("Run this on the line gateway", "uplink.sh", line_gateways.shell_lines(admitted) + "\n")
    return Content([Note("The password is shown only once.")], printed=printed)


async def _new_password(job: Job, user: AddedUser) -> Content:
    if "password" not in user:
        return Content()
    return Content(
        [Note("The password is shown only once.")], printed=Printed("Password", "password.txt", user["password"])
    )


async def _user(job: Job) -> Content:
    row = row_named(await job.run(users.list_), job.name, "user", "user")
    return Content(values={"role": row["role"] or "none"})


def _changes(job: Job) -> Values:
    if job.given["password"] and job.given["generate"]:
        raise FieldError("password", "leave this empty to have one generated")
    return {"name": job.name} | filled(job.changed)


async def _loses(job: Job) -> Content:
    await _user(job)
    notes = [Note(f"{job.name} can then no longer log in.")]
    if machines := await job.run(users.machines, name=job.name):
        notes.append(Note(cut_off_text(job.name, machines), bad=True))
    if any(row["name"] == job.name for row in await job.run(collectors.list_)):
        instead = link("Remove the destination instead", "/collectors/remove", name=job.name)
        notes.append(Note("This is a destination's account. Nothing is queued for it afterwards.", True, instead))
    return await removal.asked(job, *notes)


def _rights(row: users.UserRow) -> str:
    return "unrestricted" if row["unrestricted"] else row["role"] or "no role"


async def _accounts(job: Job) -> Content:
    rows = [
        (
            name,
            _rights(row) + ("" if row["password"] else ", by certificate"),
            (link("Edit", "/users/edit", name, name=name), link("Remove", "/users/remove", name, name=name)),
        )
        for row in await job.run(users.list_)
        for name in [row["user"]]
    ]
    return Content(tables=[Table("Accounts", ("Name", "Role", "Actions"), rows)])


ADD_DEVICE: Final = Form(
    path="/devices/add",
    title="Add a device",
    lead="A PLC, sensor or edge node that publishes with MQTT. Give each one its own account.",
    operation=users.add,
    fields=(
        Field("name", "Name", hint="Also its user name, such as press-1.", required=True),
        Field("password", "Password", SECRET, "Leave it empty to have a strong one generated."),
    ),
    arguments=lambda job: filled(job.given) | {"role": DEVICE, "generate": not job.given["password"], "new": True},
    button="Add the device",
    done="Device {name} is added.",
    result=_login,
)
ADMIT_GATEWAY: Final = Form(
    path="/uplinks/admit",
    title="Admit a line gateway",
    lead="Another Forebay gateway that forwards to this one. Its values keep their times.",
    listed_on="/sources",
    operation=line_gateways.admit,
    fields=(
        Field("name", "Name", hint="Also its user name, such as line-4.", required=True),
        Field("topics", "Topics", LINES, "One filter a line, such as plant/#. Empty if its account exists already."),
    ),
    button="Admit the gateway",
    done="The line gateway {name} is admitted.",
    result=_line_command,
)
EDIT_USER: Final = Form.changing("account")(
    path="/users/edit",
    listed_on="/users",
    operation=users.set_,
    load=_user,
    fields=(
        Field("password", "New password", SECRET, f"Leave it empty to keep the present one. {_LENGTH}"),
        Field("generate", "Generate a new password", SWITCH),
        Field(
            "role",
            "Role",
            CHOICE,
            options=(*_ROLES, ("none", "None: its ACL rules apply, and without any it is unrestricted")),
        ),
    ),
    arguments=_changes,
    done="The account {name} is changed.",
    result=_new_password,
)
REMOVE_USER: Final = Form.removing("account")(
    path="/users/remove",
    listed_on="/users",
    operation=users.remove,
    load=_loses,
    fields=(removal.END, removal.QUEUED),
    check=removal.require_as_counted,
    arguments=removal.arguments,
    done="The account {name} is removed.",
    result=removal.finished,
)
USERS: Final = Form(
    path="/users",
    title="Users",
    lead="Add an account here. To give an account a new password or role, choose Edit.",
    operation=users.add,
    load=_accounts,
    fields=(
        Field("name", "Name", required=True),
        Field("password", "Password", SECRET, _LENGTH, required=True),
        Field("role", "Role", CHOICE, options=_ROLES),
    ),
    arguments=lambda job: filled(job.given) | {"new": True},
    button="Add the user",
    done="User {name} is added.",
    result=lambda job, _: _accounts(job),
)
FORMS: Final = (
    ADD_DEVICE,
    ADMIT_GATEWAY,
    dataclasses.replace(EDIT_USER, path="/devices/edit", listed_on="/sources"),
    dataclasses.replace(REMOVE_USER, path="/devices/remove", listed_on="/sources"),
    EDIT_USER,
    REMOVE_USER,
)
