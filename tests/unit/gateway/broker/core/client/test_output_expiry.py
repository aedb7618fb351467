"""A publisher's expiry empties a subscriber's queue, but not a database's."""

import pytest

from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.common.base.stamp import line_values
from gateway.common.base.value_options import DEFAULTS
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt


def with_expiring_messages(is_output, qos=1):
    rig = DeclaredCollectorRig(NEW._replace(is_output=is_output))
    device = TimedClient(rig.b, "plc", 5, persistent=False)
    for number in range(20):
        device.publish("line/a", b"%d" % number, qos, props=[(mqtt.MESSAGE_EXPIRY, 5)])
    return rig


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("qos", [0, 1])
@pytest.mark.parametrize(("is_output", "count"), [(True, 20), (False, 0)])
def test_only_a_database_gets_messages_after_their_expiry(is_output, count, qos, restarts):
    rig = with_expiring_messages(is_output, qos)
    rig.b.advance(2000)
    if restarts:
        rig.b.crash()
    rig.b.advance(60_000)
    client = rig.connect()
    rig.subscribe(client, "line/#")
    rig.drain(client, 4)
    assert rig.received().get("line/a", []) == list(range(count))


def test_values_that_a_database_has_refused_do_not_expire():
    rig = with_expiring_messages(is_output=True)
    output = rig.connect()
    output.puback(*rig.read(output), code=0x99)
    rig.b.advance(60_000)
    assert rig.b.router.port(DeadLetterPort).count("$collector/historian") == 20


def test_telegraf_with_values_gets_them_after_their_expiry():
    rig = DeclaredCollectorRig(NEW._replace(stamp=line_values(DEFAULTS, "historian", exact_times=True)))
    TimedClient(rig.b, "plc", 5, persistent=False).publish("line/a", b"1", props=[(mqtt.MESSAGE_EXPIRY, 5)])
    rig.b.advance(60_000)
    client = rig.connect()
    rig.subscribe(client, "line/#")
    rig.b.advance(4000)
    (point,) = client.take()
    assert b"value=1" in point
