"""The status reports of the control socket."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from gateway.broker.server.status import SESSIONS_MAX, Reporter, compiled
from gateway.broker_access.control_client import ask
from gateway.common.errors import RefusedError
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.process.status_page import status_of
from tests.unit.gateway.broker.net.stepped_loop import Loop


def test_report_has_the_status_and_start_counters(tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker:
        path = broker.data_dir / "control.sock"
        with Wire.connect(broker.port, "one", clean=False) as wire:
            wire.subscribe("t", qos=1)
            wire.publish_done("t", b"x", qos=1)
            wire.take(1)
            wire.ping()
            report = ask(path, {"cmd": "report", "sessions": 5, "log_after": 0})
        assert report["pid"] == broker.pid
        assert report["status"]["version"] == status_of(broker)["version"]
        assert report["before"]["counters"]["received_qos1"] == 0
        assert report["status"]["counters"]["received_qos1"] == 1
        assert [row["client_id"] for row in report["sessions"]] == ["one"]
        assert sum(report["commit_ms"]["counts"]) == report["status"]["store"]["commits"]
        number, _, level, text = report["log"][0]
        assert (number, level) == (1, "info")
        assert "listening" in text
        newer = ask(path, {"cmd": "report", "log_after": number})["log"]  # the client's connection events
        assert [line[0] for line in newer] == list(range(2, len(newer) + 2))
        assert broker.sigterm() == 0
        broker.start()
        later = ask(path, {"cmd": "report"})
        assert later["before"]["counters"]["received_qos1"] == 1
        assert later["sessions"] == []


def test_report_command_validates_its_numeric_arguments(tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker:
        for wrong in ("5", -1, None, True, 1.5):
            with pytest.raises(RefusedError, match="whole numbers"):
                ask(broker.data_dir / "control.sock", {"cmd": "report", "sessions": wrong})
        assert ask(broker.data_dir / "control.sock", {"cmd": "report", "sessions": SESSIONS_MAX * 9})["sessions"] == []


def test_reload_lists_settings_that_need_a_restart(tmp_path: Path) -> None:
    config = tmp_path / "forebay.toml"
    config.write_text("")
    with Broker(tmp_path / "data", arguments=["--config", str(config)]) as broker:
        path = broker.data_dir / "control.sock"
        config.write_text('durability = "os"\nmqtt.max_inflight = 7\n')
        assert ask(path, {"cmd": "reload"}) == ["durability"]
        config.write_text("nothing = 1\n")
        with pytest.raises(RefusedError, match="unknown key"):
            ask(path, {"cmd": "reload"})


def test_status_reports_whether_the_build_is_compiled(tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker:
        assert status_of(broker)["compiled"] is compiled()


def test_status_has_each_figure_of_the_store_in_its_place():
    parts = Mock()
    parts.context.turn, parts.status = Loop().turn, dict
    stats = Mock(old_copies={"old": 4}, last_error="checkpoint failed")
    status = Reporter(parts, parts, Mock(stats=lambda: stats), Mock(exact=False), lambda _: {}).status(8500)
    expected = {
        name: getattr(stats, name)
        for name in (
            "free_bytes",
            "file_bytes",
            "commits",
            "failed_commits",
            "bytes_written",
            "damaged",
            "start_damage",
        )
    }
    expected |= {f"commit_ms_{name}": getattr(stats, f"{name}_commit_ms") for name in ("p50", "p99", "max")}
    expected |= {"error": "checkpoint failed", "old_copies": [{"name": "old", "bytes": 4}]}
    assert {name: status["store"][name] for name in expected} == expected
    assert (status["uptime_s"], status["exact"]) == (7, False)


def test_uplink_list_hides_passwords_and_pairs_the_replays():
    rows = {"uplinks": [{"name": "a", "error": "mqtt://ann:secret@host"}, {"name": "b"}], "replays": [{"uplink": "b"}]}
    services = Mock(status_of=rows.get)
    services.context.turn = Loop().turn
    found = Reporter(services, Mock(), Mock(), Mock(), Mock()).uplinks()
    assert [row["sparkplug"] for row in found] == [None, {"uplink": "b"}] and "secret" not in str(found)
