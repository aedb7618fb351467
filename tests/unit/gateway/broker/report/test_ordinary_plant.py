"""What is a gap in an ordinary plant, and what is none."""

import pytest

from gateway.broker.core.model.outcomes import NOW, UNCERTAIN
from gateway.common.base.limits import Collector
from gateway.common.status.report import describe
from tests.support.core.core_rig import connect
from tests.support.core.report_rig import ReportRig
from tests.support.mqtt import wire_format as mqtt


def causes(site):
    return [gap["cause"] for gap in site.report()["gaps"]]


def test_a_device_that_is_off_misses_qos0_without_a_gap_but_not_acknowledged_messages():
    site = ReportRig()
    site.b.limits.users.devices = {"press"}
    site.reload()
    site.collector("press", "command/#", username="press", expiry=60).disconnect()
    site.put("command/time", qos=0)
    assert (site.report()["verdict"], causes(site)) == ("complete", [])
    site.put("command/recipe")
    site.wait(70_000)
    assert "session_end" in causes(site)


@pytest.mark.parametrize("topic", ["line/Tank #2", "line/\0", "line/" + "a/" * 300])
def test_a_publish_that_is_refused_for_its_topic_leaves_a_gap(topic):
    site = ReportRig(max_topic_levels=20)
    site.collector()
    connect(site.b, "tank").link.send(mqtt.publish(topic, b"1", version=5))
    site.wait(3_600_000)
    assert (site.report()["verdict"], causes(site)) == ("unknown", ["rejected"])


def test_a_stored_gap_of_a_cause_that_no_longer_occurs_is_still_reported():
    site = ReportRig()
    site.collector()
    connect(site.b, "logger", clean=True, expiry=0).publish("line/t", b"1", 0)
    site.b.router.core.outcomes.add_loss(0, "unread", UNCERTAIN, b"line/t", NOW, NOW, 1)
    site.wait(70_000)
    site.stop()
    site.restart()
    assert causes(site) == ["unread", "gateway_down"] and "closed its connection" in describe("unread")


@pytest.mark.parametrize(("topic", "gaps"), [("line/t", ["no_session"]), ("other", [])])
def test_adding_the_user_of_a_collector_keeps_the_gap_of_what_it_has_missed(topic, gaps):
    site = ReportRig()
    limits = site.b.limits
    limits.declared = [Collector("historian", "historian", ("line/#",))]
    limits.users.passwords = set()
    site.reload()
    site.wait(3000)
    site.put(topic)
    site.stop()
    site.restart(1000)
    site.wait(3000)
    limits.users.passwords, limits.users.reserved = {"historian"}, {"historian": "historian"}
    site.reload()
    assert causes(site) == gaps
