"""The doctor's verdict on whether each flow (publisher to collector) is buffered."""

import dataclasses
from typing import Any

import pytest

from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.status.diagnostics import Client, Route, Session
from gateway.manage.doctor.doctor import FLOWS_MAX
from tests.unit.gateway.manage.doctor.scene import HISTORIAN, PLC, report, scene


def test_correct_plant_has_no_findings() -> None:
    found = report(scene())
    assert found.findings == []
    (flow,) = found.flows
    assert (flow.publisher, flow.collector, flow.topics, flow.qos, flow.buffered) == (
        PLC,
        HISTORIAN,
        ("line/1",),
        1,
        "yes",
    )


@pytest.mark.parametrize(
    ("change", "buffered", "because"),
    [
        ({"route": {"qos": (0,)}}, "no", "plc publishes line/1 at QoS 0"),
        (
            {"collector": {"clean": True}, "session": {"persistent": False}},
            "no",
            "historian connects with clean session",
        ),
        ({"session": {"expiry_s": 60}}, "only_while", "only while the destination is offline for less than 60 s"),
        (
            {"publisher": {"clean": True}, "gateway": {"durability": "os"}},
            "only_while",
            "only while the machine has power, and the source is connected",
        ),
        ({"collector": {"keep_alive_s": 0}}, "yes", "the queue covers the outage"),
    ],
)
def test_flow_verdict_says_whether_and_why_it_is_buffered(change: dict[str, Any], buffered: str, because: str) -> None:
    (flow,) = report(scene(**change)).flows
    assert flow.buffered == buffered
    assert flow.because.startswith(because)


def test_topics_with_the_same_publisher_and_collector_form_one_flow() -> None:
    more = tuple(Route(publisher=PLC, topic=f"line/{n}", qos=(1,), targets={HISTORIAN: 1}) for n in range(2, 9))
    (flow,) = report(scene(routes=more)).flows
    assert flow.topic_count == 8
    assert len(flow.topics) == 5


def test_findings_are_unique_and_sorted_by_severity() -> None:
    snapshot = scene(route={"qos": (0,)}, gateway={"durability": "os", "synchronised": False})
    found = report(snapshot)
    assert [f.severity for f in found.findings] == ["error", "warning", "note"]
    assert found.counts() == {"error": 1, "warning": 1, "note": 1}


def test_flow_omits_findings_about_other_clients() -> None:
    other = Route(publisher="plc2", topic="line/9", qos=(0,), targets={HISTORIAN: 1})
    first = scene()
    clients = {**first.clients, "plc2": first.clients[PLC].__class__(client_id="plc2")}
    flows = report(scene(routes=(other,), clients=clients)).flows
    assert {flow.publisher: flow.findings for flow in flows} == {PLC: (), "plc2": ("publish_qos0",)}


@pytest.mark.parametrize(("clients", "buffered"), [(["oven", "press"], "yes"), (["oven", PLC], "no")])
def test_duplicate_node_id_concerns_only_the_flows_of_its_clients(clients: list[str], buffered: str) -> None:
    (flow,) = report(dataclasses.replace(scene(), duplicate_nodes={"g/n": clients})).flows
    assert flow.buffered == buffered


def test_report_omits_buffered_flows_first_when_it_reaches_the_flow_limit() -> None:
    more = tuple(
        Route(publisher=f"p{n}", topic=f"line/{n}", qos=(n % 2,), targets={HISTORIAN: 1}) for n in range(FLOWS_MAX)
    )
    plc = scene().clients[PLC]
    clients = {route.publisher: dataclasses.replace(plc, client_id=route.publisher) for route in more}
    found = report(scene(routes=more, clients=clients))
    assert (len(found.flows), found.flows_left_out) == (FLOWS_MAX, 1)
    assert [flow.buffered for flow in found.flows] == ["no"] * (FLOWS_MAX // 2) + ["yes"] * (FLOWS_MAX // 2)


@pytest.mark.parametrize("default", ["message_expiry", "device_ttl"])
def test_each_flow_is_judged_by_the_expiry_that_applies_to_it(default):
    routes = [
        Route(publisher=PLC, topic=topic, qos=(1,), targets={HISTORIAN: 1}, expiry_s=expiry_s)
        for topic, expiry_s in (("short", 60), ("long", 28_800))
    ]
    flows = report(scene(routes=routes, gateway={f"{default}_s": 60})).flows
    assert {flow.topics[0]: flow.findings for flow in flows} == {
        "line/1": (default,),
        "short": ("publisher_message_expiry",),
        "long": (),
    }


def test_subscription_at_qos0_does_not_affect_the_other_flows():
    assert report(scene(session={"subscriptions": {"line/#": 1, "other": 0}})).flows[0].buffered == "yes"


def test_dashboard_gets_a_verdict_after_the_collectors_but_no_finding():
    found = report(
        scene(
            route={"targets": {"hmi": 1, HISTORIAN: 1}},
            clients={"hmi": Client(client_id="hmi", clean=True)},
            sessions={"hmi": Session(client_id="hmi", persistent=False, subscriptions={"#": 1})},
            gateway={"collectors": (CollectorRule("h", HISTORIAN, "other", ()),)},
        )
    )
    assert ([flow.buffered for flow in found.flows], found.findings) == (["yes", "no"], [])
