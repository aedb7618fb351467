"""The console on a screen or serial port: how to reach the gateway, and actions that need no network."""

import json
from collections.abc import Callable, Collection, Sequence
from typing import Final, NamedTuple

from gateway.appliance.provisioning import setup_code
from gateway.appliance.provisioning.card import PASSWORD_CHARS_MIN
from gateway.appliance.provisioning.network import CardError
from gateway.common.auth.passwords import AuthError
from gateway.common.auth.policy import ADMIN
from gateway.common.base.acl import OPERATOR
from gateway.common.system import addresses as interfaces

WORD: Final = "RESET"
INSTALL_KEY: Final = "i"
_LINK_LOCAL: Final = "169.254."


class View(NamedTuple):
    """The data that the console shows."""

    name: str
    version: str
    board: str
    addresses: Sequence[str]
    code: str
    notes: Sequence[str]
    fingerprint: str = ""
    web_port: int | None = 8443
    closed: Collection[str] = ()  # interfaces on which the firewall blocks management
    has_menu: bool = True
    can_install: bool = False


def addresses() -> list[str]:
    """The IPv4 addresses of this machine's interfaces, as "192.168.1.5 (eth0)"."""
    return [f"{ip} ({interface})" for ip, interface in interfaces.addresses() if ":" not in ip]


def screen(view: View) -> str:
    """The text above the prompt."""
    lines = ["", f"Forebay {view.version}, {view.board}", "", f"  name       {view.name}"]
    lines += [f"  address    {address}" for address in view.addresses] or ["  address    none: no cable, or no DHCP"]
    reachable = [address for address in view.addresses if address.partition("(")[2][:-1] not in view.closed]
    reachable.sort(key=lambda address: address.startswith(_LINK_LOCAL))
    if reachable and view.web_port is not None:
        lines.append(f"  web UI     https://{reachable[0].partition(' ')[0]}:{view.web_port}")
    if reachable and reachable[0].startswith(_LINK_LOCAL):
        lines.append(f"  no DHCP    from a laptop on a direct cable, use the name {view.name.partition('.')[0]}.local")
    if view.fingerprint:
        lines += ["", "  CA fingerprint (SHA-256), which forebay login asks you to compare:", f"  {view.fingerprint}"]
    if view.code:
        lines += ["", f"  setup code {view.code}", "  Use it with forebay login, or as the password of the user setup."]
        lines += ["  It is valid until there is an admin."]
    lines += [f"  note       {note}" for note in view.notes]
    if view.can_install:
        lines += ["", f"  This gateway runs from a USB disk.   {INSTALL_KEY}: install it on an internal disk"]
    menu = "   a: add an admin   u: add an operator   r: reboot   f: factory reset" if view.has_menu else ""
    lines += ["", f"  Enter: refresh{menu}", ""]
    return "\n".join(lines)


class Actions(NamedTuple):
    """The actions behind the console's keys."""

    show: Callable[[], str]
    add_user: Callable[[str, str, str], None]  # name, password, role
    restart: Callable[[], None]
    reset: Callable[[], None]
    log_in: Callable[[], str]  # asks for a login if one is required, and returns the author; raises RefusedError
    record: Callable[[str, str, str], None]  # for the audit log: author, operation, details


def answer(key: str, ask: Callable[[str, bool], str], actions: Actions) -> str:
    """Handle a key and return the response. ``ask`` prompts for input, which may be secret."""
    match key.strip().lower():
        case ("a" | "u") as kind:
            author, role = actions.log_in(), ADMIN if kind == "a" else OPERATOR
            name, password = ask("user", False), ask("password", True)
            if len(password) < PASSWORD_CHARS_MIN:
                return f"expected at least {PASSWORD_CHARS_MIN} characters"
            if ask("password again", True) != password:
                return "the two passwords differ: nothing was changed"
            if name == setup_code.USER:
                return f"{name}: reserved for the setup code, expected another name"
            try:
                actions.add_user(name, password, role)
            except (AuthError, CardError) as error:
                return str(error)
            actions.record(author, "users.add", f'name={json.dumps(name)} role="{role}"')
            return f"{name}: added" + (" as admin. The setup code is no longer valid." if kind == "a" else ".")
        case "r":
            author = actions.log_in()
            if ask("reboot? y/N", False).strip().lower() != "y":
                return "reboot cancelled"
            actions.record(author, "system.reboot", "")
            actions.restart()
            return "rebooting"
        case "f":
            author = actions.log_in()
            warning = "all messages, sessions, users and settings will be deleted"
            if ask(f"{warning}: type {WORD}", False).strip() != WORD:
                return "nothing was deleted"
            actions.record(author, "system.reset", "")
            actions.reset()
            return "rebooting to erase all data"
        case _:
            return actions.show()
