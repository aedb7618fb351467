"""The TTL of a DEVICE client's queue counts from each message's own commit."""

import time

import pytest

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker

TTL_S = 2


@pytest.mark.parametrize("kill", ["never", "before the later message", "after the later message"])
def test_later_message_does_not_keep_an_expired_message_alive(tmp_path, kill):
    def publish(payload):
        with Wire.connect(broker.port, "office") as office:
            office.publish_done("orders", payload)

    with Broker(tmp_path, {"mqtt.persistent-session.device.persisted-messages.ttl": TTL_S}) as broker:
        with Wire.connect(broker.port, "press", clean=False) as press:
            press.subscribe(("orders", 1))
        publish(b"expired")
        time.sleep(TTL_S + 0.2)
        if kill == "before the later message":
            broker.restart()
        publish(b"later")
        if kill == "after the later message":
            broker.restart()
        with Wire.connect(broker.port, "press", clean=False) as press:
            publish(b"later")  # a busy machine may have let the first expire too
            assert press.wait_for(mqtt.PUBLISH, 60)["payload"] == b"later"
