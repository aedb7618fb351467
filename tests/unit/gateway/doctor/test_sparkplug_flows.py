"""Advice for Sparkplug clients never contradicts the specification."""

import dataclasses

import pytest

from gateway.doctor import sparkplug_flows
from gateway.doctor.snapshot import Route, Session
from tests.unit.gateway.doctor.scene import HISTORIAN, PLC, case, codes, only, scene

NODE = {"node": "g/n", "client_id": PLC, "step": "ingest", "remains": "", "why": (), "advice": []}


def test_an_edge_node_keeps_its_clean_session() -> None:
    commands = Session(client_id=PLC, persistent=False, subscriptions={"spBv1.0/g/DCMD/n/#": 0})
    death = {"topic": "spBv1.0/g/NDEATH/n", "sparkplug": True}
    assert codes(scene(publisher={"clean": True}, route=death, sessions={PLC: commands})) == []


@pytest.mark.parametrize("state", ["spBv1.0/STATE/scada", "STATE/scada"])
def test_a_host_is_told_of_the_replay_instead(state: str) -> None:
    snapshot = scene(
        collector={"clean": True, "publishes": True, "asked": {"spBv1.0/#": 0}},
        session={"persistent": False, "subscriptions": {"spBv1.0/#": 0}},
        routes=(Route(publisher=HISTORIAN, topic=state, qos=(1,), targets={HISTORIAN: 0, PLC: 1}),),
    )
    found = only(snapshot)
    assert (found.code, found.setting) == ("sparkplug_host_unbuffered", 'primary_host.id = "scada"')
    served = dataclasses.replace(snapshot, replays=({"uplink": None, "primary_host": "scada"},))
    assert not list(sparkplug_flows.check(case(served)))


@pytest.mark.parametrize(
    ("filter", "nodes", "replayed", "warned"),
    [
        ("spBv1.0/#", (), False, True),
        ("#", (NODE,), False, True),
        ("#", (), False, False),
        ("line/#", (NODE,), False, False),
        ("spBv1.0/#", (NODE,), True, False),
    ],
)
def test_raw_sparkplug_on_a_plain_uplink(filter: str, nodes: object, replayed: bool, warned: bool) -> None:
    session = Session(client_id="$uplink/wan", subscriptions={filter: 1})
    snapshot = scene(sessions={session.client_id: session}, uplinks=({"name": "wan"},), nodes=nodes)
    if replayed:
        snapshot = dataclasses.replace(snapshot, replays=({"uplink": "wan", "primary_host": ""},))
    assert [found.code for found in sparkplug_flows.check(case(snapshot))] == ["uplink_raw_sparkplug"] * warned
