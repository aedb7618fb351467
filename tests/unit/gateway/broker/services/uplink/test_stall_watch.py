"""When a connection counts as stalled."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.services.uplink.health import Traffic
from gateway.broker.services.uplink.link import Link
from gateway.broker.services.uplink.stall_watch import StallWatch
from gateway.common.base.uplink_config import Activity, Login

ROW = SimpleNamespace(name="up", heartbeat_ms=10_000, keep_alive_s=60, ack_timeout_ms=30_000)


class Rig:
    def __init__(self):
        self.site, self.log, self.now = Mock(), Mock(), 0
        self.watch = StallWatch(self.site, self.log, 0)
        self.connect("main")

    def connect(self, remote):
        self.link = Link(Mock(candidate=None, traffic=Traffic), Login("up", remote, "edge"), remote, 0)
        self.link.login.beat_topic = "beat"
        self.watch.connected(self.link, self.now)

    def is_stalled_at(self, now, waiting=False):
        self.now = now
        self.watch.beat_if_due(ROW, self.link, now)
        self.watch.observe(ROW, self.link, Activity(waiting=waiting, pongs=1), False, now)
        return self.watch.stalled


@pytest.mark.parametrize(
    ("waiting", "after_ms", "reason"), [(False, 10_000, "did not come back"), (True, 30_000, "no message was accepted")]
)
def test_a_stall_is_logged_once_with_its_reason(waiting, after_ms, reason):
    rig = Rig()
    assert [rig.is_stalled_at(now, waiting) for now in (0, after_ms - 1, after_ms, 90_000)] == [
        False,
        False,
        True,
        True,
    ]
    [warning] = rig.log.warn.call_args_list
    assert reason in warning.args[0]


def test_only_a_heartbeat_of_this_process_ends_a_stall():
    rig = Rig()
    rig.is_stalled_at(0)
    rig.watch.on_beat(rig.link, b"earlier 1")
    assert rig.is_stalled_at(10_000)
    rig.watch.on_beat(rig.link, rig.site.turn.router.port(UplinkPort).beat.call_args.args[1])
    assert not rig.is_stalled_at(11_000)


@pytest.mark.parametrize("has_echoed", [False, True])
def test_a_bridge_misses_heartbeats_only_if_one_has_ever_returned(has_echoed):
    rig = Rig()
    rig.link.login.bridge, rig.link.forwards = True, has_echoed
    assert [rig.is_stalled_at(now) for now in (0, 10_000)] == [False, has_echoed]


@pytest.mark.parametrize(("remote", "is_stalled"), [("main", True), ("standby", False)])
def test_only_another_broker_gets_a_new_timeout(remote, is_stalled):
    rig = Rig()
    assert [rig.is_stalled_at(now) for now in (0, 10_000)] == [False, True]
    rig.connect(remote)
    assert rig.is_stalled_at(11_000) == is_stalled
