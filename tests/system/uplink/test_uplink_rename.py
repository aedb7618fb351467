"""A backlog survives a change of its uplink's name, by command or in the settings file."""

from pathlib import Path

import pytest

from gateway.broker_access.control_client import ask
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker, free_port
from tests.support.process.waiting import wait_for
from tests.unit.gateway.cli.conftest import forebay as forebay

PATIENCE_S = 60.0
COUNT = 300


@pytest.mark.parametrize("how", ["command", "file, then move", "file, then drop"])
def test_backlog_survives_an_uplink_rename(tmp_path: Path, forebay: Forebay, how: str) -> None:
    hub, config = Broker(tmp_path / "hub", port=free_port()), tmp_path / "forebay.toml"
    config.write_text(
        f'data_dir = "{tmp_path}/edge"\n[[uplink]]\nname = "old"\naddresses = ["mqtt://127.0.0.1:{hub.port}"]\n'
        'rules = [{ direction = "out", filter = "line/#", qos = 2 }]\n'
    )

    def run(*words: str):
        return forebay(*words, "--config", str(config))

    with Broker(tmp_path / "edge", arguments=["--config", str(config)]) as edge:

        def control(command: str):
            return ask(edge.data_dir / "control.sock", {"cmd": command})

        run("uplink", "pause", "old")
        client_id = control("uplinks")[0]["remote_client_id"]
        with Wire.connect(edge.port, "plc") as plc:
            for number in range(COUNT):
                plc.publish_done("line/a", b"%d" % number, 1)
        if how == "command":
            assert f"{COUNT} queued" in run("uplink", "rename", "old", "new").out
            edge.sigterm()
            edge.start()
            assert [(row["state"], row["remote_client_id"]) for row in control("uplinks")] == [("paused", client_id)]
        else:
            config.write_text(config.read_text().replace('"old"', '"new"'))
            control("reload")
            run("uplink", "pause", "new")
            wait_for(lambda: control("alarms")["active"], "no alarm", PATIENCE_S)
            assert [(one["alarm"], one["subject"]) for one in control("alarms")["active"]] == [
                ("queue_orphaned", "old")
            ]
            assert "orphaned" in run("uplink", "list").out and "former destination old" in run("doctor").out
            assert "no longer configured" in run("uplink", "remove", "old").err
            words = ("rename", "old", "new") if how.endswith("move") else ("remove", "old", "--discard")
            assert str(COUNT) in run("uplink", *words).out
        kept = 0 if how.endswith("drop") else COUNT
        assert [(row["name"], row["queue_messages"]) for row in control("uplinks")] == [("new", kept)]
        with hub, Wire.connect(hub.port, "historian", timeout=PATIENCE_S) as historian:
            historian.subscribe("line/#", qos=1)
            run("uplink", "resume", "new")
            assert [int(p["payload"]) for p in historian.take(kept)] == list(range(kept))
        wait_for(
            lambda: not any(one["alarm"] == "queue_orphaned" for one in control("alarms")["active"]), "", PATIENCE_S
        )
