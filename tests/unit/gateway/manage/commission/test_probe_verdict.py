"""Conversion of probe findings to a verdict, evidence and a profile."""

import tomllib
from pathlib import Path
from typing import Any

import pytest

from gateway.common.util.json_schema import check
from gateway.manage.commission.outage_analysis import Outage
from gateway.manage.commission.probe import Findings
from gateway.manage.commission.probe_verdict import draft, judge
from gateway.manage.commission.profiles import Profile, as_toml, read, schema
from tests.unit.gateway.manage.commission.lab import Lab, Policy

FULL = Outage(away_ms=60_000, made=100, missing=0, late=90)
LOST = Outage(away_ms=60_000, made=100, missing=90, late=0)


def findings(qos: int = 1, **fields: Any) -> Findings:
    return Findings(qos={"NBIRTH": 0, "NDATA": qos}, counter="n", interval_ms=100, **fields)


@pytest.mark.parametrize(
    ("found", "verdict", "confidence"),
    [
        (findings(unacked=3, resent=3, outage=FULL), "qos1_ram", "high"),
        (findings(unacked=3, resent=3, outage=FULL, reboot=FULL), "qos1_persistent", "high"),
        (findings(unacked=3, resent=3, outage=FULL, reboot=LOST), "qos1_ram", "high"),
        (findings(unacked=3, resent=3, outage=Outage(idle=True)), "qos1_ram", "medium"),
        (findings(unacked=3, resent=3, outage=Outage(idle=True), reboot=Outage()), "qos1_ram", "medium"),
        (findings(unacked=3, resent=3), "qos1_ram", "medium"),
        (findings(unacked=3, resent=2, outage=FULL), "qos1_no_retry", "high"),
        (findings(unacked=3, resent=3, outage=LOST), "qos1_no_retry", "high"),
        (findings(outage=FULL), "unknown", "low"),
        (findings(0, outage=FULL), "qos0_native_sf", "high"),
        (findings(0, outage=Outage(made=100, missing=2, late=88)), "qos0_native_sf", "high"),
        (findings(0, outage=Outage(made=100, missing=0, late=39, before_birth=39)), "qos0_native_sf", "high"),
        (findings(0, outage=Outage(made=100, missing=50, late=40)), "qos0_lossy", "high"),
        (findings(0, outage=Outage(late=5, historical=5)), "qos0_native_sf", "high"),
        (findings(0, outage=Outage(late=5)), "qos0_lossy", "low"),
        (findings(0), "qos0_lossy", "low"),
        (Findings(), "unknown", "none"),
        (findings(0, failed="it left"), "unknown", "none"),
    ],
)
def test_findings_give_the_expected_verdict_and_confidence(found: Findings, verdict: str, confidence: str) -> None:
    judged = judge(found)
    assert (judged.verdict, judged.confidence) == (verdict, confidence)


def test_evidence_has_one_line_per_step() -> None:
    found = findings(
        unacked=3,
        resent=3,
        resent_dup=False,
        replay_order="before_birth",
        outage=LOST,
        noticed_ms=4_500,
        half_open=Outage(away_ms=4_500, late=2),
        reboot=FULL,
        overflow=Outage(away_ms=3_600_000, late=50, missing=9, dropped="oldest"),
        skipped={"half_open": "x"},
        failed="y",
    )
    assert judge(found).evidence == (
        "data at QoS 1, usually every 100 ms; judged by counter n",
        "3 of 3 unacknowledged messages were retransmitted, without DUP, before birth",
        "outage of 60.0 s: 90 of its 100 values lost",
        "dead link of 4.5 s: 2 messages arrived afterwards, of an unknown total",
        "link failure detected after 4.5 s",
        "restart in an outage: buffered data arrived afterwards",
        "outage of 3600 s: 50 kept, the oldest were dropped",
        "half-open skipped: x",
        "ended early: y",
    )


def drafted(tmp_path: Path, lab: Lab, node: str = "Plant 1/Press_2") -> Profile:
    found = lab.probe.findings
    values = draft(node, found, judge(found), {}, False, "2026-11-30")
    assert [str(fault) for fault in check(values, schema())] == []
    path = tmp_path / f"{values['name']}.toml"
    path.write_text(as_toml(values), encoding="utf-8")
    assert tomllib.loads(path.read_text(encoding="utf-8"))["name"] == values["name"]
    return read(path)


def test_drafted_profile_is_valid_and_matches_the_node(tmp_path: Path) -> None:
    lab = Lab(Policy(queue="disk"))
    profile = drafted(tmp_path, lab)
    assert (profile.name, profile.match.topic) == ("plant-1-press-2", ("Plant 1/Press_2",))
    assert (profile.identity.vendor, profile.evidence.firmware_seen) == ("not said", None)
    assert (profile.evidence.method, profile.evidence.verdict) == ("probe", "qos1_persistent")
    assert profile.transport.qos == {"NBIRTH": 0, "NDATA": 1}
    assert (profile.transport.keep_alive_s, profile.transport.client_id_stable) == (2, True)
    retry = profile.retry
    assert (retry.resends, retry.sets_dup, retry.replay_order) == (True, True, "after_birth")
    assert (retry.queue, retry.survives_reboot) == ("disk", True)
    assert (profile.session.bdseq_matches, profile.session.bdseq_type) == (True, "Int64")
    assert (profile.session.seq_given, profile.session.seq_gaps_after_outage) == ("send", False)
    assert not profile.native.available
    assert profile.upgrade.possible


def test_drafted_profile_records_native_store_and_forward(tmp_path: Path) -> None:
    profile = drafted(tmp_path, Lab(Policy(qos=0, historical=True)))
    native = profile.native
    assert (native.available, native.is_historical, native.original_timestamps) == (True, True, True)
    assert (native.order, native.covers_keep_alive) == ("history_first", False)
    assert (profile.evidence.fallback, profile.upgrade.possible) == ("native", False)
    covers = drafted(tmp_path, Lab(Policy(qos=0, historical=True, covers=True)))
    assert covers.native.covers_keep_alive is True


def test_draft_includes_the_device_identity(tmp_path: Path) -> None:
    found = Lab(Policy()).probe.findings
    properties = {
        "Properties/Hardware Make": "Acme",
        "Properties/Hardware Model": "Press",
        "Modem/Firmware": "7.0",
        "Properties/Firmware Version": "1.2",
    }
    values = draft("g/*", found, judge(found), properties, True, "2026-11-30")
    assert values["identity"] == {"vendor": "Acme", "model": "Press", "firmware": "1.2"}
    assert values["evidence"]["firmware_seen"] == "1.2"
    assert values["codec"] == {"aliases": True}
    assert (values["name"], values["match"]) == ("g", {"topic": ["g/?"]})
    values = draft("漢/字", found, judge(found), {}, False, "2026-11-30")
    assert values["name"] == "node"


def test_buffer_that_partly_survives_a_restart_is_not_persistent() -> None:
    partly = Outage(made=10, missing=1, late=9)
    assert judge(findings(unacked=3, resent=3, outage=FULL, reboot=partly)).verdict == "qos1_ram"


def test_failure_after_the_outage_keeps_its_verdict() -> None:
    assert judge(findings(0, outage=FULL, failed="it left")).verdict == "qos0_native_sf"


def test_node_is_judged_by_the_lowest_qos_of_its_data() -> None:
    assert judge(Findings(qos={"NDATA": 1, "DDATA": 0}, unacked=3, resent=3)).verdict == "qos0_lossy"


@pytest.mark.parametrize(
    ("missing", "retry"), [(9, {"queue_limit": "50 messages", "drop_policy": "oldest"}), (0, None)]
)
def test_draft_has_the_qos_metric_and_the_limit_of_a_buffer_that_overflowed(missing, retry):
    found = findings(0, outage=FULL, overflow=Outage(late=50, missing=missing, dropped="oldest"))
    values = draft("g/n", found, judge(found), {}, False, "2026-11-30", ("Config/QoS", "Int8"))
    assert (values.get("retry"), values["upgrade"]["ncmd"]) == (
        retry,
        {"metric": "Config/QoS", "datatype": "Int8", "value": 1},
    )


def test_historical_data_before_the_birth_counts_as_stored():
    assert judge(findings(0, outage=Outage(late=5, historical=5, before_birth=5))).verdict == "qos0_native_sf"
