"""Each alarm is raised once and recovers once."""

import dataclasses
from typing import Any

import pytest

from gateway.broker.services.alarms.checks import Observed
from gateway.broker.services.alarms.conditions import Conditions
from gateway.common.problems import catalogue
from gateway.common.problems.catalogue import from_row
from gateway.common.problems.problem import Key
from gateway.common.settings.table import Settings
from gateway.common.status.history import HistoryStatus
from tests.support.records import whole

STORE = {
    "history": whole(HistoryStatus, {}),
    "used_bytes": 0,
    "kept_bytes": 0,
    "max_bytes": 1000,
    "full": False,
    "evicting": False,
    "error": None,
    "read_errors": False,
}
UPLINK = {
    "name": "cloud",
    "state": "forwarding",
    "max_bytes": 100,
    "queue_bytes": 0,
    "no_progress_s": 0,
    "has_progressed": True,
    "takeovers": None,
    "remote_client_id": "edge",
}
HOST = {"state": "live", "uplink": None, "primary_host": "scada", "backlog": 0}
CERTIFICATE = {"name": "tls.cert", "file": "cert.pem", "renews": False}
MINUTE = 60_000


def seen(store: dict | None = None, connected: bool = True, **status: Any) -> Observed:
    usual = {
        "uplinks": [UPLINK],
        "replays": [HOST],
        "inputs": [],
        "outputs": [],
        "drops": {},
        "certificates": [],
        "read_only": None,
        "safe_mode": None,
    }
    return Observed(
        {**usual, "store": STORE | (store or {}), **status},
        {"historian": [{"connected": False}, {"connected": connected}]},
    )


def stored(key: Key, text: str = "offline") -> dict:
    """Return an active alarm, as release 0.4.0 has stored it."""
    return {key: from_row({"alarm": key.alarm, "subject": key.subject, "text": text})}


def run(conditions: Conditions, *minutes: Observed, start: int = 0) -> list[tuple[int, Key, bool]]:
    return [
        (minute, key, active)
        for minute, one in enumerate(minutes, start)
        for key, active, *_ in conditions.update(one, Settings(), minute * MINUTE)
    ]


@pytest.mark.parametrize(
    ("bad", "key", "raised_at"),
    [
        (seen({"used_bytes": 800}), ("buffer_filling", "the store"), 1),
        (seen({"evicting": True}), ("buffer_filling", "the store"), 1),
        (seen(uplinks=[UPLINK | {"queue_bytes": 90}]), ("buffer_filling", "$uplink/cloud"), 1),
        (seen(connected=False), ("collector_offline", "historian"), 16),
        (seen(replays=[HOST | {"state": "waiting_for_host"}]), ("collector_offline", "scada"), 16),
        (seen(uplinks=[UPLINK | {"no_progress_s": 900}]), ("uplink_offline", "cloud"), 1),
        (seen(uplinks=[UPLINK | {"takeovers": "another client"}]), ("uplink_taken_over", "cloud"), 1),
        (seen(uplinks=[UPLINK | {"state": "orphaned", "error": "5 wait"}]), ("queue_orphaned", "cloud"), 1),
        (seen(uplinks=[UPLINK | {"dead_letters": 1}]), ("dead_letters", "$dead/cloud"), 1),
        (
            seen(replays=[HOST | {"session": "$sparkplug/host", "dead_letters": 2}]),
            ("dead_letters", "$dead/$sparkplug/host"),
            1,
        ),
        (
            seen(decoded={"session": "$sparkplug/decoded", "dead_letters": 2}),
            ("dead_letters", "$dead/$sparkplug/decoded"),
            1,
        ),
        (
            seen(mapping={"session": "$sparkplug/mapping", "dead_letters": 2}),
            ("dead_letters", "$dead/$sparkplug/mapping"),
            1,
        ),
        (seen(uplinks=[UPLINK | {"state": "paused"}]), ("uplink_paused", "cloud"), 16),
        (seen({"error": "disk I/O error"}), ("disk_error", ""), 1),
        (seen({"read_errors": True}), ("disk_error", ""), 1),
        (seen(read_only="read-only file system"), ("disk_error", ""), 1),
        (seen(certificates=[CERTIFICATE | {"expires_in_s": 86_400}]), ("certificate_expiry", "tls.cert"), 1),
    ],
)
def test_each_condition_gives_one_alarm_and_one_recovery(bad: Observed, key: tuple[str, str], raised_at: int) -> None:
    changes = run(Conditions({}, None, 0), seen(), *[bad] * 20, *[seen()] * 10)
    assert changes == [(raised_at, key, True), (21, key, False)]


def test_harmless_conditions_raise_no_alarm() -> None:
    calm = [
        seen({"used_bytes": 900, "kept_bytes": 500}),
        seen(certificates=[CERTIFICATE | {"expires_in_s": 31 * 86_400}]),
    ]
    for one in calm:
        assert run(Conditions({}, None, 0), *[one] * 20) == []
    assert run(Conditions({}, None, 0), *[*[seen(connected=False)] * 10, seen()] * 3) == []


def test_buffer_usage_near_the_threshold_does_not_make_the_alarm_flap() -> None:
    changes = run(Conditions({}, None, 0), *(seen({"used_bytes": used}) for used in (810, 790, 810, 700, 670)))
    assert [(minute, active) for minute, _, active in changes] == [(0, True), (4, False)]


def test_new_drops_raise_an_alarm_that_clears_after_five_quiet_minutes() -> None:
    old = {"evicted": 5, "qos0_offline": 1}
    assert run(Conditions({}, None, 0), seen(drops=old), seen(drops=old | {"qos0_offline": 9})) == []
    changes = run(Conditions({}, {"evicted": 5}, 0), *[seen(drops=old | {"damaged": 1})] * 8)
    assert [(minute, active) for minute, _, active in changes] == [(0, True), (5, False)]


def test_uplink_pause_or_gateway_restart_does_not_clear_an_offline_alarm() -> None:
    key = Key("uplink_offline", "cloud")
    paused = seen(uplinks=[UPLINK | {"state": "paused", "has_progressed": False}])
    assert run(Conditions(stored(key), {}, 0), paused, paused, seen()) == [(2, key, False)]


def test_offline_alarm_survives_a_restart() -> None:
    key = Key("collector_offline", "historian")
    assert run(Conditions(stored(key), {}, 0), seen(connected=False), seen()) == [(1, key, False)]


def test_the_drops_alarm_names_the_range_of_all_its_drops() -> None:
    conditions, at = Conditions({}, {}, 0), 1_767_225_600_000
    for minute in (0, 1):
        dropped = (at + minute * MINUTE, at + minute * MINUTE + 500)
        conditions.update(seen(drops={"evicted": 1 + minute})._replace(dropped=dropped), Settings(), minute * MINUTE)
    assert (
        "between 2026-01-01T00:00:00.000Z and 2026-01-01T00:01:00.500Z"
        in conditions.active[Key("messages_dropped", "")].text
    )


def test_the_recovery_names_the_range_of_all_drops_also_across_a_restart() -> None:
    conditions, at = Conditions({}, {}, 0), 1_767_225_600_000

    def update(minute, count, dropped=None):
        return conditions.update(seen(drops={"evicted": count})._replace(dropped=dropped), Settings(), minute * MINUTE)

    update(0, 1, (at, at))
    update(1, 2)  # its receiver had this one
    conditions = Conditions(conditions.active, conditions.drops.counts, MINUTE)
    update(2, 3, (at + MINUTE, at + MINUTE))
    [(_, active, text, *_)] = update(8, 3)
    assert not active
    assert "between 2026-01-01T00:00:00.000Z and 2026-01-01T00:01:00.000Z" in text
    [(_, _, text, *_)] = update(9, 4, (at + 9 * MINUTE, at + 9 * MINUTE))
    assert "between 2026-01-01T00:09:00.000Z and" in text


def test_the_drops_alarm_counts_all_its_drops_and_keeps_the_range_that_0_4_0_has_stored() -> None:
    key, period = Key("messages_dropped", ""), "between 2026-01-01T00:00:00.000Z and 2026-01-01T00:01:00.000Z"
    conditions = Conditions(stored(key, f"messages were dropped: 1 evicted; the gaps are {period} (see)"), {}, 0)
    run(conditions, seen(drops={"evicted": 177}), seen(drops={"evicted": 592}))
    assert f"592 evicted; the gaps are {period}" in conditions.active[key].text


INPUT = {"name": "plc", "state": "connected", "down_s": 0, "error": None, "failed_tags": 0, "clock_ahead_s": 0}


def test_a_shortfall_outlasts_a_restart_until_the_input_is_judged_again():
    def is_active(now, **changes):
        conditions.update(seen(inputs=[INPUT | changes]), Settings(), now)
        return Key("input_shortfall", "plc") in conditions.active

    conditions, shortfall = Conditions({}, {}, 0), {"percent": 40, "text": "slow", "remedy": "read fewer tags"}
    assert is_active(0, delivery={"is_judged": True, "shortfall": shortfall})
    assert is_active(20_000, state="starting")
    assert is_active(40_000, delivery={"is_judged": False, "shortfall": None})
    assert not is_active(60_000, delivery={"is_judged": True, "shortfall": None})


def test_a_wrong_clock_of_a_plc_is_an_alarm_only_while_it_is_disputed():
    corrected, disputed = {"clock_ahead_s": -7200}, {"clock_ahead_s": 9, "is_clock_disputed": True}
    changes = corrected, disputed, {"state": "starting"}, disputed, corrected
    steps, key = [seen(inputs=[INPUT | one]) for one in changes], Key("input_clock", "plc")
    assert run(Conditions({}, {}, 0), *steps) == [(1, key, True), (4, key, False)]


def test_the_certificate_of_a_plc_warns_only_in_its_last_month():
    steps = [seen(inputs=[INPUT | {"certificate_expires_in_s": 86_400 * days}]) for days in (31, 29, -1)]
    steps.insert(2, seen(inputs=[INPUT | {"state": "starting"}]))
    key = Key("input_certificate_expiring", "plc")
    assert run(Conditions({}, {}, 0), *steps) == [(1, key, True), (3, key, False)]


def test_an_alarm_names_a_renamed_input_once():
    conditions = Conditions({}, {}, 0)
    conditions.source_names = {"input:plc": "oven", "plc": "another"}
    run(
        conditions,
        seen(inputs=[INPUT | {"clock_ahead_s": 7200, "is_clock_disputed": True}]),
        seen(inputs=[INPUT | {"state": "starting"}]),
    )
    assert "the source oven (plc) are" in conditions.active[Key("input_clock", "plc")].text


def test_an_input_is_offline_after_the_delay_and_until_it_connects():
    def plc(state, down_s=0):
        return seen(inputs=[INPUT | {"state": state, "down_s": down_s}])

    steps = plc("disconnected", 60), plc("disconnected", 3600), plc("starting"), plc("connected")
    key = Key("input_offline", "plc")
    assert run(Conditions({}, {}, 0), *steps) == [(1, key, True), (3, key, False)]


def test_quiet_time_counts_from_the_last_occurrence():
    every_third_minute = [seen(drops={"evicted": 1 + minute // 3}) for minute in range(13)]
    changes = run(Conditions({}, {}, 0), *every_third_minute, *[every_third_minute[-1]] * 8)
    assert [(minute, active) for minute, _, active in changes] == [(0, True), (17, False)]


def test_a_restart_begins_the_quiet_time_again():
    key = Key("messages_dropped", "")
    assert run(Conditions(stored(key), {}, 60 * MINUTE), *[seen()] * 8, start=60) == [(65, key, False)]


def test_a_second_outage_waits_for_the_whole_delay():
    outage = [*[seen(connected=False)] * 16, seen()]
    assert [minute for minute, _, _ in run(Conditions({}, {}, 0), *outage, *outage)] == [15, 16, 32, 33]


def test_an_alarm_counts_for_the_health_during_its_quiet_time():
    conditions = Conditions({}, {}, 0)
    run(conditions, *[seen(drops={"evicted": 1})] * 3)
    assert [found.key.alarm for found in conditions.problems()] == ["messages_dropped"]


OUTPUT = {"name": "db", "state": "connected", "down_s": 0, "error": None}


def test_an_output_fails_after_the_delay_and_until_it_connects():
    states = [("failing", 899), ("failing", 900), ("starting", 0), ("failing", 1), ("connected", 0)]
    steps = [seen(outputs=[OUTPUT | {"state": state, "down_s": down_s}]) for state, down_s in states]
    assert [(minute, active) for minute, _, active in run(Conditions({}, {}, 0), *steps)] == [(1, True), (4, False)]


@pytest.mark.parametrize(
    ("observed", "counts"),
    [
        (seen(connected=False), False),
        (seen(connected=False)._replace(backlogs=["historian"]), True),
        (seen(replays=[HOST | {"state": "disconnected"}]), False),
        (seen(replays=[HOST | {"state": "disconnected", "backlog": 1}]), True),
        (seen(outputs=[OUTPUT | {"state": "starting"}]), False),
        (seen(outputs=[OUTPUT | {"state": "failing"}]), True),
        (seen(inputs=[INPUT | {"state": "starting"}]), False),
        (seen(inputs=[INPUT | {"state": "disconnected"}]), True),
    ],
)
def test_before_its_alarm_a_problem_counts_for_the_health_only_if_it_does_harm(observed, counts):
    conditions = Conditions({}, {}, 0)
    assert run(conditions, observed) == []
    assert any(conditions.problems()) == counts


@pytest.mark.parametrize(
    ("certificate", "problem"),
    [
        ({"expires_in_s": 100}, None),
        ({"expires_in_s": 99}, catalogue.CERTIFICATE_EXPIRING),
        ({"expires_in_s": 0}, catalogue.CERTIFICATE_EXPIRED),
        ({"problem": "one list", "admits": True}, catalogue.TRUST_FILE_PARTLY_USABLE),
        ({"problem": "no root", "admits": False}, catalogue.TRUST_FILE_UNUSABLE),
    ],
)
def test_a_certificate_is_judged_by_its_own_warning_time(certificate, problem):
    conditions = Conditions({}, {}, 0)
    run(conditions, seen(certificates=[CERTIFICATE | {"warn_s": 100, "expires_in_s": 500} | certificate]))
    assert next((found.problem for found in conditions.problems()), None) is problem


def test_a_collectors_own_limit_has_a_buffer_alarm():
    session = {"connected": True, "client_id": "h1", "max_bytes": 100}
    steps = [seen()._replace(collectors={"historian": [session | {"queue_bytes": used}]}) for used in (79, 80, 68, 67)]
    key = Key("buffer_filling", "h1")
    assert run(Conditions({}, {}, 0), *steps) == [(1, key, True), (3, key, False)]


def test_an_uplink_that_is_down_explains_the_host_behind_it():
    down = seen(uplinks=[UPLINK | {"state": "paused"}], replays=[HOST | {"state": "disconnected", "uplink": "cloud"}])
    assert [key.subject for _, key, _ in run(Conditions({}, {}, 0), *[down] * 20)] == ["cloud"]


def test_a_delay_of_zero_turns_only_the_offline_alarms_off():
    settings = dataclasses.replace(Settings(), alarms_offline_after=0)
    changes = Conditions({}, {}, 0).update(seen({"full": True}, connected=False), settings, 600 * MINUTE)
    assert [change.key.alarm for change in changes] == ["buffer_filling"]


@pytest.mark.parametrize(
    ("observed", "text"),
    [
        (seen(inputs=[INPUT | {"clock_ahead_s": 7200, "is_clock_disputed": True}]), "2 h 0 min ahead of"),
        (seen(inputs=[INPUT | {"clock_ahead_s": -7200, "is_clock_disputed": True}]), "2 h 0 min behind"),
        (seen(inputs=[INPUT | {"certificate_expires_in_s": 7200}]), "2 h 0 min"),
        (seen({"used_bytes": 950, "kept_bytes": 100}), "85%"),
        (seen({"used_bytes": 1500}), "100%"),
        (seen({"error": "broken", "read_errors": True}), "; also, "),
    ],
)
def test_an_alarm_states_what_was_measured(observed, text):
    [change] = Conditions({}, {}, 0).update(observed, Settings(), 0)
    assert text in change.text


def test_failing_tags_stay_an_alarm_while_their_input_restarts():
    failing = seen(inputs=[INPUT | {"failed_tags": 1, "tags": 2, "failures": ["a"]}])
    changes = run(Conditions({}, {}, 0), *[failing] * 20, *[seen(inputs=[INPUT | {"state": "starting"}])] * 10)
    assert [active for _, _, active in changes] == [True]


def told(conditions: Conditions, *found) -> list[str]:
    return [change.text for change in conditions.update(seen()._replace(found=found), Settings(), 0)]


def gap(problem, subject: str):
    values = dict.fromkeys(("whose", "since", "why", "causes", "outlook", "kind"), "")
    return problem.found(subject, amount=problem.name, **values).lasting(MINUTE)


def test_a_possible_loss_that_becomes_certain_is_reported_again_and_a_recovery_names_whose_gaps_have_closed():
    conditions = Conditions({}, None, 0)
    possible, certain = gap(catalogue.GAP_UNCERTAIN, "output:db"), gap(catalogue.GAP, "output:db")
    assert len(told(conditions, possible, gap(catalogue.GAP_UNCERTAIN, ""))) == 2
    alarm, recovery = told(conditions, certain)
    assert alarm == certain.text and recovery.startswith("the gaps of the sources (not those of a destination) are")
    assert told(conditions, certain) == told(conditions, possible) == []
    assert told(conditions)[0].startswith("the gaps of database db are")


def test_a_source_that_gets_its_destination_is_said_to_need_a_resend():
    conditions = Conditions({}, None, 0)
    told(conditions, catalogue.DEVICE_UNCOLLECTED.found("saw", topic="line5/saw", start=""))
    (recovery,) = told(conditions)
    assert "resend" in recovery
