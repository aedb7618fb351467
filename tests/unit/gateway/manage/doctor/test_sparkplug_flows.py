"""Advice for Sparkplug clients never contradicts the specification."""

import dataclasses

import pytest

from gateway.broker.server.snapshot import Gateway, Snapshot
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.status.diagnostics import Route, Session
from gateway.manage.doctor import sparkplug_flows
from gateway.manage.doctor.finding import finding_of
from tests.support.sparkplug.replay_rig import status_row
from tests.unit.gateway.manage.doctor.scene import HISTORIAN, PLC, case, codes, only, report, scene

NODE = {"node": "g/n", "client_id": PLC, "step": "ingest", "data_qos": 0, "answer": "", "next_step": ""}


def test_edge_node_with_a_clean_session_gives_no_finding() -> None:
    commands = Session(client_id=PLC, persistent=False, subscriptions={"spBv1.0/g/DCMD/n/#": 0})
    death = {"topic": "spBv1.0/g/NDEATH/n", "sparkplug": True}
    assert codes(scene(publisher={"clean": True}, route=death, sessions={PLC: commands})) == []


@pytest.mark.parametrize("state", ["spBv1.0/STATE/scada", "STATE/scada"])
def test_unbuffered_sparkplug_host_gets_the_advice_to_set_primary_host_id(state: str) -> None:
    snapshot = scene(
        collector={"clean": True, "publishes": True, "asked": {"spBv1.0/#": 0}},
        session={"persistent": False, "subscriptions": {"spBv1.0/#": 0}},
        routes=(Route(publisher=HISTORIAN, topic=state, qos=(1,), targets={HISTORIAN: 0, PLC: 1}),),
    )
    found = only(snapshot)
    assert (found.code, found.setting) == ("sparkplug_host_unbuffered", 'primary_host.id = "scada"')
    served = dataclasses.replace(snapshot, replays=({"uplink": None, "primary_host": "scada"},))
    assert not list(map(finding_of, sparkplug_flows.check(case(served))))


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
def test_raw_sparkplug_on_a_plain_uplink_is_reported(filter: str, nodes: object, replayed: bool, warned: bool) -> None:
    session = Session(client_id="$uplink/wan", subscriptions={filter: 1})
    snapshot = scene(sessions={session.client_id: session}, uplinks=({"name": "wan"},), nodes=nodes)
    if replayed:
        snapshot = dataclasses.replace(snapshot, replays=({"uplink": "wan", "primary_host": ""},))
    assert [found.code for found in map(finding_of, sparkplug_flows.check(case(snapshot)))] == [
        "uplink_raw_sparkplug"
    ] * warned


@pytest.mark.parametrize("user", ["scada", "ign"])
@pytest.mark.parametrize("connected", [True, False])
def test_declared_primary_host_may_use_any_client_id(user: str, connected: bool) -> None:
    host, filters = "engine", {"spBv1.0/#": 1}
    targets = {host: 1} if connected else {}
    snapshot = scene(
        collector={"client_id": host, "user": user, "clean": True, "connected": connected, "asked": filters},
        session={"persistent": False, "subscriptions": filters},
        route={"topic": "spBv1.0/g/NDATA/n", "sparkplug": True, "targets": {"$sparkplug/host": 1}},
        routes=(Route(publisher=host, topic="spBv1.0/STATE/scada", qos=(1,), targets=targets),),
        gateway={"collectors": (CollectorRule(user, user, "ignition", ("spBv1.0/#",)),)},
    )
    sessions = snapshot.sessions if connected else {}
    found = report(dataclasses.replace(snapshot, sessions=sessions, replays=(status_row(uplink=None),)))
    assert [finding.code for finding in found.findings] == []
    assert [(flow.publisher, flow.collector, flow.buffered) for flow in found.flows] == [(PLC, host, "yes")]


@pytest.mark.parametrize(("topics", "missing"), [(("spBv1.0/#",), False), (("spBv1.0/#", "line/#"), True)])
def test_unconnected_primary_host_is_reported_only_for_non_sparkplug_topics(
    topics: tuple[str, ...], missing: bool
) -> None:
    gateway = Gateway(collectors=(CollectorRule("scada", "scada", "ignition", topics),))
    assert ("collector_missing" in codes(Snapshot(gateway=gateway, replays=(status_row(uplink=None),)))) is missing


@pytest.mark.parametrize("service", ["decoded", "mapping"])
@pytest.mark.parametrize(
    ("fault", "code", "count"),
    [({"error": "full"}, "waiting", 5), ({"dead_letters": 2}, "dead_letters", 2), ({"dropped": 3}, "dropped", 3)],
)
def test_each_fault_of_a_service_has_its_own_count(service, fault, code, count):
    row = {
        "prefix": "uns",
        "session": "$s",
        "error": None,
        "queued": 5,
        "dead_letters": 0,
        "dropped": 0,
        "mappings": [],
    }
    found = only(dataclasses.replace(scene(), **{service: row | fault}))
    assert found.code == f"{service}_{code}" and found.what.startswith(f"{count} ")


def test_faults_of_a_mapping_name_their_cause():
    uses = [{"name": "good", "last_refusal": ""}, {"name": "bad", "last_refusal": "why", "mixes_tags": "tag"}]
    row = {"session": "m", "error": "", "dead_letters": 1, "dropped": 0, "mappings": uses}
    dead, mixed = map(finding_of, sparkplug_flows.check(case(dataclasses.replace(scene(), mapping=row))))
    assert (dead.why, mixed.what) == ("why", "the mapping bad puts different tags into one metric")
