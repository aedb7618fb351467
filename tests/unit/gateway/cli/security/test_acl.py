"""``forebay acl``."""

import json
from pathlib import Path

import pytest

from gateway.common.auth.policy import Access
from gateway.common.base.acl import READ, WRITE, Rule
from tests.support.process.command import Forebay
from tests.unit.gateway.cli.scripted import Scripted


def test_rules_are_added_listed_and_removed(forebay: Forebay, tmp_path: Path) -> None:
    (tmp_path / "f.toml").write_text('acl = [{ allow = "read", topic = "site/#" }]\n')
    assert forebay("acl", "allow", "write", "plant/%u/#", "--user", "plc-*").out == (
        '{ allow = "write", topic = "plant/%u/#", username = "plc-*" }\n'
    )
    assert forebay("acl", "deny", "readwrite", "secret", "--client-id", "c", "--role", "r").code == 0
    assert forebay("acl", "deny", "readwrite", "secret", "--client-id", "c", "--role", "r").code == 0
    access = Access(tmp_path / "var" / "access.toml")
    assert access.rules == [
        Rule(True, WRITE, "plant/%u/#", "plc-*"),
        Rule(False, READ | WRITE, "secret", "", "c", "r"),
    ]
    rows = json.loads(forebay("acl", "list", "-c", "f.toml", "--json").out)
    assert rows[:2] == [
        {"from": "settings", "allow": "read", "topic": "site/#"},
        {"number": 1, "from": "acl", "allow": "write", "topic": "plant/%u/#", "username": "plc-*"},
    ]
    assert {row.get("role") for row in rows if row["from"] == "role"} == {
        "device",
        "application",
        "operator",
        "sparkplug-host",
    }
    assert "plant/%u/#" in forebay("acl", "list").out
    assert forebay("acl", "remove", "1").out == (
        '{ allow = "write", topic = "plant/%u/#", username = "plc-*" }: removed\n'
    )
    assert forebay("acl", "remove", "2") == (
        2,
        "",
        "forebay: 2: expected the number of a rule in forebay acl list\n",
    )


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (("allow", "all", "a"), "all: expected read, write or readwrite"),
        (("deny", "read", "a/#/b"), "a/#/b: expected a topic filter without $share"),
        (("allow", "read", "$share/g/a"), "$share/g/a: expected a topic filter without $share"),
        (("check", "readwrite", "a"), "readwrite: expected read or write"),
        (("check", "write", "a/+"), "a/+: expected a topic"),
        (("check", "write", "$share/g/a"), "$share/g/a: expected a topic"),
        (("check", "read", "$share/g"), "$share/g: expected a topic filter"),
    ],
)
def test_invalid_rule_gives_a_one_line_error(forebay: Forebay, arguments: tuple[str, ...], error: str) -> None:
    assert forebay("acl", *arguments) == (2, "", f"forebay: {error}\n")


def test_acl_check_names_the_deciding_rule(forebay: Forebay) -> None:
    def check(*arguments: str) -> tuple[int, str]:
        code, out, _ = forebay("acl", "check", *arguments)
        return code, out.strip()

    assert check("write", "a") == (0, "allowed: no rule applies to this client")
    forebay("user", "role", "anna", "application")
    forebay("acl", "deny", "read", "secret/%u/#", "--user", "anna")
    assert check("write", "a", "--user", "anna") == (1, "denied: no rule allows it")
    assert check("read", "#", "--user", "anna") == (0, 'allowed: { allow = "read", topic = "#" }')
    denial = '{ deny = "read", topic = "secret/%u/#", username = "anna" }'
    assert check("read", "secret/anna/x", "--user", "anna") == (1, f"denied: {denial}")
    assert check("read", "$share/g/#", "--user", "anna") == (1, f"denied: {denial}")
    assert check("read", "$SYS/#", "--user", "anna") == (1, "denied: no rule allows it")
    shown = json.loads(forebay("acl", "check", "write", "a", "--user", "anna", "--json").out)
    assert shown == {"allowed": False, "why": "no rule allows it"}


@pytest.mark.parametrize("effect", ["allow", "deny"])
def test_rule_keeps_each_of_its_restrictions(effect):
    gateway = Scripted({"acl.add": {effect: "read", "topic": "t"}})
    gateway.run(f"acl {effect} read t --user u --client-id c --role r")
    assert gateway.sent("acl.add") == [
        {"effect": effect, "access": "read", "topic": "t", "user": "u", "client_id": "c", "role": "r"}
    ]


@pytest.mark.parametrize("who", ["--user ann", "--user plc-*", "--client-id c", "--role $anonymous", ""])
def test_denial_as_the_first_rule_warns_that_nothing_is_allowed(forebay: Forebay, who: str) -> None:
    code, _, err = forebay("acl", "deny", "write", "a", *who.split())
    advised = who if who.startswith(("--user", "--role")) else "--user USER"
    assert code == 0 and f"forebay acl allow readwrite FILTER {advised}\n" in err.replace("'", "")
    assert forebay("acl", "allow", "readwrite", "#", *who.split()).err == ""
    assert forebay("acl", "deny", "write", "b", *who.split()).err == ""


@pytest.mark.parametrize(("role", "warns"), [("admin", True), ("viewer", True), ("operator", False)])
def test_rule_for_a_role_that_rules_cannot_select_gets_a_warning(forebay, role, warns):
    assert forebay("user", "add", "anna", "--role", role, "--generate").code == 0
    assert ("does not apply" in forebay("acl", "deny", "read", "secret", "--role", role).err) == warns
    assert (forebay("acl", "check", "read", "secret", "--user", "anna").code == 0) == warns
