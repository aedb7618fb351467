"""Live values, through the operations of the page."""

from gateway.common.auth.tokens import OPERATOR
from gateway.common.settings.table import SettingsOrigins
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations import health, values
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for


def test_retained_values_are_marked_as_stored_however_late_they_are_read(tmp_path):
    stored = {}

    def read():
        stored.update((one["source"], one["stored"]) for one in values.read.function(gateway, id, 1e-9)["values"])
        stored.update((one["source"], one["stored"]) for one in values.read.function(gateway, id, 0.01)["values"])
        return stored

    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "plc") as plc:
        for number in range(50):
            plc.publish_done(f"line/{number}", b"1", qos=1, retain=True)
        gateway = Gateway(SettingsOrigins(None, (f"data_dir={broker.data_dir}",)), Caller("test", OPERATOR), print)
        id = values.watch.function(gateway, "line/#")["id"]
        wait_for(lambda: len(read()) == 50, "the retained values do not arrive")
        assert all(stored.values())
        plc.publish_done("line/7", b"2", qos=1, retain=True)
        wait_for(lambda: not read()["line/7"], "a new retained message is not live")
        values.unwatch.function(gateway, id)


def test_watching_is_not_taken_for_a_collector_that_loses_messages(tmp_path):
    with Broker(tmp_path / "data") as broker:
        gateway = Gateway(SettingsOrigins(None, (f"data_dir={broker.data_dir}",)), Caller("test", OPERATOR), print)
        id = values.watch.function(gateway, "#")["id"]
        examined = health.examine(gateway, with_doctor=True)
        values.unwatch.function(gateway, id)
    assert examined.health == {"verdict": "ok", "reasons": []}
    assert [one.code for one in examined.doctor.findings if one.collector] == []


def test_first_answer_has_the_last_value_of_a_topic_that_is_silent(tmp_path):
    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "plc") as plc:
        with Wire.connect(broker.port, "historian", clean=False) as historian:
            historian.subscribe("#", qos=1)
        for topic, payload in (("line/setpoint", b"54"), ("line/setpoint", b"55"), ("office/door", b"1")):
            plc.publish_done(topic, payload, qos=1)
        gateway = Gateway(SettingsOrigins(None, (f"data_dir={broker.data_dir}",)), Caller("test", OPERATOR), print)
        id = values.watch.function(gateway, "line/#")["id"]
        found = values.read.function(gateway, id, 0.01)["values"]
        values.unwatch.function(gateway, id)
    assert [(value["source"], value["value"]) for value in found] == [("line/setpoint", "55")]
