"""Findings about a publisher's QoS and offline buffering."""

from typing import Any

import pytest

from gateway.common.status.diagnostics import Client, Route, Session
from tests.unit.gateway.manage.doctor.scene import HISTORIAN, codes, only, report, scene

V5 = {"version": "5.0", "expiry_s": 0xFFFFFFFF}
NDATA = "spBv1.0/g/NDATA/n"


def test_publishing_at_qos_0_is_an_error() -> None:
    found = only(scene(route={"qos": (0,)}))
    assert (found.code, found.severity, found.setting, found.machine) == (
        "publish_qos0",
        "error",
        "QoS = 1",
        "plc at 10.0.0.1",
    )
    assert "collector_away" in found.loses


def test_upgraded_qos_0_can_be_lost_only_before_it_reaches_the_gateway() -> None:
    found = only(scene(route={"qos": (0,)}, gateway={"upgrade_qos": True}))
    assert (found.severity, found.loses) == ("warning", ("gateway_down", "dead_link"))
    kept = only(scene(route={"qos": (0,)}, gateway={"store_qos0": True}))
    assert "collector_away" not in kept.loses


def test_only_the_qos_0_topic_of_a_publisher_is_unbuffered() -> None:
    other = Route(publisher="plc", topic="line/2", qos=(0,), targets={HISTORIAN: 1})
    found = report(scene(routes=(other,)))
    assert [f.topic for f in found.findings] == ["line/2"]
    assert {flow.topics[0]: flow.buffered for flow in found.flows} == {"line/1": "yes", "line/2": "no"}


def test_sparkplug_qos_0_is_buffered_once_it_reaches_the_gateway() -> None:
    route = {"topic": NDATA, "qos": (0,), "sparkplug": True}
    found = only(scene(route=route))
    assert (found.code, found.severity, found.loses) == ("sparkplug_qos0", "note", ("gateway_down", "dead_link"))
    (flow,) = report(scene(route=route)).flows
    assert (flow.qos, flow.buffered) == (1, "only_while")
    off = only(scene(route={**route, "sparkplug": False}, gateway={"bridge": False}))
    assert (off.code, off.setting) == ("sparkplug_not_raised", "bridge.enabled = true")
    assert codes(scene(route=route, gateway={"bridge_elide": True})) == ["bridge_elide", "sparkplug_qos0"]


def test_node_guarantee_level_is_reported() -> None:
    route = {"topic": NDATA, "qos": (0,), "sparkplug": True}
    node = {
        "node": "g/n",
        "client_id": "n1",
        "step": "ingest",
        "data_qos": 0,
        "answer": "It may lose 45 s.",
        "next_step": "run a probe",
        "is_measured": True,
    }
    found = only(scene(route=route, nodes=(node,)))
    assert (found.why, found.setting) == ("It may lose 45 s.", "run a probe")
    stores = only(scene(route=route, nodes=({**node, "step": "native"},)))
    assert stores.loses == ()
    other = only(scene(route=route, nodes=({**node, "node": "g/other"},)))
    assert "ladder" in other.setting
    at_qos1 = only(scene(route=route | {"qos": (1,)}, nodes=({**node, "data_qos": 1},)))
    assert (at_qos1.code, at_qos1.severity, at_qos1.why) == ("sparkplug_unbuffered", "warning", "It may lose 45 s.")
    assert at_qos1.loses


@pytest.mark.parametrize(
    ("publisher", "code", "setting"),
    [
        ({"clean": True}, "publisher_clean_session", "clean session = false"),
        ({**V5, "expiry_s": 0}, "publisher_clean_session", "session expiry interval = 28800 (s) or more"),
        ({"assigned": True}, "publisher_random_id", "a fixed client id"),
        (
            {**V5, "message_expiry_s": 60},
            "publisher_message_expiry",
            "message expiry interval = 28800 (s) or more, or none",
        ),
        ({"client_id": "nodered_line1", "clean": True}, "publisher_drops_offline", "keep alive = 0"),
        ({"keep_alive_s": 0}, "keep_alive_off", "keep alive = 30 s"),
        ({"keep_alive_s": 600}, "keep_alive_long", "keep alive = 30 s"),
    ],
)
def test_publisher_that_loses_messages_while_offline_is_reported(
    publisher: dict[str, Any], code: str, setting: str
) -> None:
    found = only(scene(publisher=publisher))
    assert (found.code, found.setting, found.where) == (code, setting, "publisher")


def test_publisher_without_offline_buffer_gets_no_keep_alive_finding() -> None:
    found = only(scene(publisher={"client_id": "nodered_line1", "keep_alive_s": 0}))
    assert (found.code, found.severity) == ("publisher_drops_offline", "note")


def test_library_that_always_buffers_gets_no_clean_session_finding() -> None:
    assert codes(scene(publisher={"client_id": "mqttjs_line1", "clean": True})) == []


def test_collector_with_keep_alive_off_is_reported() -> None:
    found = only(scene(collector={"keep_alive_s": 0}))
    assert (found.code, found.where, found.loses) == ("keep_alive_off", "collector", ())


def test_collector_with_too_small_a_maximum_packet_size_is_reported() -> None:
    found = only(scene(publisher={"largest": 5000}, collector={**V5, "max_packet": 4096}))
    assert (found.code, found.setting) == ("collector_max_packet", "maximum packet size = 10000 or more")


def test_topic_without_subscribers_gives_a_finding_of_severity_note() -> None:
    other = Route(publisher="plc", topic="spare/1", qos=(1,), targets={})
    found = report(scene(routes=(other,)))
    assert [(f.code, f.severity) for f in found.findings] == [("no_subscriber", "note")]
    assert found.flows[0].buffered == "yes"


def test_ended_connections_with_assigned_ids_count_as_the_latest() -> None:
    clients = {
        name: Client(
            client_id=name, peer=f"{host}:1", assigned=True, clean=True, publishes=True, connected=False, since_ms=age
        )
        for name, host, age in (("a", "10.0.0.7", 3), ("b", "10.0.0.7", 1), ("c", "10.0.0.7", 2), ("d", "10.0.0.8", 5))
    }
    routes = [Route(publisher=name, topic=f"line/{name}", qos=(1,), targets={HISTORIAN: 1}) for name in clients]
    found = report(scene(clients=clients, routes=routes))
    assert [one.publisher for one in found.findings] == ["b", "d"]
    assert {flow.publisher: flow.topic_count for flow in found.flows} == {"b": 3, "d": 1, "plc": 1}


@pytest.mark.parametrize(
    ("client", "is_gateway"),
    [({}, False), ({"is_gateway": True}, True), ({"client_id": "forebay-0123456789ab-central"}, True)],
)
def test_a_line_gateway_may_subscribe_to_its_own_heartbeat_topic_at_qos_0(client: Any, is_gateway: bool) -> None:
    filters = {"line/#": 1, "beats/line-4": 0}
    found = codes(scene(collector=client | {"asked": filters}, session={"subscriptions": filters}))
    assert found == ([] if is_gateway else ["subscription_qos0"])


@pytest.mark.parametrize(
    ("publisher", "topic", "severity"),
    [
        ({"since_ms": 10**7}, "a", "error"),
        ({"connected": False, "since_ms": 899_999}, "a", "error"),
        ({"connected": False, "since_ms": 900_000}, "a", "warning"),
        ({"all_denied": False}, "a", "warning"),
        ({}, "spBv1.0/g/NCMD/n", "warning"),
    ],
)
def test_denial_is_an_error_if_a_recent_device_loses_all_its_data(publisher, topic, severity):
    found = only(scene(publisher={"all_denied": True} | publisher, route={"closed": True, "topic": topic}))
    assert (found.severity, found.found.raises_alarm) == (severity, severity == "error")


@pytest.mark.parametrize(
    "plant",
    [
        {"route": {"closed": True, "topic": "$SYS/a"}},
        {"route": {"closed": True}, "publisher": {"client_id": "mosq-1"}},
        {"route": {"qos": (0,)}, "publisher": {"client_id": "mosq-1"}},
        {"route": {"qos": (0,), "topic": "spBv1.0/g/NCMD/n"}},
        {"route": {"expiry_s": 28_800}},
        {"route": {"expiry_s": -1}, "publisher": {"message_expiry_s": 1}},
        {"collector": {"max_packet": 100}},
        {"publisher": {"connected": False, "keep_alive_s": 0}},
        {
            "route": {"topic": NDATA, "qos": (0, 1), "sparkplug": True},
            "nodes": [{"node": "g/n", "client_id": "plc", "data_qos": 1, "step": "device"}],
        },
        {
            "route": {"topic": NDATA, "sparkplug": True},
            "routes": [
                Route(publisher="plc", topic="spBv1.0/g/NBIRTH/n", qos=(0,), sparkplug=True, targets={HISTORIAN: 1})
            ],
        },
    ],
)
def test_harmless_traffic_has_no_finding(plant):
    assert codes(scene(**plant)) == []


def test_qos0_is_lost_only_for_the_collector_that_does_not_queue_it():
    mes = Session(client_id="mes", subscriptions={"line/#": 1}, queues_qos0=True)
    found = report(scene(route={"qos": (0, 1), "targets": {HISTORIAN: 1, "mes": 1}}, sessions={"mes": mes}))
    assert [(flow.collector, flow.qos, flow.buffered) for flow in found.flows] == [
        (HISTORIAN, 0, "no"),
        ("mes", 1, "only_while"),
    ]


def test_long_keep_alive_names_the_time_until_a_failure_is_detected():
    assert (
        "after 20 min (keep alive x 2)"
        in only(scene(publisher={"keep_alive_s": 600}, gateway={"keep_alive_percent": 200})).why
    )


@pytest.mark.parametrize("difference", [{"user": "other"}, {"connected": True}, {"assigned": False}, {"clean": True}])
def test_different_publishers_of_one_host_stay_apart(difference):
    alike = {"peer": "10.0.0.1:1", "assigned": True, "publishes": True, "connected": False}
    route = Route(publisher="b", topic="line/b", qos=(1,), targets={HISTORIAN: 1})
    plant = scene(
        publisher={"assigned": True}, clients={"b": Client(client_id="b", **alike | difference)}, routes=[route]
    )
    assert {flow.publisher for flow in report(plant).flows} == {"plc", "b"}


@pytest.mark.parametrize(("seconds", "expected"), [(90, []), (91, ["keep_alive_long"])])
def test_keep_alive_is_long_only_above_the_threshold(seconds: int, expected: list[str]) -> None:
    assert codes(scene(publisher={"keep_alive_s": seconds}), keep_alive_s=90) == expected


@pytest.mark.parametrize(("topics", "text"), [("abc", "a, b, c"), ("abcde", "a, b, c and 2 more")])
@pytest.mark.parametrize("name", [HISTORIAN, "forgotten"])
def test_denied_topics_of_a_collector_or_a_forgotten_client_are_only_a_warning(name, topics, text):
    routes = [Route(publisher=name, topic=topic, qos=(1,), targets={}, closed=True) for topic in topics]
    found = only(scene(collector={"all_denied": True}, routes=routes))
    assert (found.severity, found.topic) == ("warning", text)


def test_topic_without_subscribers_is_not_said_to_be_discarded() -> None:
    (found,) = report(scene(routes=(Route(publisher="plc", topic="spare/1", qos=(1,), targets={}),))).findings
    assert "history" in found.why and "resend" in found.setting
