"""The absences of a node are loss windows, as the record of presence tells them."""

import pytest

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.bridge import Bridge
from gateway.common.settings.table import Settings
from tests.support.core.core_rig import connect
from tests.support.core.report_rig import ReportRig
from tests.support.sparkplug.memory_plant import TOPIC
from tests.support.sparkplug.spb_bytes import nbirth, ndeath


class Site(ReportRig):
    def _started(self, snapshot):
        super()._started(snapshot)
        self.bridge = Bridge(self.b.router.port(BridgePort), snapshot.bridge, self.recorder)
        self.bridge.configure(Settings(), self.b.now)

    def born(self, bd_seq, name="edge"):
        will = (TOPIC.format("NDEATH"), ndeath(bd_seq), 1, False)
        self.edge = connect(self.b, name, version=4, clean=True, will=will)
        self.edge.subscribe("STATE/scada", qos=1)
        self.edge.put(TOPIC.format("NBIRTH"), nbirth(bd_seq, 0, self.utc), 1)
        return self.utc

    def after(self, ms):
        """Return the open loss and the windows."""
        self.bridge.run(self.b.now)
        self.wait(ms)
        (row,) = self.bridge.nodes()
        return row["loss_open"], [(one["why"], one["from_ms"], one["to_ms"]) for one in row["loss_windows"]]


@pytest.mark.parametrize("restarts", [False, True])
def test_a_window_lasts_from_the_last_packet_to_the_next_birth(restarts):
    site = Site()
    left = site.born(0)
    site.after(2000)
    site.edge.drop()
    assert site.after(3000) == ({"from_ms": left, "why": "connection"}, [])
    if restarts:
        site.stop()
        site.restart(4000)
    back = site.born(1)
    assert site.after(1000) == (None, [("connection", left, back)])


@pytest.mark.parametrize("name", ["edge", "another"])
def test_a_half_open_connection_that_is_replaced_gives_a_window(name):
    site = Site()
    left = site.born(0)
    site.after(3000)
    back = site.born(1, name)
    assert site.after(1000) == (None, [("connection", left, back)])


def test_a_crash_of_the_gateway_gives_a_window_of_its_own_cause():
    site = Site()
    left = site.born(0)
    site.after(3000)
    site.restart(4000)
    back = site.born(1)
    ((why, first, last),) = site.after(1000)[1]
    assert (why, first <= left + 3000, last) == ("restart", True, back)


@pytest.mark.parametrize(("state", "causes"), [(b"OFFLINE", ["host_offline"]), (b"ONLINE", []), (b"nonsense", [])])
def test_an_orderly_exit_gives_a_window_only_if_the_nodes_host_is_offline(state, causes):
    site = Site()
    site.put("STATE/scada", state, retain=True)
    site.born(0)
    site.after(1000)
    site.edge.put(TOPIC.format("NDEATH"), ndeath(0), 1)
    site.edge.disconnect()
    site.after(3000)
    site.born(1)
    assert [why for why, *_ in site.after(1000)[1]] == causes
