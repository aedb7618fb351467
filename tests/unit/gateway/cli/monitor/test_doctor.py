"""``forebay doctor``, against a running broker."""

import json
import re
from pathlib import Path
from unittest import mock

import pytest
import typer

from gateway.common.settings.table import Settings
from gateway.manage.doctor.report import whole_report
from gateway.manage.gateway import Gateway
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.unit.gateway.cli.scripted import Scripted

pytestmark = pytest.mark.slow


def test_findings_are_reported_as_text_json_and_exit_code(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    with Broker(tmp_path / "data") as broker:
        assert forebay("doctor", *data).code == 0
        with (
            Wire.connect(broker.port, "historian", clean=False) as historian,
            Wire.connect(broker.port, "plc", clean=False) as plc,
        ):
            historian.subscribe("line/#", qos=1)
            plc.publish_done("line/1", b"x", qos=1)
            code, out, err = forebay("doctor", *data)
            assert (code, err) == (0, "")
            assert re.search(r"line/1 +historian +1 +yes", out)
            plc.publish("line/2", b"x")
            plc.ping()
            code, out, _ = forebay("doctor", *data, "--outage", "2d")
            assert code == 4
            assert "error: plc publishes line/2 at QoS 0 [publish_qos0]" in out
            assert "fix: QoS = 1" in out and "source, plc at 127.0.0.1" in out
            assert "outage of 2 d" in out
            report = json.loads(forebay("doctor", *data, "--json").out)
            assert report["counts"]["error"] == 1
            assert {tuple(flow["topics"]): flow["buffered"] for flow in report["flows"]} == {
                ("line/1",): "yes",
                ("line/2",): "no",
            }


def test_warning_without_errors_gives_exit_code_1(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "data", {"durability": "os"}):
        code, out, _ = forebay("doctor", "--data-dir", str(tmp_path / "data"))
        assert code == 1
        assert "durability_os" in out


def test_wrong_options_or_a_missing_broker_give_a_one_line_error(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    code, out, err = forebay("doctor", *data, "--outage", "soon")
    assert (code, out) == (2, "")
    assert err.startswith("forebay: --outage soon: expected seconds")
    assert forebay("doctor", *data).code == 3


def test_collector_with_session_expiry_0_is_reported(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker:
        with Wire.connect(broker.port, "h", version=5, clean=False, props=[(mqtt.SESSION_EXPIRY, 0)]) as wire:
            wire.subscribe("#", qos=1)
            report = json.loads(forebay("doctor", "--data-dir", str(tmp_path / "data"), "--json").out)
    assert [f["code"] for f in report["findings"] if f["severity"] != "note"] == ["collector_no_expiry"]


def test_unmatched_messages_are_not_reported_as_no_traffic(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "var") as broker, Wire.connect(broker.port, "plc") as plc:
        assert "no source has been seen" in forebay("doctor").out
        plc.publish_done("line/1", b"x", qos=1)
        out = forebay("doctor").out
        assert "messages were published, but no destination" in out and "[no_subscriber]" in out


def test_publishers_that_have_disconnected_count_as_traffic(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "var") as broker:
        assert forebay("pub", "line/1", "x", "--port", str(broker.port)).code == 0
        assert "messages were published, but no destination" in forebay("doctor").out


def test_sessions_of_a_removed_user_are_named_and_reported(forebay: Forebay, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("secret")
    with Broker(tmp_path / "var") as broker:
        for user in ("anna", "ben"):
            assert forebay("user", "add", user, "--password-file", "secret").code == 0
            login = ("--port", str(broker.port), "--user", user, "--password-file", "secret")
            assert forebay("sub", f"{user}/#", "--id", f"{user}-1", "--persistent", "-n", "0", *login).code == 0
        assert forebay("doctor").code == 0
        code, out, err = forebay("user", "remove", "anna")
        assert (code, out) == (0, "anna: removed\n")
        assert "the queue of anna-1 stays" in err and "ben-1" not in err
        code, out, _ = forebay("doctor", "--json")
        errors = [(f["code"], f["collector"]) for f in json.loads(out)["findings"] if f["severity"] == "error"]
        assert (code, errors) == (4, [("session_user_removed", "anna-1")])
        assert forebay("sessions", "reassign", "anna-1", "ben").code == 0
        assert forebay("doctor").code == 0
        assert json.loads(forebay("user", "remove", "ben", "--json").out)["sessions"] == ["anna-1", "ben-1"]
    with Broker(tmp_path / "var"):
        out = forebay("doctor").out
        assert out.count("[session_user_removed]") == 1 and "anna-1" in out and "ben-1" in out


def test_a_device_whose_every_message_is_denied_needs_attention(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))

    def reasons() -> list[tuple[str, str]]:
        found = json.loads(forebay("status", "--json", *data).out)["health"]["reasons"]
        return [(one["code"], one["level"]) for one in found]

    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "historian", clean=False) as reader:
        reader.subscribe("line/#", qos=1)
        for rule in ("allow read #", "allow write line/#"):
            assert forebay("acl", *rule.split(), *data).code == 0
        with Wire.connect(broker.port, "plc", clean=False) as plc:
            plc.publish_done("lime/1")
            assert reasons() == [("publish_denied", "attention")]
            plc.publish_done("line/1")
            assert reasons() == []


def test_denied_topic_is_reported_as_a_finding_and_not_as_a_flow(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "historian", clean=False) as reader:
        reader.subscribe("line/#", qos=1)
        for rule in ("allow read #", "allow write line/open"):
            assert forebay("acl", *rule.split(), *data).code == 0
        with Wire.connect(broker.port, "plc", clean=False) as plc:
            plc.publish_done("line/locked")
            plc.publish_done("line/open")
        report = json.loads(forebay("doctor", "--json", *data).out)
    assert [flow["topics"] for flow in report["flows"]] == [["line/open"]]
    assert [one["topic"] for one in report["findings"] if one["code"] == "publish_denied"] == ["line/locked"]


def test_collector_has_its_name_in_the_text_and_its_client_id_in_json(forebay: Forebay, tmp_path: Path) -> None:
    config = tmp_path / "named.toml"
    config.write_text('[[collector]]\nname = "historian"\nclient_id = "3f2a"\ntopics = ["line/#"]\nkeep_queue = false')
    with (
        Broker(tmp_path / "var", arguments=["--config", str(config)]) as broker,
        Wire.connect(broker.port, "3f2a") as historian,
        Wire.connect(broker.port, "plc") as plc,
    ):
        historian.subscribe("line/#", qos=1)
        plc.publish_done("line/1", b"x", qos=1)
        data = ("--data-dir", str(tmp_path / "var"))
        out = forebay("doctor", *data).out
        assert re.search(r"line/1 +historian ", out) and "destination, historian at 127.0.0.1" in out
        assert json.loads(forebay("doctor", *data, "--json").out)["flows"][0]["collector"] == "3f2a"


def test_each_duration_reaches_its_own_check(monkeypatch):
    checks = mock.create_autospec(whole_report)
    monkeypatch.setattr("gateway.manage.operations.broker.whole_report", checks)
    with mock.patch("gateway.cli.common.command.Invocation.call", side_effect=typer.Exit) as call:
        Scripted({}).run("doctor --outage 2h --unacked 45 --keep-alive 3m")
    operation, *limits = call.call_args.args
    operation.function(mock.Mock(spec=Gateway), **operation.arguments(*limits))
    *_, wanted = checks.call_args.args
    assert (wanted.outage_s, wanted.unacked_s, wanted.keep_alive_s) == (7200, 45, 180)


def test_a_damaged_access_file_hides_only_the_names_of_the_machines(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    with Broker(tmp_path / "data"):
        Settings(data_dir=tmp_path / "data").access_file.write_text("[[[")
        assert forebay("source", "list", *data).code != 0
        assert "For an outage of" in forebay("doctor", *data).out
