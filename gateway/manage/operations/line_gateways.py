"""Line gateways: other Forebay gateways whose uplinks lead to this one."""

import contextlib
import shlex
from typing import Annotated, Final, TypedDict

from gateway.common.auth.passwords import Passwords, check_user, generate
from gateway.common.auth.policy import Access
from gateway.common.auth.tokens import ADMIN
from gateway.common.base.acl import READ, WRITE, Rule
from gateway.common.base.topics import check_filter
from gateway.common.base.uplink_config import HEARTBEAT_PREFIX
from gateway.common.errors import UsageError
from gateway.common.messages import invalid, message
from gateway.common.settings.gateway_name import own_names
from gateway.manage.access.endpoint import Endpoint, endpoint
from gateway.manage.access.first_password import warning_of_lockout
from gateway.manage.editing.row_editor import Edit
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Range, operation

CA_FILE: Final = "central-ca.crt"  # on the line gateway


class Admitted(TypedDict):
    name: str
    # These are empty for a user who existed:
    password: str
    command: str  # for the line gateway
    ca: str  # the content of the CA file that the command names, if any


class Dismissed(TypedDict):
    name: str


@operation("POST", "/uplinks/admit", ADMIN, edits=True)
def admit(
    gateway: Gateway,
    name: str,
    topics: list[str] | None = None,
    host: str = "",
    port: Annotated[int, Range(1, 65_535)] | None = None,
    tls: bool | None = None,
) -> Admitted:
    """Create a user for another gateway's uplink, expect it, and trust its times. Return its command, once.

    `name` is the line's name on this gateway. The user may publish only `topics`.
    Without them, a user who exists is admitted, and keeps its password and rules.
    `host` and `port` are this gateway's address as the other sees it. TLS is used if there is such a listener.
    """
    settings = gateway.settings
    passwords, access = Passwords(settings.passwords), Access(settings.access_file)
    exists = name in passwords.names() or name in access.roles or name in access.admins
    if not exists and name != name.strip():
        raise UsageError(f"{name!r}: expected a name without a space at its start or end")
    if name in own_names(settings):
        raise UsageError(f"{name}: this gateway's own rows have this name; expected another name for the line")
    _check_topics(name, topics or [], exists)
    trusted = list(dict.fromkeys([*settings.timestamp_trusted_users, name]))
    edit = Edit(gateway, {"timestamp.trusted_users": trusted})
    if not topics:
        edit.save()
        return {"name": name, "password": "", "command": "", "ca": ""}

    end, secret = endpoint(gateway, host, tls, port), generate()
    check_user(name, secret)

    def create_user() -> None:
        with access.change():  # first: a user without rules could do more
            access.rules = [rule for rule in access.rules if rule.username != name] + _rules(name, topics)
        with warning_of_lockout(gateway, [name]):
            passwords.add(name, secret)
        undo.callback(passwords.remove, name)

    gateway.draft.lasting.append(f"The login {name} and its access rules stay.")
    with contextlib.ExitStack() as undo:
        edit.save(prepare=create_user)
        undo.pop_all()
    gateway.reload_users()
    password = secret.decode()
    return {"name": name, "password": password, "command": _command(name, password, topics, end), "ca": end.ca_pem}


@operation("POST", "/uplinks/dismiss", ADMIN, edits=True)
def dismiss(gateway: Gateway, name: str) -> Dismissed:
    """Stop expecting a line gateway, and stop trusting its times. Its user stays."""
    admitted = gateway.settings.timestamp_trusted_users
    if name not in admitted:
        raise UsageError(f"{name}: no line gateway with this name is admitted; forebay status lists the lines")
    Edit(gateway, {"timestamp.trusted_users": [other for other in admitted if other != name]}).save()
    return {"name": name}


def _check_topics(name: str, topics: list[str], user_exists: bool) -> None:
    if user_exists and topics:
        text = "{name}: a user with this name exists already; give no topic to trust its times as it is"
        raise UsageError(message("name_taken", text, about="name", name=name))
    if not user_exists and not topics:
        text = "{name} is a new user: expected the topics that it sends"
        raise UsageError(message("topics_needed", text, about="topics", advice=", as in --topic 'plant/#'", name=name))
    for topic in topics:
        if not check_filter(topic, 0) or topic.startswith("$"):
            raise UsageError(invalid("topic", topic, "a topic filter such as plant/#"))


def _inward(topics: list[str]) -> list[str]:
    """Return the filters of the host states and commands that the Sparkplug nodes among these topics need."""
    found = []
    for topic in topics:
        if topic == "#" or topic.startswith("spBv1.0/"):
            group = "+" if topic == "#" else topic.split("/")[1].replace("#", "+")
            found += ["spBv1.0/STATE/#", f"spBv1.0/{group}/NCMD/#", f"spBv1.0/{group}/DCMD/#"]
    return list(dict.fromkeys(found))


def _rules(name: str, topics: list[str]) -> list[Rule]:
    return [
        *(Rule(True, WRITE, topic, name) for topic in topics),
        *(Rule(True, READ, topic, name) for topic in _inward(topics)),
        Rule(True, READ | WRITE, HEARTBEAT_PREFIX + "#", name),
    ]


def _command(name: str, password: str, topics: list[str], end: Endpoint) -> str:
    """The password is in the environment, since other users of that machine can read a command's arguments."""
    host = f"[{end.host.strip('[]')}]" if ":" in end.host else end.host
    address = f"{'mqtts' if end.tls else 'mqtt'}://{host}:{end.port}"
    words = ["forebay", "uplink", "add", "central", address, "--user", name]
    if end.ca_pem:
        words += ["--tls-ca", CA_FILE]
    for option, filters in (("--out", topics), ("--in", _inward(topics))):
        for filter in filters:
            words += [option, filter]
    return f"FOREBAY_PASSWORD={shlex.quote(password)} {shlex.join(words)}"


def shell_lines(admitted: Admitted) -> str:
    """Return what to paste into a shell on the line gateway."""
    ca = f"cat > {CA_FILE} <<'END'\n{admitted['ca'].strip()}\nEND\n" if admitted["ca"] else ""
    return ca + admitted["command"]
