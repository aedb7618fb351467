"""Findings about sessions that do not survive an outage, or belong to another client."""

import dataclasses
from typing import Any

import pytest

from gateway.common.base.value_options import DEFAULTS
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.status.diagnostics import Client, Session
from tests.unit.gateway.manage.doctor.scene import HISTORIAN, codes, only, report, scene

V5 = {"version": "5.0", "expiry_s": 0xFFFFFFFF}


@pytest.mark.parametrize(
    ("collector", "session", "code", "setting", "loses"),
    [
        ({"clean": True}, {"persistent": False}, "collector_clean_session", "clean session = false", "collector_away"),
        (
            {**V5, "clean": True, "expiry_s": None},
            {"persistent": False},
            "collector_clean_session",
            "clean start = 0, with session expiry interval = 28800 (s) or more",
            "collector_away",
        ),
        (
            {**V5, "expiry_s": 0},
            {"persistent": False},
            "collector_no_expiry",
            "session expiry interval = 28800 (s) or more",
            "collector_away",
        ),
        ({**V5, "clean": True}, {}, "collector_clean_start", "clean start = 0", "collector_away"),
        (
            {**V5, "expiry_s": 60},
            {"expiry_s": 60},
            "collector_expiry",
            "session expiry interval = 28800 (s) or more",
            "collector_away_too_long",
        ),
        ({}, {"expiry_s": 60}, "session_expiry", 'mqtt.session_expiry_interval = "8h"', "collector_away_too_long"),
        (
            {"client_id": "Telegraf-Consumer-Ab3x9"},
            {},
            "collector_random_id",
            'a unique client_id = "..."',
            "collector_away",
        ),
        ({"assigned": True}, {}, "collector_random_id", "a fixed client id", "collector_away"),
        (
            {"asked": {"line/#": 0x87}, "user": "h"},
            {},
            "subscription_refused",
            "forebay acl allow --user h read 'line/#'",
            "always",
        ),
        ({"asked": {"line/#": 0x97}}, {}, "subscription_refused", "mqtt.max_subscriptions", "always"),
        ({"asked": {"line/#": 1, "line/#/x": 0x80}}, {}, "subscription_refused", "topics", "always"),
    ],
)
def test_non_persistent_collector_session_is_reported(
    collector: dict[str, Any], session: dict[str, Any], code: str, setting: str, loses: str
) -> None:
    found = only(scene(collector=collector, session=session))
    assert (found.code, found.setting, found.severity) == (code, setting, "error")
    assert loses in found.loses
    assert found.machine in ("this gateway", f"{found.collector} at 10.0.0.2")


@pytest.mark.parametrize(
    ("asked", "denied", "step"),
    [
        ("line/#", "#", "remove the rule that denies '#': forebay acl list shows it"),
        ("$share/g/line/#", "line/secret", "remove the rule that denies line/secret: forebay acl list shows it"),
        ("line/#", "line/secret", "forebay acl allow read 'line/#'"),  # only that topic would be withheld
        ("$share/g/line/#", "other", "forebay acl allow read 'line/#'"),  # a rule cannot have $share
    ],
)
def test_an_allow_rule_is_offered_only_if_no_deny_rule_overrides_it(asked, denied, step):
    refused = scene(collector={"asked": {"line/#": 1, asked: 0x87}})
    found = only(dataclasses.replace(refused, unreadable={HISTORIAN: [denied]}))
    assert (found.code, found.setting) == ("subscription_refused", step)


def test_early_acknowledging_collector_is_reported_as_safe_only_while_it_runs() -> None:
    for drain_rate, severity in ((0, "warning"), (100, "note")):
        found = report(scene(collector={"client_id": "node-red-line"}, session={"drain_rate": drain_rate}))
        assert [(f.code, f.severity) for f in found.findings] == [("collector_acknowledges_early", severity)]
        assert [(flow.buffered, flow.loses) for flow in found.flows] == [("only_while", ("collector_killed",))]


def test_paced_collector_that_acknowledges_early_is_only_a_note() -> None:
    rule = CollectorRule(name="red", client_id="node-red-line", product="node-red", topics=())
    declared = scene(collector={"client_id": rule.client_id}, gateway={"collectors": (rule,)})
    for paced, severity in ((frozenset(), "warning"), (frozenset({"red"}), "note")):
        findings = report(dataclasses.replace(declared, paced=paced)).findings
        assert [found.severity for found in findings if found.code == "collector_acknowledges_early"] == [severity]


def test_drain_rate_below_the_traffic_rate_is_reported() -> None:
    roomy = {"store_max": 1 << 39}
    assert codes(scene(session={"drain_rate": 100, "rate": 150.0}, gateway=roomy)) == ["drain_slow"]
    assert codes(scene(session={"drain_rate": 100, "rate": 50.0}, gateway=roomy)) == []


def test_declared_collector_without_a_subscription_is_reported() -> None:
    declared = {"collectors": (CollectorRule("h", HISTORIAN, "other", ("line/#",)),)}
    found = codes(
        scene(collector={"asked": {}}, session={"subscriptions": {}}, route={"targets": {}}, gateway=declared)
    )
    assert "subscription_missing" in found


def test_subscriber_of_decoded_topics_counts_as_collector_of_a_sparkplug_flow() -> None:
    route = {"topic": "spBv1.0/g/NDATA/e", "sparkplug": True, "targets": {"$sparkplug/decoded": 1}}
    decoded = {"prefix": "uns", "session": "$sparkplug/decoded", "error": None, "dead_letters": 0, "dropped": 0}
    for topic, collectors in (("uns/g/#", [HISTORIAN]), ("uns/other/#", [])):
        plant = scene(collector={"asked": {topic: 1}}, session={"subscriptions": {topic: 1}}, route=route)
        assert [flow.collector for flow in report(dataclasses.replace(plant, decoded=decoded)).flows] == collectors


def test_session_expiry_capped_by_the_gateway_is_reported() -> None:
    found = only(scene(collector=V5, session={"expiry_s": 3600}, gateway={"max_session_expiry_s": 3600}))
    assert (found.code, found.where) == ("session_expiry_capped", "gateway")
    assert found.setting == 'mqtt.max_session_expiry_interval = "8h"'
    assert found.only_while == "the destination is offline for less than 60 min"


def test_session_expiry_covering_the_outage_gives_no_finding() -> None:
    assert codes(scene(collector={**V5, "expiry_s": 3600}, session={"expiry_s": 3600}), outage_s=3600) == []


def test_session_expiry_granted_by_a_gateway_rule_gives_no_finding() -> None:
    assert codes(scene(collector={**V5, "expiry_s": 0}, session={"granted_s": 604_800, "expiry_s": 604_800})) == []


@pytest.mark.parametrize("gateway", [{"upgrade_qos": True}, {"store_qos0": True}, {}])
def test_qos_0_subscription_is_reported_unless_the_gateway_compensates(gateway: dict[str, Any]) -> None:
    snapshot = scene(session={"subscriptions": {"line/#": 0}}, gateway=gateway)
    assert codes(snapshot) == ([] if gateway else ["subscription_qos0"])


def test_advice_uses_the_setting_names_of_the_collector_product() -> None:
    declared = CollectorRule("h", HISTORIAN, "factry", ())
    found = only(scene(session={"subscriptions": {"line/#": 0}}, gateway={"collectors": (declared,)}))
    assert found.setting == "QoS = 1"


def test_shared_group_without_a_persistent_member_is_reported() -> None:
    share = "$share/g/line/#"
    group = Session(client_id=share, kind="group", persistent=False, subscriptions={"line/#": 1}, members=(HISTORIAN,))
    snapshot = scene(
        collector={"clean": True, "asked": {share: 1}},
        session={"persistent": False, "subscriptions": {share: 1}},
        route={"targets": {share: 1}},
        sessions={share: group},
    )
    found = only(snapshot)
    assert (found.code, found.machine) == ("group_not_persistent", HISTORIAN)


def test_abandoned_session_is_reported() -> None:
    old = Client(client_id="historian-old", peer="10.0.0.2:1", connected=False, since_ms=5000, asked={"line/#": 1})
    left = Session(client_id="historian-old", connected=False, subscriptions={"line/#": 1}, queued=7)
    snapshot = scene(clients={"historian-old": old}, sessions={"historian-old": left})
    found = only(snapshot)
    assert (found.code, found.where, found.setting) == (
        "orphan_session",
        "gateway",
        "forebay sessions remove historian-old",
    )
    assert found.loses == ()


@pytest.mark.parametrize(
    ("client_id", "command"),
    [
        ("a b", "forebay sessions remove 'a b'"),
        ("-x", "forebay sessions remove -- -x"),
        ("'; rm x", "forebay sessions remove ''\"'\"'; rm x'"),
    ],
)
def test_client_id_is_quoted_in_suggested_commands(client_id: str, command: str) -> None:
    old = Client(client_id=client_id, peer="10.0.0.2:1", connected=False, since_ms=5000)
    left = Session(client_id=client_id, connected=False, subscriptions={"line/#": 1})
    assert only(scene(clients={client_id: old}, sessions={client_id: left})).setting == command


def test_offline_collector_is_not_reported_as_abandoned() -> None:
    assert codes(scene(collector={"connected": False}, session={"connected": False})) == []


def test_subscription_no_longer_requested_is_reported_as_stale() -> None:
    stale = scene(session={"subscriptions": {"line/#": 1, "old/#": 1}})
    assert only(stale).code == "subscription_stale"
    silent = scene(collector={"asked": {}}, session={"subscriptions": {"line/#": 1, "old/#": 1}})
    assert codes(silent) == [], "who comes back to its session need not ask again"
    held = {"line/#": 1, "a/#": 1, "b/#": 1}
    assert codes(scene(session={"subscriptions": held})) == [], "it came back, and asked for one more"
    many = scene(collector={"asked_more": True}, session={"subscriptions": {"line/#": 1, "old/#": 1}})
    assert codes(many) == [], "of too many not all are remembered"


def test_collector_that_does_not_acknowledge_is_reported() -> None:
    session = {"inflight": 32, "queued": 500, "unacked_ms": 61_000}
    assert only(scene(session=session)).code == "collector_stuck"
    found = only(scene(session={**session, "unacked_ms": 9_000}))
    assert (found.code, found.setting) == ("window_small", "mqtt.max_inflight = 1000")
    assert codes(scene(session={**session, "unacked_ms": 100})) == []


@pytest.mark.parametrize(
    ("declared", "window", "fix"),
    [
        (None, 1000, "mqtt.max_inflight = 4000"),
        ({}, 1000, "forebay collector set historian --max-inflight=4000, then reconnect it"),
        ({}, 20_000, "its log, and a smaller batch size or flush interval"),
    ],
)
def test_fix_for_a_full_window_never_repeats_the_present_one(declared, window, fix) -> None:
    rows = () if declared is None else (CollectorRule("historian", HISTORIAN, "other", ("line/#",), **declared),)
    session = {"window": window, "inflight": window, "queued": 50 * window, "unacked_ms": 400}
    assert only(scene(gateway={"collectors": rows}, session=session)).setting == fix


def test_session_that_has_not_connected_since_the_start_is_not_called_abandoned() -> None:
    left = Session(client_id="mes", connected=False, subscriptions={"line/#": 1}, queued=7)
    assert codes(scene(sessions={"mes": left})) == []


def test_duplicate_client_id_is_reported_with_both_addresses() -> None:
    found = only(scene(collector={"quarrels": 3, "rival": "10.0.0.9:1"}))
    assert found.code == "duplicate_client_id"
    assert "10.0.0.9:1" in found.what and "10.0.0.2:4712" in found.what


def test_connection_with_repeated_keep_alive_timeouts_is_reported() -> None:
    assert only(scene(publisher={"silences": 3})).code == "connection_silent"


def test_missing_declared_collector_is_reported() -> None:
    row = CollectorRule("historian", HISTORIAN, "other", ("line/#",))
    assert codes(scene(gateway={"collectors": (row,)})) == []
    more = CollectorRule("historian", HISTORIAN, "other", ("line/#", "energy/+/power"))
    found = only(scene(gateway={"collectors": (more,)}))
    assert found.code == "subscription_missing" and "energy/+/power" in found.what
    nobody = CollectorRule("other", "other-*", "other", ())
    assert "collector_missing" in codes(scene(gateway={"collectors": (row, nobody)}))


def test_wider_subscription_covers_the_declared_filters() -> None:
    row = CollectorRule("historian", HISTORIAN, "other", ("line/+/x", "line/a/#"))
    assert codes(scene(gateway={"collectors": (row,)})) == []


def test_undeclared_subscribers_are_skipped_once_collectors_are_declared() -> None:
    display = Client(client_id="display", clean=True, asked={"line/#": 0})
    held = Session(client_id="display", persistent=False, subscriptions={"line/#": 0})
    others: dict[str, Any] = {"clients": {"display": display}, "sessions": {"display": held}}
    assert "collector_clean_session" in codes(scene(**others))
    row = CollectorRule("historian", HISTORIAN, "other", ())
    assert codes(scene(gateway={"collectors": (row,)}, **others)) == []


def test_disconnected_clean_session_subscriber_is_still_reported() -> None:
    gone = Client(client_id="spare", clean=True, connected=False, since_ms=10, connects=2, asked={"line/#": 1})
    found = report(scene(clients={"spare": gone}))
    assert [f.code for f in found.findings] == ["collector_clean_session"]
    assert [flow.collector for flow in found.flows if flow.buffered == "no"] == ["spare"]


@pytest.mark.parametrize("inbound_rules", [{}, {"line/#": 1}])
def test_heartbeat_of_another_gateways_uplink_is_no_data_subscription(inbound_rules) -> None:
    snapshot = scene(session={"subscriptions": {"forebay/heartbeat/line4": 0, **inbound_rules}})
    assert "subscription_qos0" not in codes(snapshot)


def declared_as(product="other", topics=("line/#",), client_id=HISTORIAN, **keys):
    return {"collectors": (CollectorRule("mes", client_id, product, topics, **keys),)}


@pytest.mark.parametrize(
    ("session", "is_reported"),
    [
        ({}, True),
        ({"inflight": 31}, False),
        ({"window": 8}, False),
        ({"queued": 32}, False),
        ({"unacked_ms": 999}, False),
        ({"unacked_ms": 150, "queued": 641}, True),
        ({"unacked_ms": 149, "queued": 641}, False),
    ],
)
def test_window_is_too_small_only_if_it_is_the_gateways_and_holds_up_a_backlog(session, is_reported):
    assert (
        codes(scene(session={"inflight": 32, "queued": 640, "unacked_ms": 1000} | session))
        == ["window_small"] * is_reported
    )


def test_stuck_collector_is_told_for_how_long_and_on_which_message():
    found = only(scene(session={"inflight": 3, "unacked_ms": 300_000, "stuck_position": 7, "stuck_topic": "line/1"}))
    assert found.what.endswith("for 5 min")
    assert "the 3 unconfirmed" in found.why and found.why.endswith("position 7 on line/1")


@pytest.mark.parametrize(
    ("plant", "expected"),
    [
        ({"collector": V5 | {"clean": True}, "session": {"keeps_queue": True, "expiry_s": 1}}, []),
        ({"collector": {"quarrels": 2, "silences": 2}}, []),
        ({"collector": {"connected": False}, "session": {"subscriptions": {"line/#": 1, "old": 1}}}, []),
        ({"session": {"drain_rate": 1, "rate": 1.0}}, ["drain_slow"]),
        (
            {"collector": V5 | {"expiry_s": 60}, "session": {"expiry_s": 60}, "gateway": {"max_session_expiry_s": 60}},
            ["collector_expiry"],
        ),
        (
            {"session": {"persistent": False, "subscriptions": {"line/#": 0}}, "gateway": {"store_qos0": True}},
            ["collector_clean_session", "subscription_qos0"],
        ),
        ({"session": {"queues_qos0": False}, "gateway": declared_as(queue_qos0=False)}, []),
        ({"session": {"queues_qos0": False}, "gateway": declared_as(client_id="hist*", queue_qos0=True)}, []),
        ({"gateway": declared_as("telegraf", values=DEFAULTS, exact_times=False)}, ["times_not_exact"]),
        ({"gateway": declared_as("telegraf", values=DEFAULTS, exact_times=True)}, []),
        ({"gateway": declared_as(topics=("more",)), "session": {"keeps_queue": True}}, []),
        (
            {"gateway": declared_as(topics=("more",)), "session": {"keeps_queue": True, "unsubscribed": 1}},
            ["subscription_missing"],
        ),
        (
            {"gateway": declared_as(), "collector": {"asked": {}}, "session": {"subscriptions": {"line/+": 1}}},
            ["subscription_missing"],
        ),
        (
            {"gateway": declared_as(), "collector": {"asked": {"line/#": 0x87}}, "session": {"subscriptions": {}}},
            ["subscription_refused"],
        ),
        (
            {
                "gateway": declared_as(topics=("$share/g/line/#",)),
                "collector": {"asked": {}},
                "session": {"subscriptions": {"$share/g/line/#": 1}},
            },
            [],
        ),
    ],
)
def test_finding_needs_all_of_its_conditions(plant, expected):
    assert codes(scene(**plant)) == expected


@pytest.mark.parametrize(
    ("second", "expected"),
    [({}, []), ({"expiry_s": 60}, ["session_expiry"]), ({"persistent": False}, ["session_expiry"])],
)
def test_one_lasting_member_keeps_the_queue_of_a_group(second, expected):
    share = "$share/g/line/#"
    sessions = {
        share: Session(client_id=share, kind="group", subscriptions={"line/#": 1}, members=(HISTORIAN, "b")),
        "b": Session(client_id="b", subscriptions={share: 1}, **second),
    }
    plant = scene(
        collector={"asked": {share: 1}}, session={"subscriptions": {share: 1}, "expiry_s": 60}, sessions=sessions
    )
    assert [finding.code for finding in report(plant).findings if finding.collector == share] == expected


@pytest.mark.parametrize(
    ("old", "plant"),
    [
        ({"peer": "10.0.0.3:1"}, {}),
        ({}, {"collector": {"since_ms": 6000}}),
        ({}, {"session": {"connected": False}}),
        ({}, {"session": {"persistent": False}}),
        ({}, {"gateway": declared_as(client_id="old")}),
    ],
)
def test_removal_is_not_advised_for_a_queue_that_may_still_be_needed(old, plant):
    client = Client(client_id="old", connected=False, since_ms=5000, **{"peer": "10.0.0.2:1"} | old)
    left = Session(client_id="old", connected=False, subscriptions={"line/#": 1})
    assert "orphan_session" not in codes(scene(clients={"old": client}, sessions={"old": left}, **plant))


def test_stale_filter_is_not_cured_by_deleting_a_backlog():
    assert "remove" not in only(scene(session={"subscriptions": {"line/#": 1, "old": 1}, "queued": 1})).setting


def test_ignored_session_of_a_removed_user_is_no_problem():
    plant = dataclasses.replace(scene(), revoked={"a": "ann", "b": "bob"}, ignored=frozenset("a"))
    assert only(plant).collector == "b"


@pytest.mark.parametrize(
    ("name", "place"), [("$uplink/hq", "its [[uplink]] row"), (HISTORIAN, "the [[client_type]] row of historian")]
)
def test_window_is_widened_in_the_row_that_sets_it(name, place):
    full = {"application": True, "window": 500, "inflight": 500, "queued": 501, "unacked_ms": 1000}
    assert only(scene(collector={"client_id": name}, session=full)).setting == f"max_inflight = 2000 in {place}"


def test_failover_pair_is_not_told_to_change_its_client_ids():
    assert (
        "one at a time"
        in only(scene(collector={"quarrels": 3}, gateway=declared_as(failover_client_id="spare"))).setting
    )


def test_ignition_is_not_advised_to_take_sparkplug_as_values():
    assert "sparkplug_not_values" not in codes(scene(gateway=declared_as("ignition", ("spBv1.0/#",), values=DEFAULTS)))


@pytest.mark.parametrize(
    ("part", "others", "field", "least", "code"),
    [
        ("collector", {"rival": "10.0.0.3:1"}, "quarrels", 3, "duplicate_client_id"),
        ("collector", {}, "silences", 3, "connection_silent"),
        ("session", {"drain_rate": 5}, "rate", 5, "drain_slow"),
        ("session", {"inflight": 1}, "unacked_ms", 7001, "collector_stuck"),
        ("session", {"inflight": 32, "queued": 640}, "unacked_ms", 1000, "window_small"),
        ("session", {"inflight": 32, "queued": 641}, "unacked_ms", 150, "window_small"),
        ("session", {"inflight": 32, "unacked_ms": 1000}, "queued", 33, "window_small"),
    ],
)
def test_finding_begins_exactly_at_its_threshold(part, others, field, least, code):
    assert codes(scene(**{part: others | {field: least - 1}}), unacked_s=7) == []
    assert codes(scene(**{part: others | {field: least}}), unacked_s=7) == [code]


@pytest.mark.parametrize(("asked", "cap"), [(60, 60), (61, 61), (61, None)])
def test_cap_is_not_blamed_for_an_expiry_that_it_has_not_shortened(asked, cap):
    plant = scene(collector=V5 | {"expiry_s": asked}, session={"expiry_s": 60}, gateway={"max_session_expiry_s": cap})
    assert codes(plant) == ["collector_expiry"]


def test_refused_filters_beyond_three_are_counted():
    assert "a, b, c and 2 more" in only(scene(collector={"asked": {"line/#": 1} | dict.fromkeys("abcde", 0x80)})).what
