"""The decoded Sparkplug topics of a running gateway, checked at a subscriber."""

import json
from pathlib import Path
from typing import Any

from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker, free_port
from tests.support.process.status_page import Page
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.replay_rig import control
from tests.support.sparkplug.spb_bytes import data, metric, nbirth, payload
from tests.unit.gateway.cli.conftest import forebay as forebay

NBIRTH, NDATA = "spBv1.0/g/NBIRTH/e", "spBv1.0/g/NDATA/e"
T = 1_700_000_000_000
ON = {"decoded.enabled": True}


def register(broker: Broker, filter: str = "uns/#") -> None:
    with Wire.connect(broker.port, "telegraf", clean=False) as reader:
        reader.subscribe(filter, qos=1)


def born(broker: Broker, name: str, number: int = 0) -> Wire:
    edge = Wire.connect(broker.port, "edge")
    edge.publish_done(NBIRTH, nbirth(number, 0, T + number, metric(name, -number % 2**64, 1)))
    return edge


def read_until(broker: Broker, value: int) -> list[tuple[str, dict[str, Any]]]:
    found: list[tuple[str, dict[str, Any]]] = []
    with Wire.connect(broker.port, "telegraf", clean=False, timeout=60) as reader:
        while not found or found[-1][1]["value"] != value:
            (packet,) = reader.take(1)
            found.append((packet["topic"], json.loads(packet["payload"])))
    return found


def test_no_acknowledged_value_is_skipped_or_misnamed_after_kill_9(tmp_path: Path) -> None:
    with Broker(tmp_path / "data", ON) as broker:
        register(broker)
        for number, name in enumerate(["first", "second"]):
            with born(broker, name, number) as edge:
                for value in range(300 * number + 1, 300 * number + 301):
                    edge.publish_done(NDATA, data((value - 300 * number) % 256, value, T + 1000 + value))
                if number:
                    broker.kill9()
        broker.start()
        with Wire.connect(broker.port, "edge") as edge:  # no birth: the names must have survived
            edge.publish_done(NDATA, data(45, 601, T + 5000))
        got = read_until(broker, 601)
    named = {(topic, row["value"]) for topic, row in got if row["value"] > 0}
    assert named == {(f"uns/g/e/_/{'first' if value <= 300 else 'second'}", value) for value in range(1, 602)}
    assert got[-1][1]["historical"] is True


def test_decoding_enabled_later_resolves_names_and_reports_undecodable_data(tmp_path: Path, forebay: Forebay) -> None:
    config = tmp_path / "forebay.toml"
    config.write_text("")
    page = Page(free_port())
    http = {"http.listen": f"127.0.0.1:{page.port}"}
    with Broker(tmp_path / "data", http, arguments=["--config", str(config)]) as broker, born(broker, "Level") as edge:
        register(broker)
        config.write_text("[decoded]\nenabled = true\nretain = true\n")
        control(broker, "reload")
        edge.publish_done(NDATA, b"\xff\xff")
        edge.publish_done(NDATA, payload(metric("", 5, 99), seq=1))
        edge.publish_done("uns/g/e/_/Level", b'{"value": "forged"}')
        edge.publish_done(NDATA, data(2, 7))
        ((topic, row),) = read_until(broker, 7)
        assert (topic, row["name"], row["historical"]) == ("uns/g/e/_/Level", "Level", False)
        status = control(broker, "status")
        counts = {key: status["decoded"][key] for key in ("decoded", "published", "refused", "dead_letters")}
        assert counts == {"decoded": 1, "published": 1, "refused": 2, "dead_letters": 2}
        at = ("--data-dir", str(broker.data_dir))
        assert "2 refused messages" in forebay("status", *at).out
        assert "decoded_dead_letters" in forebay("doctor", "--json", *at).out
        assert "only the gateway" in forebay("acl", "check", "write", "uns/g/e/_/x", "--config", str(config), *at).out
        page.wait()
        assert "<dt>refused messages</dt><dd>2</dd>" in page.get("/sparkplug").text
        assert "forebay_sparkplug_decoded_up 1" in page.get("/metrics").text
        with Wire.connect(broker.port) as viewer:
            viewer.subscribe("uns/#")
            assert viewer.take(1)[0]["retain"]
        config.write_text("")
        control(broker, "reload")
        with Wire.connect(broker.port) as viewer:
            viewer.subscribe("uns/#")
            viewer.expect_nothing()


def test_sparkplug_commands_in_a_restored_backup_are_not_delivered(tmp_path: Path, forebay: Forebay) -> None:
    archive, at = tmp_path / "backup.tar", ("--data-dir", str(tmp_path / "data"))
    with Broker(tmp_path / "data", {"bridge.command_expiry": "1h"}) as broker:
        register(broker, "#")
        with Wire.connect(broker.port) as host:
            host.publish_done("spBv1.0/g/NCMD/e", b'{"value": 1}')
            host.publish_done("other", b'{"value": 2}')
        assert forebay("backup", str(archive), *at).code == 0
        broker.kill9()
        broker.start()
        assert [row["value"] for _, row in read_until(broker, 2)] == [1, 2]
        broker.sigterm()
        assert forebay("restore", str(archive), "--replace", *at).code == 0
        broker.start()
        assert [row["value"] for _, row in read_until(broker, 2)] == [2]
        assert control(broker, "status")["drops"]["expired"] == 1


def test_requeue_does_not_name_a_value_by_the_birth_of_another_machine(tmp_path: Path, forebay: Forebay) -> None:
    def refused() -> int:
        return control(broker, "status")["decoded"]["refused"]

    def await_refusals(count: int) -> None:
        wait_for(lambda: control(broker, "status")["decoded"]["dead_letters"] == 1 and refused() == count, "a refusal")

    with Broker(tmp_path / "data", ON) as broker:
        register(broker)
        with born(broker, "Oven") as oven, Wire.connect(broker.port, "press") as press:
            press.publish_done(NBIRTH, nbirth(0, 0, T + 10, metric("Force", 0, 1)))
            oven.publish_done(NDATA, data(1, 180, T + 20))
            await_refusals(1)
            assert forebay("queue", "requeue", "$dead/$sparkplug/decoded", "--data-dir", str(broker.data_dir)).code == 0
            await_refusals(2)
            press.publish_done(NDATA, data(1, 7, T + 30))
            assert 180 not in [row["value"] for _, row in read_until(broker, 7)]
