"""The probe's steps, run in virtual time against a simulated device for each possible verdict."""

import dataclasses

import pytest

from gateway.manage.commission.probe import ConnectionAction, Probe, Question
from gateway.manage.commission.probe_events import Connected, Message
from gateway.manage.commission.probe_plan import STEPS, limit_ms, offline_ms
from gateway.manage.commission.probe_verdict import ProbeVerdict, figures, judge
from tests.unit.gateway.manage.commission.lab import SHORT, Device, Lab, Policy

NATIVE = Policy(qos=0, historical=True)
LOSSY = Policy(qos=0, queue="none")


def judged(lab: Lab) -> ProbeVerdict:
    return judge(lab.probe.findings)


@pytest.mark.parametrize(
    ("policy", "verdict", "confidence"),
    [
        (Policy(), "qos1_ram", "high"),
        (Policy(dup=False, before_birth=True, seq_given="enqueue"), "qos1_ram", "high"),
        (Policy(speaks_in_ms=4_000), "qos1_ram", "high"),  # longer than it takes for a replay to be over
        (Policy(queue="disk"), "qos1_persistent", "high"),
        (Policy(queue="disk", resets=True), "qos1_persistent", "high"),
        (Policy(queue="disk", boots_in_ms=20_000), "qos1_persistent", "high"),
        (Policy(resets=True), "qos1_ram", "high"),
        (Policy(resends=False, queue="none"), "qos1_no_retry", "high"),
        (Policy(queue="none"), "qos1_no_retry", "high"),  # it sends again, but makes nothing while it is away
        (NATIVE, "qos0_native_sf", "high"),
        (dataclasses.replace(NATIVE, counter=False), "qos0_native_sf", "medium"),
        (Policy(qos=0), "qos0_native_sf", "high"),  # without a flag, by the counter alone
        (LOSSY, "qos0_lossy", "high"),
        (dataclasses.replace(LOSSY, counter=False), "qos0_lossy", "medium"),
        (Policy(counts_while_away=False, queue="none"), "qos1_ram", "medium"),
        (dataclasses.replace(LOSSY, counts_while_away=False), "qos0_lossy", "low"),
        (dataclasses.replace(LOSSY, others=5), "qos0_lossy", "high"),
        (dataclasses.replace(NATIVE, others=5), "qos0_native_sf", "high"),
    ],
    ids=str,
)
def test_probe_gives_the_expected_verdict_for_each_kind_of_device(
    policy: Policy, verdict: str, confidence: str
) -> None:
    lab = Lab(policy)
    got = judged(lab)
    assert (got.verdict, got.confidence) == (verdict, confidence), got.evidence
    assert lab.done[-3:] == ["revive", "admit", "release"]
    assert not (lab.device.refused or lab.device.withheld or lab.device.dead_since >= 0)


def test_probe_does_nothing_without_confirmation() -> None:
    lab = Lab(Policy(), answer=lambda _: False)
    assert len(lab.asked) == 1
    assert lab.done == []
    assert judged(lab) == ProbeVerdict("unknown", "none", ("ended early: declined by the user",))


def test_reboot_step_is_skipped_if_the_user_declines_it() -> None:
    lab = Lab(Policy(queue="disk"), answer=lambda question: not question.is_extra)
    assert [question.is_extra for question in lab.asked] == [False, True]
    assert lab.probe.findings.reboot is None
    assert lab.probe.findings.skipped == {"reboot": "the device was not restarted"}
    assert judged(lab).verdict == "qos1_ram"


def test_retransmissions_are_reported() -> None:
    found = Lab(Policy()).probe.findings
    assert (found.unacked, found.resent, found.resent_dup, found.replay_order) == (3, 3, True, "after_birth")
    found = Lab(Policy(dup=False, before_birth=True)).probe.findings
    assert (found.resent, found.resent_dup, found.replay_order) == (3, False, "before_birth")
    found = Lab(Policy(resends=False)).probe.findings
    assert (found.unacked, found.resent, found.resent_dup) == (3, 0, None)


@pytest.mark.parametrize(("birth_in_ms", "order"), [(SHORT.settle_ms // 2, "before_birth"), (10**9, None)])
def test_a_birth_that_follows_the_retransmissions_is_awaited_for_a_while(birth_in_ms: int, order: str | None) -> None:
    plan = dataclasses.replace(SHORT, steps=("acknowledge",))
    lab = Lab(Policy(before_birth=True, birth_in_ms=birth_in_ms), plan)
    assert (lab.probe.findings.resent, lab.probe.findings.replay_order) == (3, order)
    assert lab.now < SHORT.samples_ms


def test_no_acknowledgement_is_withheld_at_qos_0() -> None:
    lab = Lab(LOSSY)
    assert "withhold" not in lab.done
    assert "acknowledge" in lab.probe.findings.skipped


@pytest.mark.parametrize(
    "policy",
    [Policy(), LOSSY, dataclasses.replace(NATIVE, notices=False, keep_alive_s=60), Policy(interval_ms=3000)],
    ids=str,
)
def test_probe_keeps_to_what_it_has_announced(policy: Policy) -> None:
    lab = Lab(policy, dataclasses.replace(SHORT, is_attended=False), lambda question: not question.is_extra)
    found, at_risk_ms = lab.probe.findings, offline_ms(SHORT, policy.keep_alive_s)
    assert f"loses up to {at_risk_ms // 1000} s of data" in lab.asked[0].text
    away_ms = sum(outage.away_ms for outage in (found.outage, found.half_open) if outage is not None)
    assert away_ms <= at_risk_ms + 2_000  # two reconnects
    assert lab.now <= limit_ms(SHORT, policy.keep_alive_s) + 1_000


def test_probe_ends_at_its_time_limit_and_removes_its_faults() -> None:
    plan = dataclasses.replace(SHORT, samples_ms=1_000, reconnect_ms=2_000, steps=("acknowledge", "outage"))
    probe = Probe("plant/press", plan, 0)
    probe.tick(0)
    probe.answer(True)
    probe.tick(0)
    probe.tick(limit_ms(plan, 0))
    assert (probe.done, probe.findings.failed) == (True, "it reached its time limit")
    assert probe.take()[-3:] == [ConnectionAction(action) for action in ("revive", "admit", "release")]


def test_node_without_a_buffer_is_spared_the_dead_link_and_its_loss_is_that_of_the_outage() -> None:
    lab = Lab(LOSSY, answer=lambda question: not question.is_extra)
    measured = figures(lab.probe.findings)
    assert "deaden" not in lab.done
    assert 24 <= measured["lost"] == measured["made"] <= 30


def test_probe_records_whether_the_device_detects_a_dead_link() -> None:
    plan = dataclasses.replace(SHORT, steps=("half_open",))
    found = Lab(Policy(), plan).probe.findings
    assert found.noticed_ms is not None and 3_000 <= found.noticed_ms < 4_500
    assert found.half_open is not None and found.half_open.missing == 0
    found = Lab(LOSSY, plan).probe.findings
    assert found.half_open is not None and (found.half_open.missing or 0) > 10
    lab = Lab(Policy(notices=False), plan)
    assert lab.probe.findings.noticed_ms is None
    assert figures(lab.probe.findings)["unnoticed_s"] == offline_ms(plan, 2) // 1000
    assert lab.device.up


@pytest.mark.parametrize("drops", ["oldest", "newest"])
def test_overflow_step_measures_buffer_size_and_drop_policy(drops: str) -> None:
    plan = dataclasses.replace(SHORT, steps=("outage", "overflow"))
    lab = Lab(Policy(capacity=50, drops=drops), plan)
    overflow = lab.probe.findings.overflow
    assert overflow is not None
    assert overflow.dropped == drops
    assert 45 <= overflow.late <= 50
    assert lab.asked[-1] == Question("Keep the node offline for 60 s to measure its buffer?")


def test_overflow_step_needs_its_own_confirmation() -> None:
    lab = Lab(
        Policy(),
        dataclasses.replace(SHORT, steps=STEPS),
        answer=lambda question: "measure its buffer" not in question.text,
    )
    assert lab.probe.findings.overflow is None
    assert lab.probe.findings.skipped["overflow"] == "declined by the user"


def test_probe_records_the_connection_details() -> None:
    found = Lab(Policy(), dataclasses.replace(SHORT, steps=())).probe.findings
    assert found.connect is not None and found.connect.keep_alive_s == 2
    assert (found.data_qos(), found.counter, found.client_ids) == (1, "Counter", {"press"})
    assert (found.bdseq_matches, found.bdseq_type, found.qos) == (True, 4, {"NBIRTH": 0, "NDATA": 1})
    assert 150 <= found.interval_ms <= 250


def test_probe_ends_if_the_device_does_not_reconnect() -> None:
    lab = Lab(Policy(comes_back=False))
    assert lab.probe.findings.failed == "the node did not reconnect within 30 s"
    assert lab.done == ["cut", "revive", "admit", "release"]
    assert judged(lab).verdict == "unknown"


def test_probe_ends_if_the_device_sends_too_few_messages() -> None:
    lab = Lab(Policy(interval_ms=15_000))
    assert "too few" in lab.probe.findings.failed
    assert judged(lab).verdict == "unknown"


def test_probe_uses_the_counter_metric_that_the_user_names() -> None:
    lab = Lab(Policy(), dataclasses.replace(SHORT, counter="Level", steps=()))
    assert lab.probe.findings.counter == "Level"


def test_publish_interval_is_measured_on_the_counter_metric() -> None:
    lab = Lab(Policy(others=3), dataclasses.replace(SHORT, steps=()))
    assert 150 <= lab.probe.findings.interval_ms <= 250


def test_probe_ends_if_the_counter_metric_never_arrives() -> None:
    lab = Lab(Policy(), dataclasses.replace(SHORT, counter="None"))
    assert lab.probe.findings.failed == "no data with the counter None arrived"


def test_message_acknowledged_before_the_fault_is_not_expected_again() -> None:
    found = Lab(Policy(), lag_ms=2000).probe.findings
    assert found.unacked and found.resent == found.unacked


def test_the_probe_waits_for_an_answer_however_long_it_takes():
    probe = Probe("plant/press", SHORT, 0)
    for now in (1, 10**6):
        probe.tick(now)
    assert len(probe.take()) == 1 and not probe.done
    probe.answer(True)
    probe.tick(10**6)
    assert probe.take()[-1] == ConnectionAction("cut")


def test_a_later_good_session_does_not_hide_a_wrong_bdseq_or_a_lower_qos():
    probe = Probe("plant/press", SHORT, 0)
    for link, qos in [(1, 0), (2, 1)]:
        probe.feed(Connected(0, link, will_bdseq=link))
        probe.feed(Message(0, link, "NBIRTH", "", 0, False, b"", bdseq=2))
        probe.feed(Message(0, link, "DDATA", "d", qos, False, b""))
        probe.feed(Message(0, link, "NDATA", "", 1, False, b""))
    assert (probe.findings.bdseq_matches, probe.findings.data_qos()) == (False, 0)


def test_the_steps_wait_for_three_messages_of_a_slow_device():
    found = Lab(Policy(interval_ms=3000), dataclasses.replace(SHORT, steps=("acknowledge", "outage"))).probe.findings
    assert (found.interval_ms, found.unacked, found.outage.away_ms // 1000) == (3000, 3, 9)


def test_the_counter_is_the_most_frequent_metric_that_rises_by_one():
    probe = Probe("plant/press", dataclasses.replace(SHORT, steps=()), 0)
    probe.tick(0)
    probe.answer(True)
    probe.tick(0)
    probe.feed(Connected(0, 1))
    for at in range(1, 60):
        integers = {"clock": (9 * at, 9 * at + 3, 9 * at + 6), "pairs": (at,), "parts": (2 * at, 2 * at + 1)}
        probe.feed(Message(100 * at, 1, "NDATA", "", 0, False, b"", integers=integers))
        probe.tick(100 * at)
    assert (probe.findings.counter, probe.findings.interval_ms) == ("parts", 50)


@pytest.mark.parametrize("last_connection", [2, 3])
def test_device_that_stays_away_in_a_later_step_gets_no_verdict_and_is_admitted_again(last_connection):
    device, probe = Device(Policy()), Probe("plant/press", SHORT, 0)
    for now in range(0, 100_000, 100):
        device.policy.comes_back = device.connection < last_connection
        for sighting in device.step(now):
            probe.feed(sighting)
        probe.tick(now)
        probe.answer(True)
        for output in probe.take():
            if isinstance(output, ConnectionAction):
                device.do(output.action, now)
    assert (probe.done, judge(probe.findings).verdict, device.refused) == (True, "unknown", False)
    assert probe.findings.resent == (None if last_connection == 2 else 3)
