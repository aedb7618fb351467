"""The console's login, and what the console and the card leave in the audit log."""

import contextlib

import pytest

from gateway.appliance.provisioning.applying import apply
from gateway.appliance.provisioning.console import Actions, answer
from gateway.appliance.provisioning.console_login import ConsoleLogin
from gateway.appliance.provisioning.effects import Places
from gateway.broker_access.login_lockout import FAILURES_MAX, FAILURES_S
from gateway.common.auth.policy import Access, Ban
from gateway.common.errors import RefusedError
from gateway.common.installation import audit_log

ADMIN = '[[user]]\nname = "boss"\nrole = "admin"\npassword = "{}"\n'
OPERATOR = '[[user]]\nname = "ann"\nrole = "operator"\npassword = "secret of ann"\n'
LOCKED = "[settings]\nconsole.login = true\n"


def boot(places: Places, card: str) -> list[str]:
    (places.fat / "forebay.toml").write_text(card)
    return apply(places, contextlib.nullcontext, 1_796_000_000_000, "stamp").errors


def recorded(places: Places) -> list[tuple[str, str, str]]:
    entries = [entry for entry in audit_log.entries(places.data, 100) if entry["address"] == "the console"]
    return sorted((entry["author"], entry["operation"], entry["result"]) for entry in entries)


class Console:
    def __init__(self, places: Places) -> None:
        self.now = 0.0
        self.done: list[str] = []
        self.login = ConsoleLogin(places, lambda: self.now)

    def type(self, key: str, *lines: str) -> str:
        left = list(lines)

        def ask(question: str, secret: bool) -> str:
            return left.pop(0)

        actions = Actions(
            show=lambda: "shown",
            add_user=lambda name, password, role: self.done.append(name),
            restart=lambda: self.done.append("restart"),
            reset=lambda: self.done.append("reset"),
            log_in=lambda: self.login.author(ask),
            record=self.login.record,
        )
        return answer(key, ask, actions)


def test_open_console_records_its_actions(places: Places) -> None:
    assert boot(places, "") == []
    assert Console(places).type("r", "y") == "rebooting"
    assert recorded(places) == [("somebody without a login", "system.reboot", "ok")]


def test_each_action_of_a_locked_console_needs_an_admin(places: Places) -> None:
    assert boot(places, ADMIN.format("secret of boss") + OPERATOR) == []
    console = Console(places)
    assert console.type("r", "boss", "secret of boss", "y") == "rebooting"
    for key, user, password in (("a", "boss", "x"), ("u", "ann", "secret of ann"), ("f", "secret of boss", "")):
        with pytest.raises(RefusedError, match="wrong user or password"):
            console.type(key, user, password)
    assert console.done == ["restart"]
    assert recorded(places) == [
        ("an unknown user", "login", "failed"),
        ("the user ann", "login", "failed"),
        ("the user boss", "login", "failed"),
        ("the user boss", "login", "ok"),
        ("the user boss", "system.reboot", "ok"),
    ]
    assert "secret" not in "".join(path.read_text() for path in places.data.glob("audit*"))


def test_a_banned_admin_cannot_use_the_console(places: Places) -> None:
    assert boot(places, ADMIN.format("secret of boss")) == []
    access = Access(places.access)
    with access.change():
        access.bans.append(Ban("username", "boss"))
    with pytest.raises(RefusedError, match="wrong user or password"):
        Console(places).type("r", "boss", "secret of boss", "y")


def test_the_owner_can_leave_the_console_open(places: Places) -> None:
    assert boot(places, ADMIN.format("secret of boss") + "[settings]\nconsole.login = false\n") == []
    assert Console(places).type("r", "y") == "rebooting"


def test_failures_lock_the_console_for_a_while(places: Places) -> None:
    boot(places, ADMIN.format("secret of boss") + LOCKED)
    console = Console(places)
    for _ in range(FAILURES_MAX):
        with pytest.raises(RefusedError):
            console.type("r", "boss", "wrong")
    with pytest.raises(RefusedError, match="too many failed logins"):
        console.type("r", "boss", "secret of boss", "y")
    assert ("the user boss", "lockout", "locked out") in recorded(places)
    console.now += FAILURES_S
    assert console.type("r", "boss", "secret of boss", "y") == "rebooting"


def test_damaged_settings_do_not_open_the_console(places: Places) -> None:
    boot(places, ADMIN.format("secret of boss") + LOCKED)
    places.settings.write_text(places.settings.read_text() + "[not toml")
    assert ConsoleLogin(places).is_required()


def test_damaged_settings_do_not_lock_an_open_console(places: Places) -> None:
    boot(places, "")
    places.settings.write_text(places.settings.read_text() + "[not toml")
    assert not ConsoleLogin(places).is_required()


def test_card_replaces_a_lost_password_and_is_recorded(places: Places) -> None:
    boot(places, ADMIN.format("the lost secret") + LOCKED)
    unknown_role = '[[user]]\nname = "x"\nrole = "chief"\npassword = "secret of x"\n'
    assert len(boot(places, ADMIN.format("the new secret") + unknown_role + LOCKED)) == 1
    entries = [(entry["author"], entry["details"], entry["result"]) for entry in audit_log.entries(places.data, 10)]
    assert sorted(entries) == [
        ("the card", "settings console.login, user boss", "ok"),
        ("the card", "user boss", "ok"),
        ("the card", "user x", "failed"),
    ]
    assert Console(places).type("r", "boss", "the new secret", "y") == "rebooting"


@pytest.mark.parametrize("card", ['[[user]]\nname = "ann:geheim"\n', "[[user]]\npassword = geheim\n"])
def test_invalid_card_is_recorded_once_and_its_error_shows_no_password(places: Places, card: str) -> None:
    (error,) = boot(places, card)
    assert "geheim" not in error
    boot(places, card)
    entries = [(entry["details"], entry["result"]) for entry in audit_log.entries(places.data, 10)]
    assert entries == [("invalid entries of forebay.toml", "failed")]
