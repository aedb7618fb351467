"""A collector that acknowledges early gets its backlog only a little faster than the live traffic."""

import pytest

from gateway.broker.core.model.pace import BURST, RATE_MIN
from gateway.common.base.limits import ClientRule
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.engine_rig import come_up, port_of

PACED = NEW._replace(is_paced=True)
BACKLOG = 1500


def catching_up(collector, live_rate, seconds):
    """Return the rig, and the length of the queue after each second."""
    rig = DeclaredCollectorRig(collector)
    rig.publish(qos=1, count=BACKLOG)
    client = rig.connect()
    rig.subscribe(client, "line/#")
    lengths = []
    for _ in range(seconds):
        for _ in range(10):
            if live_rate:
                rig.publish(count=live_rate // 10)
            rig.b.advance(100)
            while pids := rig.read(client):
                client.puback(*pids)
        lengths.append(rig.row()["queue_messages"])
    return rig, lengths


@pytest.mark.parametrize("keep_queue", [True, False])
def test_backlog_alone_goes_out_at_the_lowest_rate(keep_queue):
    _, lengths = catching_up(PACED._replace(keep_queue=keep_queue), live_rate=0, seconds=5)
    assert BACKLOG - lengths[-1] == pytest.approx(BURST + 5 * RATE_MIN, abs=RATE_MIN)


def test_collector_catches_up_although_the_live_traffic_is_above_that_rate():
    rig, lengths = catching_up(PACED, live_rate=3 * RATE_MIN, seconds=9)
    assert lengths[0] > BACKLOG // 2 and lengths[-1] < RATE_MIN
    assert rig.received()["line/a"] == rig.sent["line/a"][: len(rig.received()["line/a"])]


def test_reader_of_an_engine_may_read_twice_the_live_traffic():
    rig = DeclaredCollectorRig(PACED, client_types=[ClientRule("historian", "", True)])
    port_of(rig.b).configure(True, ["line/#"], rig.b.now)
    come_up(rig.b)
    assert port_of(rig.b).drain_rate("historian") == RATE_MIN
    rates = []
    rig.publish(count=400)
    for _ in range(30):
        rig.b.advance(100)
        rates.append(port_of(rig.b).drain_rate("historian"))
    assert (max(rates), rates[-1]) == (800, RATE_MIN)
