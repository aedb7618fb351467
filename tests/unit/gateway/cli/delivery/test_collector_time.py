"""The arrival time in ``collector add``, doctor, ``collect`` and ``queue``."""

import csv
import json
import sqlite3
import time
import tomllib
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from gateway.common.util.safe_csv import utc_text
from gateway.connectors.collect.files import Row, file_at
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay, Result
from tests.support.process.harness import Broker

pytestmark = pytest.mark.slow


@pytest.fixture
def run(forebay: Forebay, tmp_path: Path):
    file = tmp_path / "forebay.toml"
    file.write_text(f'data_dir = "{tmp_path}/data"\nallow_anonymous = true\n')
    return lambda line: forebay(*line.split(), "-c", str(file))


def test_add_says_when_queued_values_would_lose_their_time(run) -> None:
    def has_note(result: Result) -> bool:
        assert result.code == 0, result.err
        return "add the collector with --timestamp" in result.out

    assert has_note(run("collector add telegraf a -t line/# --no-values"))
    assert not has_note(run("collector add telegraf f -t line/#"))
    assert not has_note(run("collector add telegraf b -t line/# --timestamp"))
    assert not has_note(run("collector add telegraf c -t spBv1.0/# --decoded"))
    assert "MQTT 3.1.1" in run("collector add telegraf d -t line/# --timestamp-property").err
    printed = tomllib.loads(run("collector add telegraf e -t line/# --timestamp-field it'''s").out)
    assert r'"it\x27\x27\x27s"' in printed["processors"]["starlark"][0]["source"]


def test_telegraf_needs_no_script_for_values(run, tmp_path: Path) -> None:
    assert "processors" in tomllib.loads(run("collector add telegraf a -t line/# --payload json").out)
    added = run("collector add telegraf b -t line/# -t spBv1.0/# --decimal-comma")
    printed = tomllib.loads(added.out)
    assert list(printed) == ["inputs"]
    (consumer,) = printed["inputs"]["mqtt_consumer"]
    assert (consumer["data_format"], consumer["topics"]) == ("influx", ["line/#", "spBv1.0/#"])
    assert "exclude" in run("collector add other c -t line/# --values --timestamp").err
    assert "other settings" in run("collector set a --values").err
    assert 'data_format = "influx"' in run("collector show a").out
    assert run("uplink add up mqtt://127.0.0.1:9 --out spBv1.0/g/# --time-zone UTC").code == 0
    stored = tomllib.loads((tmp_path / "forebay.toml").read_text())
    assert [row["values"] for row in stored["collector"]] == [True, {"decimal_comma": True}]
    (uplink,) = stored["uplink"]
    assert (uplink["values"], uplink["rules"][0]["filter"]) == ({"time_zone": "UTC"}, "uns/g/#")
    assert run("collector set b --no-values").code == 0
    assert json.loads(run("collector list --json").out)[1]["values"] is False


def test_only_the_chosen_collector_gets_the_time_and_all_tools_agree_on_it(
    run, forebay: Forebay, tmp_path: Path
) -> None:
    def add(name: str, options: str) -> dict:
        password = json.loads(run(f"collector add other {name} -t line/# --json {options}").out)["password"]
        return {"username": name, "password": password, "clean": False}

    stamped = add("stamped", "--timestamp-field at --timestamp-format iso8601 --failover-client-id spare")
    plain = add("plain", "")
    with Broker(tmp_path / "data", arguments=["--config", str(tmp_path / "forebay.toml")]) as broker:
        collect = ("collect", "line/#", "--port", str(broker.port), "--into")
        for name in ("m.csv", "m.jsonl"):
            assert forebay(*collect, name, "--count", "0").code == 0
        with Wire.connect(broker.port, "plc") as plc:
            start = time.time_ns() // 1_000_000
            plc.publish_done("line/t", b"21.5")
            end = time.time_ns() // 1_000_000
            findings = json.loads(run("doctor --json").out)["findings"]
        assert [one["collector"] for one in findings if one["code"] == "arrival_time_missing"] == ["plain"]
        arrived = json.loads(run("queue export plain").out)["arrived"]
        assert start - 100 <= arrived <= end + 100
        assert utc_text(arrived)[:10] in run("queue peek plain").out
        with Wire.connect(broker.port, "spare", **stamped) as wire:
            wire.subscribe("line/#", qos=1)
            assert json.loads(wire.expect(mqtt.PUBLISH)["payload"]) == {"value": 21.5, "at": utc_text(arrived)}
        with Wire.connect(broker.port, "plain", **plain) as wire:
            wire.subscribe("line/#", qos=1)
            assert wire.expect(mqtt.PUBLISH)["payload"] == b"21.5"
        for name in ("m.csv", "m.jsonl"):
            assert forebay(*collect, name, "--count", "1").code == 0
    line = json.loads((tmp_path / "m.jsonl").read_text())
    assert (line["payload"], line["arrived"], line["properties"]) == ("21.5", arrived, {})
    (row,) = csv.DictReader((tmp_path / "m.csv").read_text().splitlines())
    assert (row["time"], row["value"]) == (utc_text(arrived), "21.5")


def test_command_that_doctor_prints_settles_a_doubt_for_collector_and_export(run, tmp_path: Path) -> None:
    password = json.loads(run("collector add other historian -t line/# --values --json").out)["password"]
    login = {"username": "historian", "password": password, "clean": False}

    def doubts() -> list[dict]:
        return [one for one in json.loads(run("doctor --json").out)["findings"] if one["code"] == "values_in_doubt"]

    with Broker(tmp_path / "data", arguments=["--config", str(tmp_path / "forebay.toml")]) as broker:
        with Wire.connect(broker.port, "plc") as plc:
            plc.publish_done("line/silo", b'{"level":"19,5"}')
        with Wire.connect(broker.port, "historian", **login) as wire:
            wire.subscribe("line/#", qos=1)
            assert b'"value":"19,5"' in wire.expect(mqtt.PUBLISH)["payload"]  # and it is not acknowledged
        with Wire.connect(broker.port, "plc") as plc:
            plc.publish_done("line/silo", b'{"level":"20,5"}')
        (doubt,) = doubts()
        assert run(doubt["setting"].removeprefix("forebay ")).code == 0
        assert doubts() == []
        exported = run("queue export historian --values").out.splitlines()
        assert json.loads(exported[-1])["metrics"][0]["value"] == 20.5
        with Wire.connect(broker.port, "historian", **login) as wire:
            assert b'"value":"19,5"' in wire.expect(mqtt.PUBLISH)["payload"]  # a repeat must give the same row
            assert b'"value":20.5' in wire.expect(mqtt.PUBLISH)["payload"]


def test_database_of_an_earlier_release_gains_the_columns(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "m.db")) as database:
        columns = "topic, payload, qos, retain, received, properties, ingest"
        database.execute(f"CREATE TABLE messages (number INTEGER PRIMARY KEY, {columns})")
        with database:
            database.execute("INSERT INTO messages (topic) VALUES ('old')")
        file = file_at(tmp_path / "m.db")
        file.open()
        file.write([Row("new", b"1", 1, False, 9, {}, "", 5, "estimated")])
        file.close()
        found = database.execute("SELECT topic, arrived, clock FROM messages ORDER BY number").fetchall()
    assert found == [("old", None, None), ("new", 5, "estimated")]


def test_script_is_warned_until_it_chooses_the_times_of_factry(run) -> None:
    added = run("collector add factry a --client-id *a* -t line/#")
    assert added.code == 0 and "--accept-undated" in added.err
    for name, choice in (("b", "--timestamp"), ("c", "--values"), ("d", "--accept-undated")):
        added = run(f"collector add factry {name} --client-id *{name}* -t line/# {choice}")
        assert added.code == 0 and "gets no times" not in added.err
    assert "gets no times" not in run("collector add factry e --client-id *e* -t spBv1.0/#").err


@pytest.mark.parametrize(("reply", "key"), [("", "timestamp"), ("n", "accept_undated")])
def test_terminal_is_asked_for_the_times_of_factry(run, monkeypatch, reply, key) -> None:
    terminal = SimpleNamespace(isatty=lambda: True)
    monkeypatch.setattr("gateway.cli.delivery.collector.sys", SimpleNamespace(stdin=terminal, stderr=terminal))
    monkeypatch.setattr("gateway.cli.delivery.collector.answer", lambda *_: reply)
    assert "gets no times" not in run("collector add factry a --client-id *a* -t line/#").err
    assert json.loads(run("collector list --json").out)[0][key]


def test_doctor_offers_sparkplug_values(run, tmp_path: Path) -> None:
    run("collector add other old -t # --values --no-sparkplug-values")
    run("collector add other new -t # --values")
    with Broker(tmp_path / "data", arguments=["--config", str(tmp_path / "forebay.toml")]):
        findings = json.loads(run("doctor --json").out)["findings"]
    (offer,) = [one for one in findings if one["code"] == "sparkplug_not_values"]
    assert "forebay collector set old --sparkplug-values" in offer.values()
