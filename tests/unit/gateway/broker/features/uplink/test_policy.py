"""What an uplink's settings do to its queue."""

from gateway.broker.features.uplink.policy import LIVE
from gateway.common.base.uplink_config import OUT, Rule
from tests.support.core.core_rig import fill, session_of
from tests.support.uplink.uplink_rig import configure, gateway, uplink
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


def test_queueing_of_qos_0_applies_to_a_topic_that_is_in_use():
    settings = uplink(Rule(OUT, "t"))
    b = gateway(settings)
    fill(b, "t", 1, qos=0)
    configure(b, changed(uplink(*settings.rules), queue_qos0=True))
    fill(b, "t", 2, qos=0)
    assert session_of(b, "$uplink/up").backlog_length() == 2


def test_live_first_applies_only_to_its_plain_topics_while_a_backlog_is_sent():
    up = ConnectedUplink(rules=[Rule(OUT, "t"), Rule(OUT, "#", live_first=True)])
    priority = up.session.policy.priority
    assert priority(b"alarm") != LIVE
    up.send(1)
    up.connect()
    assert [priority(topic) == LIVE for topic in (b"alarm", b"t", b"spBv1.0/g/NDATA/e")] == [True, False, False]
    up.peer.link.close()
    assert priority(b"alarm") != LIVE


def test_queue_of_a_removed_uplink_does_not_expire():
    up = ConnectedUplink(max_age_s=2, window=1)
    up.send(3)
    configure(up.b)
    up.b.advance(6000)
    assert up.session.backlog_length() == 3


def test_later_rule_for_the_same_topics_does_not_lower_the_qos():
    b = gateway(uplink(Rule(OUT, "t", qos=2), Rule(OUT, "t", "", "x/", 0)))
    assert session_of(b, "$uplink/up").subscriptions["t"].qos == 2


def test_removed_queue_of_a_former_uplink_does_not_return():
    up = ConnectedUplink()
    up.send(1)
    configure(up.b)
    assert up.b.router.remove_session("$uplink/up", up.b.now)
    assert (up.core.sessions, up.port.orphans(up.b.now)) == ({}, {})
