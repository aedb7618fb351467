"""The guarantee level of each kind of node, with its reason, remaining risk and advice."""

from typing import Any

import pytest

from gateway.broker.services.nodes.facts import LossWindow, NodeFacts
from gateway.manage.commission.guarantee_levels import LOSSY, RESENT, NodeLevel, Probed, Step, outcome, stand
from gateway.manage.commission.profiles import Ncmd, Profile, load, parse, schema

NCMD = {"metric": "Properties/QoS", "datatype": "Int32", "value": 1}


def profile(verdict: str = "unknown", **sections: dict[str, Any]) -> Profile:
    values: dict[str, Any] = {
        "name": "acme-press",
        "title": "Acme press",
        "identity": {"vendor": "Acme", "model": "Press", "firmware": "any"},
        "match": {},
        "evidence": {
            "date": "2026-11-30",
            "method": "documentation",
            "verdict": verdict,
            "confidence": "high",
            "source": [],
            "expires_on_firmware_change": True,
            "fallback": "ingest",
            "firmware_seen": "1.0",
        },
        "upgrade": {"possible": False, "text": "There is no such setting."},
    }
    for name, section in sections.items():
        values[name] = {**values.get(name, {}), **section}
    return parse(values)


def saw(seen: NodeFacts, message_type: str, qos: int) -> None:
    seen.qos.setdefault(message_type, [0, 0, 0])[qos] += 1


def facts(qos: int | None = None, **known: Any) -> NodeFacts:
    seen = NodeFacts("plant/press", **known)
    if qos is not None:
        saw(seen, "DDATA", qos)
    return seen


def steps(standing: NodeLevel) -> list[Step]:
    return [advice.to for advice in standing.advice]


def test_unknown_node_has_the_ingest_guarantee_level_and_needs_a_probe() -> None:
    standing = stand(None, None, None)
    assert (standing.step, standing.verdict, standing.source) == (Step.INGEST, "unknown", "nothing")
    assert "probe" in standing.advice[-1].text
    assert "before a link failure is detected" in standing.remains


@pytest.mark.parametrize("verdict", ["qos1_persistent", "qos1_ram"])
def test_retransmission_seen_in_a_probe_gives_the_device_guarantee_level(verdict: str) -> None:
    standing = stand(None, facts(1), Probed(verdict, "2026-11-30"))
    assert (standing.step, standing.source, standing.advice) == (Step.DEVICE, "probe", ())
    assert ("reboot" in standing.remains) == (verdict == "qos1_ram")
    assert "overflows the device's buffer" in standing.remains


def test_retransmission_seen_in_traffic_is_no_proof_of_a_buffer() -> None:
    standing = stand(None, facts(1, resends=2), None)
    assert (standing.step, standing.verdict, standing.remains) == (Step.INGEST, "unknown", "all data produced offline")


def test_qos_1_without_an_observed_retransmission_does_not_raise_the_level() -> None:
    standing = stand(profile("qos1_ram"), facts(1), None)
    assert standing.step is Step.INGEST
    assert any("the profile claims" in reason for reason in standing.why)
    standing = stand(None, facts(1), None)
    assert standing.step is Step.INGEST
    assert any("no retransmission was observed" in reason for reason in standing.why)


def test_qos_0_data_lowers_the_level_of_a_probed_node() -> None:
    """The QoS seen in the traffic decides the level, even if the device is configured for another QoS."""
    upgradable = profile(upgrade={"possible": True, "text": "Set QoS to 1.", "ncmd": NCMD})
    standing = stand(upgradable, facts(0), Probed("qos1_ram", "2026-11-30"))
    assert standing.step is Step.INGEST
    assert "data arrives at QoS 0" in standing.why[0]
    assert standing.advice[0].to is Step.DEVICE
    assert (standing.advice[0].text, standing.advice[0].ncmd) == (
        "Set QoS to 1.",
        Ncmd(metric="Properties/QoS", datatype="Int32", value=1),
    )


def test_qos_upgrade_that_is_already_applied_is_not_advised_again() -> None:
    upgradable = profile("unknown", upgrade={"possible": True, "text": "Set QoS to 1."})
    assert Step.DEVICE in steps(stand(upgradable, facts(0), Probed("qos0_lossy", "2026-11-30")))
    assert Step.DEVICE not in steps(stand(upgradable, facts(1), Probed("qos1_no_retry", "2026-11-30")))


def test_native_store_and_forward_counts_only_once_observed() -> None:
    native = {"available": True, "trigger": ["primary_host"], "how": "Switch the store on."}
    promised = stand(profile("qos0_native_sf", native=native), facts(0), None, host_id="forebay")
    assert promised.step is Step.INGEST
    assert promised.advice[0].to is Step.NATIVE
    assert promised.advice[0].text == "Switch the store on. The gateway's id is forebay."
    seen = stand(profile("qos0_native_sf", native=native), facts(0, historical=9, keep_alive_s=30), None)
    assert (seen.step, seen.source) == (Step.NATIVE, "wire")
    assert Step.NATIVE not in steps(seen)
    assert "about 45 s if it watches its keep alive" in seen.remains
    probed = stand(None, facts(0), Probed("qos0_native_sf", "2026-11-30"))
    assert (probed.step, probed.source) == (Step.NATIVE, "probe")
    covered = profile(native={**native, "covers_keep_alive": True, "store": "disk"})
    assert stand(covered, facts(0, historical=1), None).remains == "data that overflows the device's buffer"


def test_seq_gaps_lower_the_level_to_rebirth_or_to_keep_alive_if_rebirths_fail() -> None:
    assert stand(None, facts(0, seq_gaps=2), None).step is Step.REBIRTH
    assert stand(None, facts(0, seq_gaps=2, rebirths_asked=3, rebirths_answered=2), None).step is Step.REBIRTH
    silent = stand(None, facts(0, seq_gaps=2, rebirths_asked=3), None)
    assert silent.step is Step.KEEP_ALIVE
    assert silent.why[-1] == "the device does not respond to rebirth requests"
    assert stand(profile(session={"rebirth": False}), facts(0, seq_gaps=1), None).step is Step.KEEP_ALIVE


def test_periods_of_possible_message_loss_are_reported() -> None:
    lossy = facts(0)
    lossy.lost(LossWindow(1, 2, "connection"))
    standing = stand(None, lossy, None)
    assert standing.step is Step.INGEST
    assert "periods in which messages may have been lost: 1" in standing.why


def test_a_long_keep_alive_is_advised_against() -> None:
    for seconds, advised in ((60, True), (5, False), (0, True), (None, False)):
        standing = stand(None, facts(0, keep_alive_s=seconds), Probed("qos0_lossy", "2026-11-30"))
        assert (Step.KEEP_ALIVE in steps(standing)) == advised, seconds
    least = stand(profile(transport={"keep_alive_min_s": 20}), facts(0, keep_alive_s=60), None)
    text = next(advice.text for advice in least.advice if advice.to is Step.KEEP_ALIVE)
    assert "20 s" in text and "90 s" in text
    assert Step.KEEP_ALIVE not in steps(stand(None, facts(1, keep_alive_s=60), Probed("qos1_ram", "2026-11-30")))


def test_probe_result_from_another_firmware_version_is_ignored() -> None:
    old = stand(profile("qos1_ram"), facts(1, firmware="2.0"), Probed("qos1_ram", "2026-11-30", "1.0"))
    assert (old.step, old.verdict, old.source) == (Step.INGEST, "unknown", "nothing")
    assert old.why[0] == "the probe of 2026-11-30 was on firmware 1.0, now it is 2.0"
    assert "describes firmware 1.0, now it is 2.0" in old.why[1]
    same = stand(None, facts(1, firmware="1.0"), Probed("qos1_ram", "2026-11-30", "1.0"))
    assert same.step is Step.DEVICE


def test_every_built_in_profile_yields_a_guarantee_level() -> None:
    for one in load()[0].values():
        for seen in (None, facts(0), facts(1), facts(0, seq_gaps=1, historical=1, keep_alive_s=60)):
            standing = stand(one, seen, None)
            assert standing.why and standing.remains, one.name
            assert standing.step is not Step.DEVICE, "a profile alone never says that a device sends again"


def test_verdicts_match_the_profile_schema() -> None:
    verdicts = schema()["properties"]["evidence"]["properties"]["verdict"]["enum"]
    assert set(verdicts) == {*RESENT, *LOSSY, "qos0_native_sf", "unknown"}


def test_qos_upgrade_is_verified_from_the_traffic_that_follows_it() -> None:
    before = facts(0)
    saw(before, "NDATA", 0)
    after = NodeFacts.from_dict(before.as_dict())
    assert outcome(before, after, 2) == (None, "0 of 2 messages received so far")
    saw(after, "DDATA", 1)
    assert outcome(before, after, 2)[0] is None
    saw(after, "NDATA", 1)
    assert outcome(before, after, 2) == (True, "all 2 messages arrived at QoS 1 or 2")
    saw(after, "NDATA", 0)
    assert outcome(before, after, 2) == (False, "1 of 3 messages still arrived at QoS 0")


def test_an_upgrade_that_had_no_effect_is_not_advised_again() -> None:
    upgradable = profile(upgrade={"possible": True, "text": "Write the QoS.", "ncmd": NCMD})
    seen = facts(0)
    seen.upgrade_written = seen.data_counts()
    assert stand(upgradable, seen, None).advice[0].text == "Write the QoS."
    saw(seen, "DDATA", 0)
    assert "had no effect" in stand(upgradable, seen, None).advice[0].text


@pytest.mark.parametrize(
    ("seen", "probed", "expected"),
    [
        (facts(1), "qos0_lossy", (Step.INGEST, "unknown", "nothing")),
        (facts(1, resends=1), "qos0_lossy", (Step.INGEST, "unknown", "nothing")),
        (facts(1, resends=1), "unknown", (Step.INGEST, "qos0_lossy", "profile")),
        (facts(0, resends=1), "unknown", (Step.INGEST, "qos0_lossy", "profile")),
        (facts(1, historical=1), "qos1_no_retry", (Step.NATIVE, "qos1_no_retry", "probe")),
        (facts(1, firmware="2.0"), "qos1_ram", (Step.DEVICE, "qos1_ram", "probe")),
        (facts(0, seq_gaps=1, rebirths_answered=1), "qos0_lossy", (Step.REBIRTH, "qos0_lossy", "probe")),
    ],
)
def test_traffic_overrules_only_the_evidence_that_it_contradicts(seen, probed, expected):
    level = stand(profile("qos0_lossy", session={"rebirth": False}), seen, Probed(probed, "2026-11-30"))
    assert (level.step, level.verdict, level.source) == expected


def test_no_advice_asks_for_what_the_device_has_or_cannot_do():
    device = profile(
        upgrade={"possible": True},
        transport={"keep_alive_min_s": 20},
        native={"available": True, "trigger": ["disconnect"], "how": "Switch it on."},
    )
    advice = stand(device, facts(1, keep_alive_s=20), None, "forebay").advice
    assert [one.text for one in advice] == ["Switch it on.", "run the probe: forebay sparkplug probe plant/press"]


@pytest.mark.parametrize("covered", [False, True])
@pytest.mark.parametrize(
    ("store", "lost"),
    [({"store": "ram"}, "the whole buffer"), ({"store": "ram_and_disk"}, "in RAM"), ({}, "in RAM")],
)
def test_native_buffer_in_ram_is_lost_at_a_reboot(store: dict[str, str], lost: str, covered: bool) -> None:
    device = profile(native={"available": True, "covers_keep_alive": covered, **store})
    assert f"{lost} if the device reboots" in stand(device, facts(0, historical=1), None).remains
