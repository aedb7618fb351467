"""The rows of the destinations."""

import pytest

from gateway.broker.services.alarms import faults
from gateway.common.settings.groups.collector import Collectors
from gateway.common.settings.table import Settings, SettingsOrigins, load
from gateway.web.views.destinations import Queues, dead_letters, destinations, mappings
from tests.support.sparkplug.replay_rig import status_row
from tests.unit.gateway.web.reports import session, uplink

RULE = {"name": "db", "client_id": "main", "failover_client_id": "spare", "topics": ["a/#"]}
HOST = status_row(uplink=None, session="$sparkplug/host", backlog=100, history_age_s=120)


def reader(client_id="main", **more):
    return session(client_id, **{"user": "db", "subscriptions": [{"filter": "a/#", "qos": 1}], "drops": {}} | more)


def listed(*sessions, rules=(RULE,), **status):
    queues = Queues(sessions, (), {"main": 20, "spare": 30, "$uplink/cloud": 70})
    return destinations(Settings(collector=Collectors().parse(list(rules))), status, queues, [], {})


def test_dropped_messages_that_were_made_good_are_not_shown():
    session = reader(drops={"refused": 6, "evicted": 2})
    queues = Queues([session], (), {})
    settings = Settings(collector=Collectors().parse([{"name": "db", "client_id": "main"}]))
    (row,) = destinations(settings, None, queues, [], {"main": {"refused": 0}}).rows()
    assert row.facts[0] == ("dropped", "2")


def test_collector_sums_up_its_sessions_and_an_offline_backlog_decides_its_state():
    spare = reader("spare", connected=False, queue_messages=100, eta_s=None, drops={"evicted": 2})
    found = listed(reader(oldest_ms=120_000, drops={"evicted": 5}), spare)
    (row,) = found.rows()
    assert (row.state, row.level, row.rate, row.figure) == ("offline", "warn", "50/s", "118 queued, oldest 2 min")
    assert (row.href, row.queued) == ("/destination?name=db&kind=collector", 118)
    assert row.facts == (("dropped", "7"), ("link", "not encrypted"))
    assert row.queues == (("main", "main"), ("spare", "spare"))


def test_idle_spare_does_not_make_a_collector_offline():
    (row,) = listed(reader("spare", connected=False, queue_messages=0, inflight=0), reader()).rows()
    assert (row.state, row.level, row.figure) == ("connected", "good", "15 queued, empty in 7.0 s")


def test_collector_with_a_clean_session_has_no_queue():
    (row,) = listed(reader(persistent=False)).rows()
    assert row.figure == "nothing is queued: it uses a clean session"


def test_other_persistent_readers_and_groups_are_listed_apart():
    found = listed(
        reader(user="bob"),
        reader("third"),
        reader("$share/g/a"),
        reader("screen", persistent=False),
        reader("$dead/db"),
    )
    assert found.rows()[0].state == "never connected"
    assert [row.name for row in found.rows("subscriber")] == ["main", "third", "$share/g/a"]


@pytest.mark.parametrize(
    ("host_id", "topic", "owner"), [("db", "spBv1.0/#", "db"), ("scada", "spBv1.0/#", "ign"), ("scada", "a/#", "scada")]
)
def test_host_belongs_to_its_namesake_or_else_to_the_ignition_that_reads_sparkplug(host_id, topic, owner):
    rules = [{"name": "ign", "product": "ignition", "topics": [topic]}, RULE]
    found = listed(rules=rules, replays=[HOST | {"primary_host": host_id}])
    assert [(row.name, row.figure) for row in found.rows() if row.queued] == [(owner, "100 queued, oldest 2 min")]


def test_uplink_includes_the_queue_and_the_state_of_its_host():
    host = status_row(uplink="cloud", state="waiting_for_host", backlog=100, seconds_left=180)
    own = reader("$uplink/cloud", inflight=0, oldest_ms=60_000, eta_s=None)
    (row,) = listed(own, rules=(), uplinks=[uplink(state="forwarding", error=None)], replays=[host]).rows()
    assert (row.state, row.level, row.queued, row.rate) == ("waiting for host", "warn", 112, "70/s")
    assert row.figure == "12 queued, oldest 1 min; Sparkplug: 100 queued, empty in 3 min"
    assert [queue.client_id for queue in row.queues] == ["$uplink/cloud", host["session"]]


def test_only_a_lasting_destination_counts_as_delivered_to():
    for client_id in ("main", "$share/g/a", "$uplink/cloud"):
        assert listed(reader(client_id)).has_delivered
    for unused in ("sent_live", "sent_history"):
        assert listed(replays=[HOST | {unused: 0}]).has_delivered
    assert not listed(
        reader(persistent=False), reader("$sparkplug/mapping"), reader("plc", subscriptions=[])
    ).has_delivered


def test_output_and_mapping_show_their_own_state(tmp_path):
    (tmp_path / "forebay.toml").write_text(
        '[[output]]\nname = "db"\ntype = "influxdb"\nurl = "http://127.0.0.1"\ndatabase = "d"\ntopics = ["a/#"]\n'
        '[[mapping]]\nname = "m"\ntopic = "a/#"\ngroup = "g"\nnode = "n"\n'
    )
    settings = load(SettingsOrigins(tmp_path / "forebay.toml"), {})
    queues = Queues([reader(settings.output[0].client_id)], (), {})
    output = {"name": "db", "state": "failing", "error": "full"}
    (row,) = destinations(
        settings, {"outputs": [output]}, queues, [faults.of_failing_output(output).as_reason()], {}
    ).rows()
    assert (row.state, row.level, row.error.endswith(": full"), row.queued) == ("failing", "warn", True, 15)
    use = {"name": "m", "mapped": 0, "refused": 2, "last_refusal": "no JSON", "nodes": 4, "metrics": 5}
    (row,) = mappings(settings, {"mappings": [use], "queued": 3, "error": None, "state": "running"})
    assert (row.level, row.error, row.figure) == ("good", "no JSON", "0 mapped, 2 refused, 3 queued for mapping")


def test_only_dead_letter_queues_with_messages_are_listed():
    rows = dead_letters([session("$dead/a"), session("$dead/b", queue_messages=0), session("c")])
    assert [(row.href, row.figure) for row in rows] == [("/dead-letters?id=%24dead%2Fa", "12 queued, oldest 5.6 s")]


@pytest.mark.parametrize(
    ("plain", "sparkplug", "figure"),
    [(0, 0, "nothing queued"), (3, 0, "3 queued, oldest 5.6 s"), (0, 100, "Sparkplug: 100 queued, oldest 2 min")],
)
def test_collector_that_is_also_a_host_shows_the_queues_that_have_a_backlog(plain, sparkplug, figure):
    own = reader(queue_messages=plain, inflight=0, eta_s=None, oldest_ms=5600 if plain else 0)
    (row,) = listed(own, replays=[HOST | {"primary_host": "db", "backlog": sparkplug}]).rows()
    assert (row.figure, row.queued, len(row.queues)) == (figure, plain + sparkplug, 2)


def test_output_and_mapping_that_do_not_work_are_warnings(tmp_path):
    (tmp_path / "forebay.toml").write_text(
        '[[output]]\nname = "db"\ntype = "influxdb"\nurl = "http://127.0.0.1"\ndatabase = "d"\ntopics = ["a/#"]\n'
        '[[mapping]]\nname = "m"\ntopic = "a/#"\ngroup = "g"\nnode = "n"\n'
    )
    settings = load(SettingsOrigins(tmp_path / "forebay.toml"), {})
    rows = [*destinations(settings, None, Queues([], (), {}), [], {}).rows(), *mappings(settings, None)]
    assert [(row.state, row.level) for row in rows] == [("not running", "warn")] * 2
    use = {"name": "m", "mapped": 1, "refused": 0, "last_refusal": "old", "nodes": 4, "metrics": 5}
    (row,) = mappings(settings, {"mappings": [use], "queued": 0, "error": "full", "state": "running"})
    assert (row.level, row.error, row.figure) == ("warn", "full", "1 mapped")
