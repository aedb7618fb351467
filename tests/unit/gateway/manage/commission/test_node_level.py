"""The choice of profile and probe result for a node."""

import dataclasses

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.manage.commission.guarantee_levels import Probed, Step
from gateway.manage.commission.node_level import known
from gateway.manage.commission.profiles import Native, Ncmd, Upgrade
from gateway.manage.commission.protection import protection_of
from tests.unit.gateway.manage.commission.made_profiles import profile

FAMILY = profile("acme-press", {"make": ["acme"]})
PROBED = profile("plant-press", {"topic": ["plant/press"]}, "probe", "qos1_ram")
FACTS = NodeFacts("plant/press", make="Acme", qos={"NDATA": [0, 5, 0]})


def test_advice_comes_from_the_family_profile_and_the_level_from_the_probe() -> None:
    assert known([FAMILY, PROBED], FACTS) == (FAMILY, Probed("qos1_ram", "2026-11-30", "1.0"))
    found = protection_of([FAMILY, PROBED], FACTS)
    assert (found.profile_name, found.level.step, found.level.source) == ("acme-press", Step.DEVICE, "probe")


def test_node_is_rated_from_only_a_profile_or_only_a_probe_result() -> None:
    assert known([PROBED], FACTS)[0] is PROBED
    assert known([FAMILY], FACTS) == (FAMILY, None)
    assert known([], FACTS) == (None, None)
    assert protection_of([], FACTS).profile_name == ""


def test_a_probe_of_another_node_does_not_count() -> None:
    other = profile("plant-lathe", {"topic": ["plant/lathe"], "make": ["acme"]}, "probe", "qos1_ram")
    assert known([other], FACTS) == (other, None)
    assert protection_of([other], FACTS).level.step is Step.INGEST


def test_advice_includes_the_host_id_of_the_gateway() -> None:
    stores = dataclasses.replace(FAMILY, native=Native(available=True, trigger=("primary_host",), how="Switch it on."))
    advice = protection_of([stores], FACTS, "gateway-1").level.advice
    assert "Switch it on. The gateway's id is gateway-1." in [one.text for one in advice]


def test_the_newest_probe_of_this_very_node_counts():
    def probe(topic, date):
        made = profile(date, {"topic": [topic]}, "probe")
        return dataclasses.replace(made, evidence=dataclasses.replace(made.evidence, date=date))

    probes = [probe("plant/press", "2024-01-01"), probe("plant/press", "2025-01-01"), probe("plant/*", "2026-01-01")]
    assert known(probes, FACTS)[1].date == "2025-01-01"


def test_the_upgrade_command_of_a_probe_counts_only_if_the_family_has_none():
    def with_command(made):
        command = Ncmd(metric=made.name, datatype="Int32", value=1)
        return dataclasses.replace(made, upgrade=Upgrade(possible=True, text="Write it.", ncmd=command))

    for family, metric in [(FAMILY, PROBED.name), (with_command(FAMILY), FAMILY.name)]:
        assert known([family, with_command(PROBED)], FACTS)[0].upgrade.ncmd.metric == metric
