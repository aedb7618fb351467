"""A lost message makes the period of its values incomplete, also if it has arrived at another time."""

import json
import time

import pytest

from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.memory_output import Database

LAG_MS = 3 * 3_600_000


@pytest.mark.parametrize("loss", ["refused", "dropped"])
def test_period_of_a_lost_value_is_incomplete_until_it_is_resent(tmp_path, loss):
    def send(topic, name, lag_ms):
        payload = {name: 1, "timestamp": gateway.machine.utc_ms - lag_ms}
        with gateway.wire("device") as device:
            device.publish_done(topic, json.dumps(payload).encode())
        time.sleep(10)

    def verdict_at(moment, source):
        period = f"--since {moment - 60_000} --until {moment + 60_000}"
        return gateway.json(f"report {period} --destination db --source {source}")["verdict"]

    def topics_with_gap_at(moment):
        gaps = [gap for batch in database.facts for gap in batch.gaps if gap.kind == "gap"]
        return {gap.topic for gap in gaps if gap.since <= moment <= (gap.until or moment)}

    database = Database()
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"')
    with virtual_outputs(lambda *_: [database]), VirtualGateway(tmp_path) as gateway:
        gateway.run("output add influxdb db http://db.invalid --database plant -t 'hall/#'")
        send("hall/logger", "first", 0)
        gateway.machine.skip(8 * 3600)
        time.sleep(10)
        measured = gateway.machine.utc_ms - LAG_MS
        if loss == "dropped":
            gateway.run("output pause db")
        send("hall/logger", "bad", LAG_MS)
        send("hall/press", "good", 0)
        if loss == "dropped":
            gateway.run("queue drop db --yes")
            gateway.run("output resume db")
        time.sleep(80)
        gateway.machine.skip(4 * 3600)
        time.sleep(80)
        assert verdict_at(measured, "hall/logger") == "incomplete"
        assert verdict_at(measured, "hall/press") != "incomplete"
        assert verdict_at(measured - LAG_MS, "hall/logger") != "incomplete"
        assert topics_with_gap_at(measured) == {"hall/logger"}

        database.refuses = ("none",)
        gateway.run("resend db --since 6h", code=None)
        time.sleep(80)
        assert verdict_at(measured, "hall/logger") != "incomplete"


@pytest.mark.parametrize(
    ("lags_before_s", "lags_after_s", "later_s"),
    [
        pytest.param([0] * 10, [0], 30, id="right clock"),
        pytest.param([120] * 10, [120], 30, id="clock behind"),
        pytest.param([20] * 10, [20], 30, id="clock a little behind"),
        pytest.param([120] * 10, [0], 30, id="clock set meanwhile"),
        pytest.param([0] * 10, range(840, -1, -60), 30, id="buffer afterwards"),
        pytest.param([86_400, *[0] * 10], [0], 30, id="one old value"),
    ],
)
def test_interruption_begins_when_the_next_reading_was_due(tmp_path, lags_before_s, lags_after_s, later_s):
    def send(device, lag_s):
        payload = {"n": 1, "timestamp": gateway.machine.utc_ms - 1000 * lag_s}
        device.publish_done("hall/press", json.dumps(payload).encode())

    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"')
    database = Database()
    with virtual_outputs(lambda *_: [database]), VirtualGateway(tmp_path) as gateway:
        gateway.run("output add influxdb db http://db.invalid --database plant -t 'hall/#'")
        gateway.machine.skip(3600 - gateway.machine.utc_ms // 1000 % 3600)
        press = gateway.wire("press")
        for lag_s in lags_before_s:
            time.sleep(30)
            send(press, lag_s)
        died_at = gateway.machine.utc_ms
        press.close()
        time.sleep(900)
        press = gateway.wire("press")
        for lag_s in lags_after_s:
            send(press, lag_s)
        time.sleep(80)
    since = min(gap.since for batch in database.facts for gap in batch.gaps if gap.cause == "connection")
    assert (since - died_at) / 1000 == pytest.approx(later_s, abs=3)


def test_lost_message_that_only_repeats_an_old_value_leaves_the_past_complete(tmp_path):
    def send():
        now = gateway.machine.utc_ms
        values = [{"id": "setpoint", "v": 5, "q": True, "t": began}, {"id": "speed", "v": 7, "q": True, "t": now}]
        with gateway.wire("device") as device:
            device.publish_done("hall/press", json.dumps({"timestamp": now, "values": values}).encode())
        time.sleep(80)

    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"')
    database = Database()
    with virtual_outputs(lambda *_: [database]), VirtualGateway(tmp_path) as gateway:
        gateway.run("output add influxdb db http://db.invalid --database plant -t 'hall/#'")
        began = gateway.machine.utc_ms
        send()
        gateway.machine.skip(20 * 3600)
        gateway.run("output pause db")
        send()
        gateway.run("queue drop db --yes")
        gateway.run("output resume db")
        time.sleep(80)
        assert gateway.json("report --since 10m")["verdict"] == "incomplete"
        assert gateway.json("report --since 10h --until 3h")["verdict"] != "incomplete"
