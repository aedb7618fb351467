"""A real broker at its limits, seen through its command line, its log and its RSS."""

import json
import os
from contextlib import ExitStack

import pytest

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import output_of
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.system.disks import MIB, leave_behind, status

pytestmark = pytest.mark.no_fork


def test_log_status_and_doctor_report_eviction_and_a_full_retained_quota(tmp_path):
    with Broker(tmp_path / "data", {"store.max_bytes": "2MiB", "store.push_back_s": 0}) as broker:
        leave_behind(broker, name="laptop")
        with Wire.connect(broker.port, "plc", version=5) as plc:
            for number in range(70):
                plc.publish(f"recipe/{number}", os.urandom(20_000), 1, retain=True)
            assert [plc.expect(mqtt.PUBACK)["code"] for _ in range(70)][-1] == 0x97
            for _ in range(100):
                plc.publish_done("t/1", os.urandom(20_000), 1)
        wait_for(lambda: status(broker)["store"]["evicting"], "a full store")
        assert "evicting the oldest messages of laptop" in broker.log()
        assert "messages of laptop are being deleted" in output_of(broker, "status")
        found = {f["code"]: f["what"] for f in json.loads(output_of(broker, "doctor", "--json"))["findings"]}
        assert "laptop" in found["store_full"] and "retained" in found["store_share"]


def test_stalled_subscribers_share_large_payloads_and_get_them_intact(tmp_path):
    with Broker(tmp_path / "data", {"mqtt.max_waiting_bytes": "48MiB"}) as broker, ExitStack() as stack:
        panels = [stack.enter_context(Wire.connect(broker.port, f"panel{n}", version=4 + n % 2)) for n in range(100)]
        for panel in panels:
            panel.subscribe("camera", qos=0)
        before = broker.rss_bytes()
        picture = bytes(range(250)) * 4000
        with Wire.connect(broker.port, "camera") as camera:
            for _ in range(10):
                camera.publish_done("camera", picture, 1)
        assert broker.rss_bytes() - before < 48 * MIB
        for panel in panels[:2]:
            assert {got["payload"] for got in (panel.expect(mqtt.PUBLISH), *panel.quiet(1))} == {picture}
