import pytest

from gateway.appliance.provisioning.console import Actions, View, addresses, answer, screen
from gateway.common.auth.passwords import AuthError


class Done:
    """Records the console's actions."""

    def __init__(self) -> None:
        self.users: list[tuple[str, str]] = []
        self.steps: list[str] = []
        self.recorded: list[tuple[str, ...]] = []

    def add_user(self, name: str, password: str, role: str) -> None:
        if ":" in name:
            raise AuthError("expected a user name")
        self.users.append((f"{name}/{role}", password))

    def actions(self) -> Actions:
        return Actions(
            lambda: "shown",
            self.add_user,
            lambda: self.steps.append("restart"),
            lambda: self.steps.append("reset"),
            lambda: "somebody",
            lambda *entry: self.recorded.append(entry),
        )


def test_screen_shows_how_to_reach_the_gateway() -> None:
    text = screen(View("line-4", "1.0.0", "rpi", ["192.168.1.5 (eth0)"], "ABCD-EFGH-JKMN", ["a note"], "AB:CD", 9443))
    for word in (
        "line-4",
        "1.0.0",
        "192.168.1.5 (eth0)",
        "https://192.168.1.5:9443",
        "ABCD-EFGH-JKMN",
        "a note",
        "AB:CD",
    ):
        assert word in text


def test_screen_handles_a_missing_setup_code_and_address() -> None:
    text = screen(View("line-4", "1.0.0", "rpi", [], "", []))
    assert "setup" not in text
    assert "no cable" in text


@pytest.mark.parametrize(
    ("key", "answers", "said", "steps", "users"),
    [
        ("", [], "shown", [], []),
        ("x", [], "shown", [], []),
        ("u", ["admin", "12345678", "12345678"], "admin: added", [], [("admin/operator", "12345678")]),
        ("a", ["boss", "12345678", "12345678"], "boss: added as admin", [], [("boss/admin", "12345678")]),
        ("U ", ["admin", "1234567"], "expected at least 8", [], []),
        ("u", ["a:b", "12345678", "12345678"], "expected a user name", [], []),
        ("u", ["setup", "12345678", "12345678"], "setup: reserved for the setup code", [], []),
        ("a", ["boss", "12345678", "12345679"], "the two passwords differ", [], []),
        ("r", ["n"], "reboot cancelled", [], []),
        ("r", ["y"], "rebooting", ["restart"], []),
        ("f", ["reset"], "nothing was deleted", [], []),
        ("f", ["RESET"], "rebooting to erase all data", ["reset"], []),
    ],
)
def test_console_keys_run_their_actions(
    key: str, answers: list[str], said: str, steps: list[str], users: list[tuple[str, str]]
) -> None:
    done, left = Done(), list(answers)
    assert answer(key, lambda question, secret: left.pop(0), done.actions()).startswith(said)
    assert (done.steps, done.users, left) == (steps, users, [])
    assert len(done.recorded) == len(steps) + len(users) and "12345678" not in repr(done.recorded)


def test_password_prompt_hides_the_input() -> None:
    asked: list[tuple[str, bool]] = []

    def ask(question: str, secret: bool) -> str:
        asked.append((question, secret))
        return "12345678"

    answer("u", ask, Done().actions())
    assert asked == [("user", False), ("password", True), ("password again", True)]


def test_machine_addresses_are_listed_with_their_interface() -> None:
    assert all(text.count(".") == 3 and text.endswith(")") for text in addresses())


def test_web_ui_address_is_shown_for_an_interface_that_allows_it() -> None:
    view = View("line-4", "1.0.0", "rpi", ["192.0.2.5 (eth0)", "10.0.0.5 (eth1)"], "", [], closed=["eth0"])
    assert "https://10.0.0.5:8443" in screen(view)


def test_a_link_local_address_is_the_last_choice_for_the_web_ui() -> None:
    direct = View("line-4", "1.0.0", "rpi", ["169.254.7.7 (eth0)"], "", [])
    assert "https://169.254.7.7:8443" in screen(direct) and "line-4.local" in screen(direct)
    both = screen(direct._replace(addresses=["169.254.7.7 (eth0)", "10.0.0.5 (eth1)"]))
    assert "https://10.0.0.5:8443" in both and "no DHCP" not in both
