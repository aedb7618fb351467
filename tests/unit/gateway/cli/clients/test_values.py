"""``forebay values`` explains a sample, and ``--values`` gives files a row for each value."""

import csv
import json
import sqlite3
from contextlib import closing

import pytest
import typer
from typer.testing import CliRunner

from gateway.cli.clients.values import show_values
from gateway.cli.common import source_options
from gateway.cli.monitor.source import app as source_commands
from gateway.common.base.value_options import DEFAULTS
from gateway.common.errors import NoAnswerError, UsageError
from gateway.common.settings.groups.values import VALUES, zone_named
from gateway.common.settings.table import SettingsOrigins
from gateway.connectors.collect.files import file_at
from gateway.connectors.collect.output import Row
from gateway.connectors.collect.value_table import ValueTable

T = 1_772_439_300_000  # 2026-03-02T08:15:00Z
TAGS = json.dumps({"values": [{"id": "Temp", "v": 181.5, "q": False, "t": T}, {"id": "Lot", "v": "0120"}]})


def run(*words):
    app = typer.Typer()
    app.command()(show_values)
    return CliRunner().invoke(app, words, catch_exceptions=False)


def test_sample_is_shown_with_the_reason_for_its_time():
    shown = run("line/oven", '{"Time":"2026-03-02T09:15:00","Tag":"O2","Value":"20.75","Unit":"%"}').output
    assert all(word in shown for word in ("O2", "20.75", "%", "good", "arrival", "--time-zone"))


def test_unreadable_sample_names_the_option_that_settles_it():
    refused = run("line/weight", "500,25")
    assert refused.exit_code == 1 and "--decimal-comma" in refused.output
    (metric,) = json.loads(run("line/weight", "500,25", "--decimal-comma", "--json").output)["metrics"]
    assert (metric["name"], metric["value"], metric["dated_by"]) == ("weight", 500.25, "arrival")


@pytest.mark.parametrize("zone", ["Mars/Olympus", "../etc", "Europe", "+25:00"])
def test_unknown_zone_is_refused(zone):
    with pytest.raises(UsageError, match="Europe/Berlin"):
        run("a", "1", "--time-zone", zone)


def test_zone_converts_local_times_except_at_a_clock_change():
    assert zone_named("Europe/Berlin")(T + 3_600_000) == zone_named("-03:30")(T - 12_600_000) == T
    assert zone_named("Europe/Berlin")(1_792_895_400_000) is None  # 2026-10-25 02:30
    given = {"time_zone": "UTC", "decimal_comma": True}
    assert VALUES.parse(given) == VALUES.parse(given)
    assert VALUES.show(VALUES.parse(given)) == '{ time_zone = "UTC", decimal_comma = true }'


def collected(path, table, *payloads):
    file = file_at(path, table)
    file.open()
    file.write([Row("line/oven", one.encode(), 1, False, T + 9000, {}, "", T + 1000) for one in payloads])
    file.close()
    return path


def test_csv_has_a_row_for_each_value_and_keeps_an_unreadable_message(tmp_path):
    table = ValueTable(DEFAULTS)
    rows = list(csv.DictReader(collected(tmp_path / "a.csv", table, TAGS, "1,5").read_text().splitlines()))
    assert [(row["time"][17:], row["metric"], row["value"], row["quality"]) for row in rows] == [
        ("00.000Z", "Temp", "181.5", "0"),
        ("01.000Z", "Lot", "0120", "192"),
        ("01.000Z", "", "1,5", ""),
    ]
    assert "--decimal-comma" in rows[2]["note"] and table.unread == 1


def test_sqlite_keeps_numbers_and_text_apart(tmp_path):
    with closing(sqlite3.connect(collected(tmp_path / "a.db", ValueTable(DEFAULTS), TAGS, str(2**64 - 1)))) as database:
        rows = database.execute("SELECT message, time, metric, value FROM message_values").fetchall()
    assert rows == [(1, T, "Temp", 181.5), (1, T + 1000, "Lot", "0120"), (2, T + 1000, "oven", str(2**64 - 1))]


def test_json_lines_have_the_payload_and_its_values(tmp_path):
    line = json.loads(collected(tmp_path / "a.jsonl", ValueTable(DEFAULTS), TAGS).read_text())
    assert line["payload"] == TAGS and [one["name"] for one in line["metrics"]] == ["Temp", "Lot"]


def test_csv_shows_a_c_string_as_text_and_a_binary_number_as_base64(tmp_path):
    text = collected(tmp_path / "a.csv", None, '{"level":71.5}\0', "1\0\0\0").read_text()
    assert [row["value"] for row in csv.DictReader(text.splitlines())] == ['{"level":71.5}', "MQAAAA=="]


def test_source_settles_a_doubt_without_expecting_messages(tmp_path):
    config = tmp_path / "forebay.toml"
    config.write_text(f'data_dir = "{tmp_path}"\n')

    def source(*words):
        return CliRunner().invoke(source_commands, [*words, "--config", str(config)], catch_exceptions=False).stdout

    def shown():
        return json.loads(run("line/silo", '{"level":"19.5 m","t1":-9999}', "--json", "--config", str(config)).stdout)

    assert [doubt["options"] for doubt in shown()["doubts"]] == [{"quoted_numbers": True}]
    assert shown()["notes"][0] == 't1: this number usually means "no value"'
    source("add", "silos", "--topic", "line/#", "--quoted-numbers")
    source("set", "silos", "--no-value=-9999")
    assert ([metric["value"] for metric in shown()["metrics"]], shown()["doubts"]) == ([19.5, None], [])
    assert json.loads(source("list", "--json"))["sources"][0]["silence_s"] == 0
    source("set", "silos", "--silence", "5m")
    assert json.loads(source("list", "--json"))["sources"][0]["silence_s"] == 300
    source("set", "silos", "--no-values")
    assert len(shown()["doubts"]) == 1


def test_port_chooses_among_several_running_gateways(monkeypatch):
    declared = 'source=[{ name = "s", topic = "#", values = { quoted_numbers = true } }]'
    running = [
        SettingsOrigins(None, ("listen=127.0.0.1:1901",)),
        SettingsOrigins(None, ("listen=127.0.0.1:1902", declared)),
    ]
    monkeypatch.setattr(source_options, "running_gateways", lambda: running)
    shown = [json.loads(run("a", '"7"', "--json", "--port", port).stdout) for port in ("1901", "1902", "1903")]
    assert [one["metrics"][0]["value"] for one in shown] == ["7", 7, "7"]


def test_options_of_another_gateway_do_not_replace_those_of_a_hung_one(monkeypatch):
    def running_gateways():
        declared = 'source=[{ name = "s", topic = "#", values = { quoted_numbers = true } }]'
        yield SettingsOrigins(None, ("listen=127.0.0.1:1902", declared))
        raise NoAnswerError("it hangs")

    monkeypatch.setattr(source_options, "running_gateways", running_gateways)
    result = run("a", '"7"', "--json", "--port", "1901")
    assert json.loads(result.stdout)["metrics"][0]["value"] == "7"
    assert "it hangs, so its reading options are not known" in result.stderr
