"""Findings about the gateway's limits, relative to its traffic."""

import dataclasses
from typing import Any

import pytest

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.server.diagnostics import with_stream_rates
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.status.diagnostics import Session
from tests.support.core.report_rig import ReportRig
from tests.unit.gateway.manage.doctor.problem_rig import STORE
from tests.unit.gateway.manage.doctor.scene import codes, only, report, scene

LARGER_DISK = "free some space, or put data_dir on a larger disk"
DEVICE = "mqtt.persistent-session.device.persisted-messages"


@pytest.mark.parametrize(
    ("gateway", "session", "code", "setting"),
    [
        ({"store_max": 50 << 20}, {"rate": 20.0}, "disk_budget", 'store.max_bytes = "113MiB"'),
        ({"store_max": 4 << 20, "store_free": 10 << 20}, {"rate": 20.0}, "disk_budget", LARGER_DISK),
        ({"message_expiry_s": 60}, {}, "message_expiry", 'mqtt.message_expiry_interval = "8h"'),
        ({"device_ttl_s": 60}, {}, "device_ttl", f'{DEVICE}.ttl = "8h"'),
        ({"device_limit": 1000}, {"rate": 10.0}, "device_limit", f"{DEVICE}.limit = 345600"),
        (
            {},
            {"application": True, "max_age_s": 60},
            "retention_age",
            'max_age = "8h" in the [[client_type]] row of historian, or application_log',
        ),
        (
            {},
            {"application": True, "max_bytes": 1 << 20, "rate": 10.0},
            "retention_bytes",
            'max_bytes = "33MiB" in the [[client_type]] row of historian, or application_log',
        ),
    ],
)
def test_limit_too_small_for_an_outage_is_reported(
    gateway: dict[str, Any], session: dict[str, Any], code: str, setting: str
) -> None:
    found = only(scene(gateway=gateway, session=session))
    assert (found.code, found.setting, found.severity, found.where) == (code, setting, "error", "gateway")
    assert found.loses == ("collector_away_too_long",)
    assert found.only_while.endswith(found.why.split(" is ")[-1].split(" of ")[0]) or "less than" in found.only_while


def test_sufficient_limits_give_no_finding() -> None:
    assert codes(scene(gateway={"device_limit": 400_000, "device_ttl_s": 86_400}, session={"rate": 10.0})) == []
    assert codes(scene(gateway={"device_limit": 1000, "device_ttl_s": 60}, session={"application": True})) == []


def test_no_size_findings_are_reported_if_the_message_rate_is_unknown() -> None:
    assert codes(scene(gateway={"device_limit": 1, "store_max": 1 << 20}, session={"rate": None})) == []


@pytest.mark.parametrize(
    ("gateway", "code", "severity", "setting"),
    [
        ({"durability": "os"}, "durability_os", "warning", 'durability = "fsync"'),
        ({"store_error": "disk I/O error"}, "store_fails", "error", "replace the disk, or free up space"),
        (
            {"flush_evicted": 4, "flush_max": 100},
            "flush_evictions",
            "warning",
            "mqtt.buffered-delivery.session-cache-max-size = 1000",
        ),
        (
            {"read_only": "/data: Read-only file system"},
            "read_only",
            "error",
            "repair or replace the disk; the gateway detects this automatically",
        ),
        (
            {"safe_mode": "after 5 crashes"},
            "safe_mode",
            "error",
            "review the last change, then run: forebay safe-mode leave",
        ),
        ({"flash_left": 0.1}, "flash_worn", "warning", "run forebay backup FILE, then replace the storage"),
        ({"flash_left": 0.0}, "flash_failing", "error", "run forebay backup FILE, then replace the storage"),
        (
            {"flash_left": 0.9, "flash_spares_low": True},
            "flash_failing",
            "error",
            "run forebay backup FILE, then replace the storage",
        ),
        (
            {"flash_left": 0.9, "flash_years": 0.5, "flash_day_bytes": 1 << 34},
            "flash_wear",
            "warning",
            "a higher store.paced_interval_ms, or storage with more endurance",
        ),
        (
            {"synchronised": False},
            "clock_unsynchronised",
            "note",
            "an NTP server (systemd-timesyncd or chrony); on a flashed gateway: forebay network set --ntp SERVER",
        ),
    ],
)
def test_gateway_wide_findings_name_severity_and_setting(
    gateway: dict[str, Any], code: str, severity: str, setting: str
) -> None:
    found = only(scene(gateway=gateway))
    assert (found.code, found.severity, found.setting) == (code, severity, setting)


@pytest.mark.parametrize(("left", "years", "other"), [(0.04, None, "flash_worn"), (0.4, 0.2, "flash_wear")])
def test_flash_near_its_end_is_reported(left: float, years: float | None, other: str) -> None:
    assert set(codes(scene(gateway={"flash_left": left, "flash_years": years}))) == {"flash_ending", other}


def test_healthy_or_unknown_flash_wear_gives_no_finding() -> None:
    assert codes(scene(gateway={"flash_left": 0.5, "flash_years": 2.5})) == []
    assert codes(scene(gateway={"flash_left": None, "flash_years": None})) == []


def test_drops_without_a_more_specific_finding_are_reported() -> None:
    found = only(scene(session={"drops": {"evicted": 3, "qos0_offline": 9}}))
    assert (found.code, found.setting) == ("messages_dropped", "store.max_bytes")
    assert "3 evicted" in found.what
    assert codes(scene(session={"drops": {"qos0_offline": 9, "discarded": 5}})) == []


def test_uplink_problems_are_reported() -> None:
    row: dict[str, Any] = {
        "name": "cloud",
        "state": "forwarding",
        "address": "mqtt://b:1883",
        "error": None,
        "denied": {},
    }
    assert codes(scene(uplinks=(row,))) == []
    stalled = only(scene(uplinks=({**row, "state": "stalled", "error": "heartbeat 3 did not come back"},)))
    assert (stalled.code, stalled.machine) == ("uplink_heartbeat", "the broker at mqtt://b:1883")
    assert "heartbeat 3" in stalled.why
    refused = only(scene(uplinks=({**row, "state": "refused", "address": None, "addresses": ["mqtt://b:1883"]},)))
    assert refused.code == "uplink_refused" and "forebay uplink test cloud" in refused.setting
    denied = only(scene(uplinks=({**row, "denied": {"line/#": 0x87}},)))
    assert denied.code == "uplink_denied" and "line/#" in denied.what


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"state": "stalled", "blocked": "rejects every message", "rejecting": True}, "uplink_rejected"),
        ({"state": "stalled", "blocked": "no acknowledgement"}, "uplink_blocked"),
        ({"warnings": ["rejects the status topic"]}, "uplink_topic_rejected"),
        ({"throttled_rate": 50}, "uplink_throttled"),
        ({"dead_letters": 2}, "uplink_dead_letters"),
    ],
)
def test_stalled_uplink_finding_names_the_cause(fields: dict[str, Any], code: str) -> None:
    found = only(scene(uplinks=({"name": "cloud", "state": "forwarding", "address": "mqtt://b:1883", **fields},)))
    assert found.code == code
    assert fields.get("blocked", "") in found.what + found.why


def test_a_burst_does_not_exceed_the_disk_budget() -> None:
    small = {"store_max": 50 << 20, "message_bytes": 200}
    assert codes(scene(gateway=small | {"lasting_rate": 0.5}, session={"rate": 5000.0})) == []
    assert codes(scene(gateway=small | {"lasting_rate": 50.0}, session={"rate": 5000.0})) == ["disk_budget"]
    (early,) = report(scene(gateway=small | {"has_just_started": True}, session={"rate": 5000.0})).findings
    assert (early.code, early.severity, early.found.raises_alarm) == ("disk_budget", "warning", False)


def test_the_disk_budget_keeps_its_released_json_fields() -> None:
    (finding,) = report(scene(gateway={"store_max": 50 << 20}, session={"rate": 20.0})).findings
    fields = finding.found.fields
    assert all(isinstance(fields[name], str) for name in ("lasts", "limit", "outage", "per_s", "wanted"))
    assert all(isinstance(fields[name], float) for name in ("rate", "size"))


def test_disk_quota_check_uses_the_measured_compression() -> None:
    plant = scene(gateway={"store_max": 1 << 30, "message_bytes": 1259}, session={"rate": 100.0})
    assert codes(plant) == ["disk_budget"]
    assert codes(dataclasses.replace(plant, store=STORE | {"stored_share": 0.2})) == []


@pytest.mark.parametrize(("kind", "expected"), [("btrfs", ["store_on_btrfs"]), ("ext4", []), ("", [])])
def test_store_on_btrfs_is_reported(kind: str, expected: list[str]) -> None:
    assert codes(dataclasses.replace(scene(), store=STORE | {"file_system": kind})) == expected


def test_a_small_quota_is_reported_with_its_released_fields() -> None:
    fields = only(scene(gateway={"store_max": 1000}, session={"rate": 1.0})).found.fields
    assert all(isinstance(fields[name], str) for name in ("lasts", "limit", "wanted"))
    assert all(isinstance(fields[name], int | float) for name in ("rate", "size"))


@pytest.mark.parametrize(
    ("gateway", "code"),
    [
        ({"store_max": 10**9, "store_used": 10**9 - 30_000}, "disk_budget"),
    ],
)
def test_remaining_room_is_divided_by_the_rate_of_the_busiest_persistent_queue(gateway, code):
    others = {
        name: Session(client_id=name, subscriptions={"#": 1}, rate=rate, persistent=name == "slow")
        for name, rate in (("slow", 1.0), ("clean", 9.0))
    }
    found = only(
        dataclasses.replace(
            scene(gateway=gateway, session={"rate": 2.0}, sessions=others), store=STORE | {"stored_share": 0.5}
        )
    )
    assert (found.code, found.found.fields["lasts"]) == (code, "5 min")


@pytest.mark.parametrize(
    ("gateway", "session"),
    [
        ({"message_expiry_s": 28_800, "device_ttl_s": 1}, {}),
        ({"device_ttl_s": 28_800, "device_limit": 28_800}, {}),
        ({}, {"application": True, "max_age_s": 28_800, "max_bytes": 2_880_000}),
        ({"device_limit": 1}, {"kind": "group"}),
    ],
)
def test_limit_that_just_suffices_or_does_not_apply_is_not_reported(gateway, session):
    assert codes(scene(gateway=gateway, session={"rate": 1.0} | session)) == []


def test_uplink_has_the_limits_of_its_own_row():
    plant = scene(session={"client_id": "$uplink/hq", "max_age_s": 60}, gateway={"device_ttl_s": 1})
    assert only(plant).setting == 'max_age = "8h" in the [[uplink]] row of hq'


def test_advice_is_for_the_most_frequent_loss():
    assert (
        only(scene(session={"drops": {"evicted": 1, "queue_full": 5, "retention": 2}})).setting == "mqtt.max_mqueue_len"
    )


def test_wear_is_told_in_days_and_bytes():
    found = only(scene(gateway={"flash_years": 1.0, "flash_day_bytes": 3 << 30}))
    assert "in 365 d" in found.what and found.why.startswith("3 GiB a day")


def test_idle_queue_with_a_size_limit_and_no_drops_is_sound():
    assert codes(scene(session={"application": True, "max_bytes": 1, "rate": 0.0, "drops": {"disk": 0}})) == []


def test_lack_of_memory_for_inputs_is_reported():
    assert only(dataclasses.replace(scene(), input_memory="why")).what == "why"


@pytest.mark.parametrize(
    ("field", "sound", "unsound", "code"),
    [
        ("flash_left", 0.2, 0.19, "flash_worn"),
        ("flash_years", 2, 1.99, "flash_wear"),
        ("message_expiry_s", 0, 1, "message_expiry"),
        ("device_ttl_s", 0, 1, "device_ttl"),
        ("device_limit", 288, 287, "device_limit"),
    ],
)
def test_limit_is_reported_just_past_its_threshold(field, sound, unsound, code):
    assert [codes(scene(gateway={field: value}, session={"rate": 0.01})) for value in (sound, unsound)] == [[], [code]]


def test_queue_limits_are_not_blamed_for_the_losses_of_a_clean_session():
    plant = scene(
        collector={"clean": True},
        session={"persistent": False, "drops": {"evicted": 1}},
        gateway={"message_expiry_s": 1, "device_limit": 1},
    )
    assert codes(plant) == ["collector_clean_session"]


@pytest.mark.parametrize("declared", [(), (CollectorRule("historian", "historian", "other", ("line/#",)),)])
def test_streams_are_checked_against_their_own_limits_only(declared: tuple[CollectorRule, ...]) -> None:
    site = ReportRig()
    router = site.b.router
    router.port(StreamPort).open("uplink/hq", ["line/#"], 10_000, 60, site.b.now)
    for name in ("host", "decoded", "mapping"):
        router.port(StreamPort).open(name, ["line/#"], 0, 0, site.b.now)
    site.put(count=10)
    site.b.advance(30_000)
    rows = with_stream_rates(router.facts(site.b.now), router.all_sessions(), site.b.now).sessions
    streams = {row.client_id: row for row in rows}
    findings = report(scene(gateway={"collectors": declared, "device_ttl_s": 60}, sessions=streams)).findings
    found = [finding for finding in findings if finding.collector in streams]
    assert sorted(finding.code for finding in found) == ["retention_age", "retention_bytes"]
    for finding in found:
        assert "Sparkplug host behind broker hq" in finding.what
        assert finding.setting.endswith("in the [[uplink]] row of hq")


@pytest.mark.parametrize(
    ("gateway", "code"),
    [
        ({"store_max": 2_000_000}, "disk_budget"),
    ],
)
def test_disk_must_hold_the_inflow_of_all_queues(gateway, code):
    def codes_at(bytes_s, collectors):
        store = {"stored_share": 0.5, "lasts_s": gateway["store_max"] // bytes_s}
        plant = scene(gateway=gateway, session={"rate": 1.0})
        (session,) = plant.sessions.values()
        sessions = plant.sessions | {f"other{number}": session for number in range(1, collectors)}
        return codes(dataclasses.replace(plant, store=STORE | store, sessions=sessions))

    assert (codes_at(50, collectors=2), codes_at(100, collectors=2)) == ([], [code])
    assert codes_at(100, collectors=1) == [], "a burst is no lasting rate"


def test_a_small_quota_names_the_outage_that_it_is_measured_against() -> None:
    assert "for an outage of 8 h" in only(scene(gateway={"store_max": 1000}, session={"rate": 1.0})).what
