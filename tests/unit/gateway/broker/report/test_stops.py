"""A planned stop is a gap for the sources that were sending at QoS 0."""

import pytest

from gateway.broker.core.model.presence import RETURN_MS
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.bridge import Bridge
from tests.support.core.core_rig import connect
from tests.support.core.report_rig import ReportRig
from tests.support.sparkplug import spb_bytes


@pytest.fixture
def site():
    site = ReportRig()
    site.collector()
    site.collector("host", "spBv1.0/#")
    site.wait(5000)
    return site


def send(site, topic="line/t", qos=0):
    device = connect(site.b, "press", expiry=0)
    device.put(topic, b"1", qos)
    return device


def reboot(site):
    site.stop()
    site.restart(40_000)


def gaps(report):
    """Return the source and the period of each, without the padding."""
    found = [gap for gap in report["gaps"] if gap["cause"] == "gateway_down"]
    assert not any(gap["open"] for gap in found)
    return [(gap["source"], gap["from"] + 1000, gap["to"] - 1000) for gap in found]


def test_the_gap_lasts_until_the_source_is_back_and_needs_no_acknowledgement(site):
    site.synchronised = True
    send(site)
    site.stop()
    stopped = site.utc
    site.b.now += 40_000
    assert gaps(site.report_from_disk()) == [("line/t", stopped, site.utc)]
    site.restart()
    site.collector()
    site.wait(20_000)
    send(site)
    back = site.utc
    for wait_ms in (2000, 1_800_000):
        site.wait(wait_ms)
        assert gaps(site.report()) == [("line/t", stopped, back)]
        assert [site.report(destination=name)["verdict"] for name in ("historian", "host")] == ["unknown", "complete"]


def test_other_sources_have_no_gap(site):
    send(site, "line/finished").disconnect()
    send(site, qos=1).put("uncollected", b"1", 0)
    reboot(site)
    assert gaps(site.report()) == []


@pytest.mark.parametrize(("silence_ms", "count"), [(20_000, 1), (100_000, 0)])
def test_a_device_that_connects_for_each_value_counts_while_it_keeps_its_rhythm(site, silence_ms, count):
    for pause_ms in (30_000, silence_ms):
        send(site).disconnect()
        site.wait(pause_ms)
    reboot(site)
    assert len(gaps(site.report())) == count


@pytest.mark.parametrize(("evidence", "has_gap"), [("none", True), ("data without a birth", True), ("history", False)])
def test_a_node_at_qos_1_has_a_gap_unless_it_keeps_its_data(site, evidence, has_gap):
    bridge = Bridge(site.b.router.port(BridgePort), [], site.recorder)
    node = connect(site.b, "node", expiry=0)
    node.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(0, 0, site.utc), 0)
    node.put("spBv1.0/g/NDATA/n", spb_bytes.data(1, 0, site.utc, evidence == "history"), 1)
    bridge.run(site.b.now)
    bridge.leave(site.b.now)
    reboot(site)
    node = connect(site.b, "node", expiry=0)
    if evidence == "data without a birth":
        node.put("spBv1.0/g/NDATA/n", spb_bytes.data(2, 0, site.utc), 1)
    node.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(1, 0, site.utc), 0)
    site.wait(2000)
    assert [source for source, _, _ in gaps(site.report())] == ["g/n"] * has_gap


def test_a_queue_at_qos_0_does_not_show_that_nothing_was_lost_at_the_stop(site):
    node = connect(site.b, "node", expiry=0)
    node.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(0, 0, site.utc), 0)
    reboot(site)
    node = connect(site.b, "node", expiry=0)
    node.put("spBv1.0/g/NDATA/n", spb_bytes.data(8, 0, site.utc - 30_000), 0)
    site.wait(2000)
    assert [source for source, _, _ in gaps(site.report())] == ["g/n"]


def test_a_quiet_node_is_interrupted_from_its_last_ping(site):
    bridge = Bridge(site.b.router.port(BridgePort), [], site.recorder)
    node = connect(site.b, "node", expiry=0)
    node.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(0, 0, site.utc), 0)
    site.wait(30_000)
    node.link.send(b"\xc0\x00")
    pinged = site.utc
    site.wait(5000)
    node.drop()
    bridge.run(site.b.now)
    assert [row["from"] for row in site.report()["interruptions"] if row["source"] == "g/n"] == [pinged - 1000]


def test_the_gap_spans_further_stops_before_the_source_is_back(site):
    send(site)
    stopped = site.utc
    for _ in range(7):
        site.wait(2000)
        reboot(site)
    assert gaps(site.report()) == [("line/t", stopped + 2000, site.utc)]


def test_the_end_moves_when_the_clock_is_set_after_the_boot(site):
    send(site)
    site.stop()
    stopped, site.b.era = site.utc, "boot-2 1"
    site.restart(5000)
    site.b.utc_offset_ms += 300_000
    site.tick()
    assert gaps(site.report()) == [("line/t", stopped, site.utc)]


def test_a_polled_input_has_a_gap_unless_its_plc_was_unreachable(site):
    site.recorder.polled_topics = ["line/on", "line/off"]
    for topic in site.recorder.polled_topics:
        site.recorder.presences.plc_answers(topic, site.b.now)
    site.recorder.presences.plc_is_down("line/off", site.b.now)
    stopped = site.utc
    reboot(site)
    site.wait(3000)
    site.recorder.presences.plc_answers("line/on", site.b.now)
    site.tick()
    assert gaps(site.report()) == [("line/on", stopped, site.utc)]


def test_a_source_that_returns_after_any_backoff_was_off_and_extends_no_gap(site):
    send(site)
    reboot(site)
    before = gaps(site.report())
    site.wait(RETURN_MS + 1000)
    send(site, qos=1)
    site.tick()
    reboot(site)
    assert gaps(site.report()) == before
