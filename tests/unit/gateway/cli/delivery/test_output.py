"""``forebay output`` on a stopped gateway: what it saves, refuses and never shows."""

import dataclasses
import tomllib
from pathlib import Path

import pytest

from gateway.common.settings.file import changed_lines
from gateway.common.settings.table import SettingsOrigins, load
from tests.unit.gateway.cli.scripted import Scripted, printed

CONFIG = ("--config", "forebay.toml")
INFLUXDB = ("influxdb", "history", "http://127.0.0.1:9", "--database", "plant", "-t", "a/#")
PROXY = ("--proxy", "http://127.0.0.1:9", "--proxy-user", "plant", "--proxy-password-file", "secret")
POSTGRESQL = ("postgresql", "rows", "postgresql://plc@127.0.0.1:9/plant?sslmode=verify-full", "-t", "a/#")


@pytest.fixture
def output(forebay):
    Path("forebay.toml").write_text('data_dir = "data"\n')
    Path("secret").write_text("s3cret-word\n")
    return lambda *words: forebay("output", *words, "--json", *CONFIG)


def saved():
    return tomllib.loads(Path("forebay.toml").read_text()).get("output", [])


def effective():
    return load(SettingsOrigins(Path("forebay.toml")), {}).output


def test_secrets_are_never_shown_and_survive_an_export(forebay, output):
    before = Path("forebay.toml").read_text()
    assert output("add", *INFLUXDB, "--token-file", "secret", "--time-zone", "Europe/Berlin").code == 0
    assert output("add", *POSTGRESQL, "--password-file", "secret").code == 0
    assert output("set", "history", *PROXY).code == 0
    rows, exported = effective(), forebay("config", "export", *CONFIG).out
    diff = changed_lines(before, Path("forebay.toml").read_text(), Path("forebay.toml"))
    shown = [output("show", "history"), output("show", "rows"), forebay("config", "show", *CONFIG), exported, diff]
    assert "s3cret" not in str(shown)
    Path("wanted.toml").write_text(exported.replace("a/#", "b/#"))
    assert forebay("config", "apply", "wanted.toml", "--yes", *CONFIG).code == 0
    assert effective() == [dataclasses.replace(row, topics=("b/#",)) for row in rows]


def test_the_login_for_a_proxy_is_stored_and_removed_with_it(output):
    assert output("add", *INFLUXDB, *PROXY).code == 0
    assert saved()[0]["proxy_password"] == "s3cret-word"
    assert output("set", "history", "--proxy", "").code == 0
    assert "proxy" not in str(saved())


def test_the_layout_is_only_for_a_new_influxdb_output(output):
    assert "only for InfluxDB" in output("add", *POSTGRESQL, "--layout", "fields").err
    assert output("add", *INFLUXDB, "--layout", "fields").code == 0
    assert "add another output" in output("set", "history", "--layout", "values").err
    assert saved()[0]["layout"] == "fields"


def test_set_changes_only_what_is_named(output):
    output("add", *INFLUXDB, "--token-file", "secret", "--tag", "site=north", "--decimal-comma")
    login = ("--user", "plc", "--password-file", "secret")
    assert output("set", "history", *login, "--url", "https://127.0.0.1:9", "--tag", "", "--quoted-numbers").code == 0
    (row,) = saved()
    assert row == {
        "exact_times": True,
        "gateway_tag": True,
        "name": "history",
        "type": "influxdb",
        "url": "https://127.0.0.1:9",
        "topics": ["a/#"],
        "database": "plant",
        "user": "plc",
        "password": "s3cret-word",
        "values": {"decimal_comma": True, "quoted_numbers": True},
    }
    assert output("remove", "history").code == 0
    assert saved() == []


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (("mysql", *INFLUXDB[1:]), "influxdb"),
        (("postgresql", *INFLUXDB[1:]), "postgresql://"),
        (("influxdb", "history", "http://127.0.0.1:9", "-t", "a"), "the name of the database"),
        (("postgresql", "rows", "postgresql://plc:s3cret@127.0.0.1/plant", "-t", "a"), "without a password"),
        (("postgresql", "rows", "postgresql://plc@127.0.0.1/plant?sslmode=maybe", "-t", "a"), "verify-full"),
        (("postgresql", "rows", "postgresql://127.0.0.1/plant", "-t", "a"), "the user"),
        ((*POSTGRESQL, "--table", 'a";drop'), "SCHEMA.TABLE"),
        ((*POSTGRESQL, "--org", "acme"), "only for InfluxDB"),
        ((*INFLUXDB, "--tag", "topic=a"), "KEY=VALUE"),
        ((*INFLUXDB, "-t", "$share/g/a"), "topic filters"),
        ((*INFLUXDB, "-t", "a/#/b"), "topic filters"),
    ],
)
def test_bad_input_is_refused_with_its_cause(output, words, expected):
    result = output("add", *words)
    assert result.code == 2 and expected in result.err and "s3cret" not in result.err
    assert saved() == []


@pytest.mark.parametrize(
    ("options", "changes"),
    [
        ("--token-file -", {"user": None, "password": None, "token": "secret"}),
        ("--user anna --password-file -", {"user": "anna", "password": "secret", "token": None}),
        ("--user ''", {"user": None, "password": None}),
        ("--password-file -", {"password": "secret"}),
        ("--proxy-user ''", {"proxy_user": None, "proxy_password": None}),
        ("--tag ''", {"tags": None}),
        ("--no-values", {"values": None}),
        ("--time-zone UTC", {"values": {"time_zone": "UTC", "time_field": "at"}}),
    ],
)
def test_change_replaces_what_it_makes_obsolete(options, changes):
    gateway = Scripted(
        {
            "outputs.show": {"settings": {"values": {"time_zone": "CET", "time_field": "at"}}},
            "outputs.set": {"name": "db", "running": True, "file": "f"},
            "outputs.try": {"error": "no table"},
        }
    )
    assert "until this is solved: no table" in gateway.run(f"output set db {options}", "secret\n").err
    assert gateway.sent("outputs.set") == [{"name": "db", "changes": changes}]


@pytest.mark.parametrize("options", ["", "--json"])
@pytest.mark.parametrize(("error", "code"), [(None, 0), ("no table", 1)])
def test_trial_fails_with_the_database(options, error, code):
    assert Scripted({"outputs.try": {"error": error}}).run(f"output test db {options}").code == code


@pytest.mark.parametrize(
    ("line", "lines"),
    [
        ("list", ["name|address|topics|queued|state", "db|u|a, b|4|the gateway is not running"]),
        ("show db", ["state|the gateway is not running", "topics|a, b"]),
        ("show db --sql", ["CREATE"]),
        ("show db --move-sql", ["INSERT"]),
    ],
)
def test_each_view_prints_its_part_of_an_output(line, lines):
    settings = {"name": "db", "topics": ["a", "b"]}
    row = settings | {
        "url": "u",
        "queued": 4,
        "status": None,
        "settings": settings,
        "sql": "CREATE",
        "move_sql": "INSERT",
    }
    assert printed(Scripted({"outputs.list": [row], "outputs.show": row}).run(f"output {line}")) == lines


@pytest.mark.parametrize(
    ("verb", "option", "text"),
    [("pause", "", "db: paused"), ("resume", "", "db: resumed"), ("remove", "--discard", "with 3 messages")],
)
def test_command_calls_its_operation_and_tells_the_effect(verb, option, text):
    gateway = Scripted({f"outputs.{verb}": {"discarded": 3}})
    assert text in gateway.run(f"output {verb} db {option}").out
    assert gateway.sent(f"outputs.{verb}") == [{"name": "db"} | ({"discard": True} if option else {})]


def test_empty_change_or_token_is_refused(tmp_path):
    (tmp_path / "token").write_text(" \n")
    assert "nothing to change" in Scripted().run("output set db").err
    assert "expected a token" in Scripted().run(f"output set db --token-file {tmp_path}/token").err


def test_another_proxy_keeps_its_login():
    gateway = Scripted({"outputs.set": {"name": "db", "running": True, "file": "f"}})
    gateway.run("output set db --proxy http://127.0.0.1:9 --tag a=b --json")
    assert gateway.sent("outputs.set")[0]["changes"] == {"proxy": "http://127.0.0.1:9", "tags": ["a=b"]}


def test_hint_to_undo_a_retention_says_that_deleted_rows_do_not_come_back(forebay, tmp_path):
    file = tmp_path / "retention.toml"
    row = 'name = "db"\ntype = "postgresql"\nurl = "postgresql://127.0.0.1:1/d"\ntopics = ["a/#"]\nuser = "u"\n'
    file.write_text(f'data_dir = "{tmp_path}"\n[[output]]\n{row}')
    result = forebay("output", "set", "db", "--retention", "30d", "--yes", "--config", str(file))
    assert "After an undo: Rows that the retention has deleted do not come back." in result.out + result.err
