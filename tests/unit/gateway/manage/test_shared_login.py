"""Plugs that share a login, whose topics have no common level."""

import pytest

from gateway.broker.machines.identity import Machines
from gateway.broker.machines.known_sources import KnownClient, KnownSource, KnownTopic
from gateway.broker.report.traffic_summary import Seen
from gateway.broker.services.machine_watch.added_sources import _problem
from gateway.broker.services.machine_watch.pauses import Pauses
from gateway.common.problems import catalogue
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.table import Settings
from gateway.common.util.times import utc_ms
from gateway.manage.machines.source_directory import NO_FACTS, Accounts, find_source, overview_of
from gateway.manage.machines.source_proposals import propose
from gateway.manage.operations import source_changes, sources
from tests.unit.gateway.manage.prepared import prepared

NOW = utc_ms()
PUMP = SourceRule(name="pump", topic="tele/a/#")


def topics_of(plug):
    return [f"cmnd/{plug}/POWER", f"stat/{plug}/RESULT", f"tele/{plug}/SENSOR", f"tele/{plug}/STATE"]


def login(collected="SENSOR", **clients):
    made = KnownSource()
    for number, (name, topics) in enumerate(clients.items(), 1):
        made.clients[number] = KnownClient(name, "plugs", name, 0, NOW)
        for topic in topics:
            made.topics[topic] = KnownTopic(0, NOW, was_collected=topic.endswith(collected), client=number)
    return made


KNOWN = {"plugs": login(DVES_A=topics_of("a"), DVES_B=topics_of("b"))}
FACTS = NO_FACTS | {"known": [("source plugs", KNOWN["plugs"].pack())]}
SEEN = {topic: Seen(50 if topic.startswith("tele") else 3, last=NOW) for topic in KNOWN["plugs"].topics}


def listed(**facts):
    return overview_of(Settings(source=[PUMP]), FACTS | facts, Accounts(["plugs"], {}), SEEN, NOW)["sources"]


def test_a_client_with_one_declared_source_is_listed_once_with_its_topics_and_alarms():
    found = listed(alarms=[catalogue.TOPIC_UNCOLLECTED.found("DVES_A", topic="t", start="s").as_row()])
    assert sorted(source["name"] for source in found) == ["DVES_B", "plugs", "pump"]
    pump = find_source(found, "DVES_A")
    assert (pump["name"], pump["state"]) == ("pump", "partly collected")
    assert pump["topics"] == ["tele/a/#", "cmnd/a/POWER", "stat/a/RESULT"]
    assert Machines([PUMP], KNOWN).names_of("stat/a/#") == ["pump"]


@pytest.mark.parametrize(("declared", "collected"), [(["hall", "yard"], "nothing"), (["hall"], "yard")])
def test_a_hub_stays_a_machine_of_its_own(declared, collected):
    known = {"$client hub": login(collected, hub=["z/hall", "z/yard", "z/log"])}
    machines = Machines([SourceRule(name=name, topic=f"z/{name}") for name in declared], known)
    assert (machines.names_of("z/log"), machines.carrier_of("hall")) == (["hub"], None)


def test_retiring_an_unplugged_machine_takes_its_client_and_all_its_topics():
    found = listed()
    request = source_changes._request(find_source(found, "pump"), found, Machines([PUMP], KNOWN).carrier_of("pump"))
    assert (request["clients"], request["shared"], len(request["topics"])) == (["DVES_A"], [], 3)


def test_a_pause_covers_the_further_topics_of_its_client():
    pauses = Pauses(Settings(source=[SourceRule(name="pump", topic="tele/a/#", paused_until=NOW + 5)]).machines)
    pauses.learn(KNOWN, NOW)
    pauses.learn_clients(lambda: Machines([PUMP], KNOWN), NOW)
    assert [pauses.until("", f"stat/{plug}/RESULT") for plug in "ab"] == [NOW + 5, 0]


@pytest.mark.parametrize("collected", ["SENSOR", "", "nothing"], ids=["narrow filter", "everything", "nothing"])
def test_each_machine_gets_one_suggestion_and_a_test_message_none(collected):
    known = {"plugs": login(collected, DVES_A=topics_of("a"), DVES_B=topics_of("b"))}
    known["$client me"] = login(collected, me=["test/hello"])
    seen = SEEN | {"test/hello": Seen(1), "test/forgotten": Seen(1)}
    assert [proposal.filter for proposal in propose(seen, (), known, [])] == ["tele/a/#", "tele/b/#"]
    declared = {topic for topic in seen if topic.startswith("tele/a/")}
    others = {topic: seen[topic] for topic in seen.keys() - declared}
    assert [proposal.filter for proposal in propose(others, declared, known, [PUMP])] == ["tele/b/#"]


def test_a_silence_declares_a_client_by_the_topics_with_its_values(tmp_path, monkeypatch):
    monkeypatch.setattr(sources, "seen_in", lambda *_: SEEN)
    monkeypatch.setattr("gateway.manage.machines.source_lookup.read_accounts", lambda *_: Accounts(["plugs"], {}))
    gateway = prepared(tmp_path, source_facts=FACTS)
    sources.set_.function(gateway, "DVES_A", silence="50s")
    assert [(rule.name, rule.topic, rule.silence) for rule in gateway.settings.source] == [
        ("DVES_A", "tele/a/SENSOR", 50)
    ]


def test_the_step_for_side_topics_names_the_shared_login_and_the_recovery_holds_if_they_are_ignored():
    found = _problem("DVES_A", {"tele/a/STATE": KnownTopic(0, NOW, is_lost=True, is_beside=True)}, "plugs")
    assert found.step.endswith("ignore DVES_A; for all machines that share its login: forebay source ignore plugs")
    assert "collected or ignored" in found.problem.recovery


@pytest.mark.parametrize(("last", "filters"), [(NOW - 1, []), (NOW + 1, ["tele/c/#"])], ids=["before", "since"])
def test_a_retired_machine_is_suggested_only_if_it_has_sent_since(last, filters):
    known = {"old": KnownSource("old", "", NOW, {"tele/c/#": KnownTopic(NOW, NOW)})}
    assert [proposal.filter for proposal in propose({"tele/c/SENSOR": Seen(9, last=last)}, (), known, [])] == filters
