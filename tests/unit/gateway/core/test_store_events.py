"""Actions that wait for a commit continue once it is on disk, and not before."""

from tests.support.core.core_rig import broker, connect, core_of, session_of
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt


def test_acknowledgements_leave_with_their_commit_and_in_order() -> None:
    b = broker()
    connect(b, "away").subscribe("t", qos=1)
    giver = TimedClient(b, "giver")
    b.hold()
    first = [giver.publish("t"), giver.publish("t")]
    assert giver.come() == []
    b.release_one()
    assert giver.pids(mqtt.PUBACK) == first[:1]
    b.release()
    assert giver.pids(mqtt.PUBACK) == first[1:]


def test_packet_ids_may_be_used_when_their_block_is_on_disk() -> None:
    b = broker()
    connect(b, "s")
    s = session_of(b, "s")
    assert s.packet_ids.end == s.packet_ids.wanted > 0


def test_disconnected_client_gets_nothing() -> None:
    b = broker()
    connect(b, "away").subscribe("t", qos=1)
    giver = TimedClient(b, "giver")
    b.hold()
    giver.publish("t")
    giver.drop()
    b.release()
    assert core_of(b).log.durable_commit == b.store.numbers[-1]
