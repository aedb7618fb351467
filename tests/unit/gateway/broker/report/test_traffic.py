"""The counts by source: what arrived in a period, within bounded records."""

import itertools
import random

import pytest

from gateway.broker.core.model import traffic as tallies
from gateway.broker.core.model.outcomes import HOUR_MS
from gateway.broker.report import traffic
from gateway.broker.report.coverage import Coverage, as_declared
from gateway.broker.report.destinations import FORMER_MAX
from gateway.broker.report.records import RecordedStep
from gateway.broker.report.state import NEVER, Taken, stored_destinations
from gateway.broker.report.traffic import Run, add_runs, row_of
from gateway.broker.report.traffic_summary import seen_in, with_sources
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.destinations import DECODED_ID, HOST_STREAM_ID
from gateway.common.base.node_filters import node_filters
from gateway.common.base.topics import overlap
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.groups.mapping import mapping_of
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.table import Settings
from gateway.common.util.filter_index import FilterIndex
from tests.support.core.core_rig import connect
from tests.support.core.report_rig import YEAR_2026_MS, ReportRig
from tests.support.sparkplug import spb_bytes


def report(site, first=0, last=NEVER, source="", declared=(), **settings):
    site.stamp()
    rows, stored = site.recorder.traffic.rows(site.recorder.offset_ms()), dict(site.b.store.snapshot().bridge)
    found = site.report(first, last=last, source=source)
    return with_sources(found, rows, stored, last, source, Settings(source=list(declared), **settings))


def counts(found):
    return {row["declared"] or row["source"]: row["messages"] for row in found["sources"]}


def test_each_source_is_counted_at_every_qos_and_across_a_restart():
    site = ReportRig()
    site.put("line/a", qos=0, count=3)
    site.put("line/a", qos=2)
    site.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(), qos=0)
    site.put("spBv1.0/g/NCMD/n", qos=0)
    site.put("$SYS/denied")
    site.put("forebay/heartbeat/line-3")
    site.stop()
    site.restart(5000)
    last = site.put("line/a", count=2)
    found = report(site)
    assert counts(found) == {"line/a": 6, "g/n": 1}
    assert found["sources"][0]["last_seen"] == last
    rule = SourceRules().row({"name": "idle", "topic": "other/#"}, "")
    assert counts(with_sources(found, [], {}, NEVER, "", Settings(source=[rule]))) == {"idle": 0}


def test_a_shift_without_messages_is_not_complete():
    site = ReportRig()
    historian = site.collector()
    before = site.put("line/press/count")
    site.wait(10_000)
    site.put("line/oven/count")
    site.wait(10_000)
    after = site.put("line/press/count")
    historian.take_all()
    assert report(site, source="line/press")["verdict"] == "complete"
    for source in ("line/press", "line/press/count", "+/press/#", "line/prss"):
        night = report(site, before + 1, after - 1, source)
        assert (night["verdict"], night["source_messages"]) == ("unknown", 0)
    assert report(site, before + 1, after - 1, "line/oven")["source_messages"] == 1


@pytest.mark.parametrize("source", ["line5", "line5/count", "line5/#"])
def test_a_source_that_only_looks_like_a_collected_node_is_unknown(source):
    site = ReportRig()
    site.collector(filter="spBv1.0/#")
    site.put("line5/count")
    found = report(site, source=source)
    assert (found["verdict"], found["sources"][0]["collected"]) == ("unknown", False)
    mapping = mapping_of({"name": "m", "topic": "line5/+", "group": "g", "node": "{2}"})
    assert report(site, mapping=[mapping])["sources"][0]["collected"]


def test_endless_topics_share_prefixes_but_a_declared_source_stays_apart():
    live = tallies.Traffic()
    live.expect(["+/press/#"])
    for number in range(10_000):
        live.after_pause(tallies.UNRESOLVED, f"{number}/job/done", 1000).count += 1
    assert len(live.tallies) <= 2 * tallies.NAMES_MAX + 501
    assert live.after_pause(tallies.UNRESOLVED, "late/press/count", 1000).name == "+/press/#"
    assert sum(run[2] for _, runs in live.take_runs() for run in runs) == 10_000
    live.forget(2000)
    assert not live.tallies


@pytest.mark.parametrize("seed", range(3))
def test_merged_records_keep_the_total_and_never_invent_a_message(seed):
    chance, live, stored = random.Random(seed), tallies.Traffic(), {}
    records, tally, now, times = traffic.TrafficRecords(live, {}), tallies.UNRESOLVED, 0, []
    for _ in range(1500):
        now += chance.choice([0, 100, 5000, 5000, 60_000, chance.randrange(2 * HOUR_MS)])
        records.tick(now, YEAR_2026_MS)
        if now - tally.last > tally.pause:
            tally = live.after_pause(tally, "a", now)
        tally.count, tally.last = tally.count + 1, now
        times.append(now + YEAR_2026_MS)
        if chance.random() < 0.3:
            stored |= records.save(now, YEAR_2026_MS, 2000 * traffic.QUOTA_SHARE, NEVER, False)
    stored |= records.save(now, YEAR_2026_MS, 2000 * traffic.QUOTA_SHARE, NEVER, True)
    rows = traffic.stored_rows({key: data for key, data in stored.items() if data})
    assert sum(len(row.data) for row in rows) < 2500
    assert seen_in(rows, 0, NEVER)["a"].messages == len(times)
    pauses = [(a + 1, b - 1) for a, b in itertools.pairwise(times) if b - a > 2]
    assert not any(seen_in(rows, *pause)["a"].messages for pause in chance.sample(pauses, 100))


def test_counts_move_with_a_step_of_the_clock():
    site = ReportRig()
    sent = site.put("line/a")
    site.wait(61_000)
    site.b.utc_offset_ms += 24 * HOUR_MS
    site.wait(2000)
    assert report(site)["sources"][0]["last_seen"] == sent + 24 * HOUR_MS


def test_a_will_is_no_message_of_its_source():
    site = ReportRig()
    connect(site.b, "plc", will=("line/state", b"gone", 1, False)).drop()
    assert counts(report(site)) == {}


def test_index_finds_exactly_the_overlapping_filters():
    levels = [one for depth in (1, 2, 3) for one in itertools.product(("a", "", "+", "#"), repeat=depth)]
    filters = ["/".join(one) for one in levels if "#" not in one[:-1]]
    index = FilterIndex()
    for one in filters:
        index.add(one, one)
    for one in filters:
        assert set(index.overlapping(one)) == {other for other in filters if overlap(one, other)}, one


def uncollected(site, source, first=0):
    found = report(site, first, source=source)
    assert found["verdict"] == ("unknown" if found["uncollected"] else "complete")
    return [(row["from"], row["to"]) for row in found["uncollected"]]


def test_a_source_is_complete_only_for_the_time_of_a_subscription():
    site = ReportRig()
    historian = site.collector(filter="other/#")
    early = site.put("line/a")
    site.wait(10_000)
    historian.subscribe("line/#", qos=1)
    site.wait(10_000)
    taken = site.put("line/a")
    historian.take_all()
    site.wait(10_000)
    [(first, last)] = uncollected(site, "line/a")
    assert first <= early <= last < taken and not uncollected(site, "line/a", taken)
    historian.unsubscribe("line/#")
    site.wait(10_000)
    assert not uncollected(site, "line/a", taken), "it has sent nothing since"
    late = site.put("line/a")
    site.stop()
    site.restart(1000)
    [(first, last)] = uncollected(site, "line/a", taken)
    assert taken < first <= late <= last
    assert not report(site, late)["sources"][0]["collected"]


def test_a_source_that_sent_before_its_destination_existed_is_not_complete():
    site = ReportRig()
    site.put("line/a")
    site.wait(10_000)
    historian = site.collector()
    since = site.put("line/a")
    historian.take_all()
    assert uncollected(site, "line/a") and not uncollected(site, "line/a", since)


def test_neither_a_denied_topic_nor_a_neighbour_of_many_filters_is_collected():
    site = ReportRig(acl=Acl([Rule(True, READ | WRITE, "#"), Rule(False, READ, "line/secret/#")], [], {}))
    historian = site.collector()
    for number in range(20):
        historian.subscribe(f"cell/{number}/#", qos=1)
    lacking = {"line/a": False, "line/secret/a": True, "cell/19/a": False, "cell/20/a": True}
    for topic in lacking:
        site.put(topic)
    historian.take_all()
    assert {topic: bool(uncollected(site, topic)) for topic in lacking} == lacking


def test_subscriptions_move_with_a_step_of_the_clock_and_stay_bounded():
    site = ReportRig()
    historian = site.collector(filter="other/#")
    for number in range(FORMER_MAX + 5):
        historian.subscribe(f"reply/{number}", qos=1)
        site.wait(1000)
        historian.unsubscribe(f"reply/{number}")
    historian.subscribe("line/#", qos=1)
    site.wait(5000)
    site.put("line/a")
    historian.take_all()
    site.b.utc_offset_ms -= 24 * HOUR_MS
    site.wait(2000)
    assert not uncollected(site, "line/a")
    [one] = stored_destinations(dict(site.b.store.snapshot().bridge)).values()
    assert len(one.taken) == FORMER_MAX + 2


def test_a_declared_topic_is_no_prefix():
    site = ReportRig()
    historian = site.collector()
    site.put("line/press/command")
    historian.take_all()
    rule = SourceRules().row({"name": "press", "topic": "line/press"}, "")
    found = report(site, source="line/press", declared=[rule])
    assert (found["verdict"], found["source_messages"]) == ("unknown", 0)


@pytest.mark.parametrize(
    ("filters", "denied", "whole"),
    [
        (["spBv1.0/#"], (), True),
        (["spBv1.0/g/NDATA/n", "spBv1.0/+/DDATA/#"], (), True),
        (["decoded/g/#"], (), True),
        (["spBv1.0/g/NDATA/#"], (), False),
        (["spBv1.0/g/+/n"], (), False),
        (["spBv1.0/g/+/n", "spBv1.0/g/+/n/oven"], (), False),
        (["spBv1.0/#"], ("spBv1.0/g/+/n/oven",), False),
        (["decoded/#"], ("decoded/g/other/#",), True),
        (["decoded/#"], ("decoded/g/n/oven/recipe",), False),
        (["decoded/g/n/oven/#"], (), False),
        (["decoded/+/+/+/temperature"], (), False),
    ],
)
def test_a_node_is_complete_only_if_all_its_data_is_collected(filters, denied, whole):
    settings = Settings(decoded_enabled=True, decoded_prefix="decoded")
    coverage = Coverage([Taken(one, denied, 10, 20) for one in filters], settings)
    assert coverage.takes(node_filter("g/n"))
    assert list(coverage.untaken(node_filter("g/n"), 0, 30)) == ([(0, 9), (21, 30)] if whole else [(0, 30)])


def test_decoded_topics_collect_a_node_only_while_it_is_decoded():
    settings, taken = Settings(decoded_enabled=True, decoded_nodes=("g/n", "h")), [Taken("uns/#")]
    assert [Coverage(taken, settings).takes(node_filter(node)) for node in ("g/n", "h/n", "g/m")] == [True, True, False]
    formerly = Coverage(taken, Settings(), {DECODED_ID: [Taken("spBv1.0/g/#", (), 10, 20)]})
    assert list(formerly.untaken(node_filter("g/n"), 0, 30)) == [(0, 9), (21, 30)]


@pytest.mark.parametrize(("device", "kind"), [("", "NDATA"), ("{2}", "DDATA")])
def test_a_mapped_topic_is_collected_only_with_the_data_that_it_becomes(device, kind):
    row = mapping_of({"name": "m", "topic": "line/+", "group": "g", "node": "n", "device": device})
    settings = Settings(mapping=[row])
    for taken in ("NDATA", "DDATA"):
        assert Coverage([Taken(f"spBv1.0/g/{taken}/#")], settings).takes("line/a") == (taken == kind)


@pytest.mark.parametrize(
    ("topics", "nodes"), [((), "nm"), (("spBv1.0/#",), "nm"), (("spBv1.0/g/+/n/#",), "n"), (("spBv1.0/h/#",), "")]
)
def test_a_direct_host_collects_only_the_nodes_that_are_declared_for_it(topics, nodes):
    settings = Settings(primary_host_id="scada", collector=[CollectorRule("scada", "*", "other", topics)])
    coverage = Coverage(as_declared(HOST_STREAM_ID, map(Taken, node_filters(())), settings), settings)
    assert [node for node in "nm" if not list(coverage.untaken(node_filter(f"g/{node}"), 0, 30))] == list(nodes)


def test_many_sources_are_saved_in_steps_and_no_count_is_lost():
    live, stored, now, names = tallies.Traffic(), {}, 0, [f"m/{n}" for n in range(2 * traffic.STEP_SOURCES)]
    records = traffic.TrafficRecords(live, {})
    rounds = 8
    for number in range(rounds):  # new hours and merges meet unfinished saves
        now += HOUR_MS * 2 // 3
        for name in names:
            tally = live.after_pause(tallies.UNRESOLVED, name, now)
            tally.count, tally.last = tally.count + 1, now
        stored |= records.save(now, YEAR_2026_MS, 3000 * traffic.QUOTA_SHARE, NEVER, False)
        assert number or not stored, "the first save is still at work"
        for _ in range(5 * number):
            records.tick(now, YEAR_2026_MS)
    stored |= records.save(now, YEAR_2026_MS, 3000 * traffic.QUOTA_SHARE, NEVER, True)
    rows = traffic.stored_rows({key: data for key, data in stored.items() if data})
    assert None in stored.values(), "no rows were merged"
    assert {name: seen.messages for name, seen in seen_in(rows, 0, NEVER).items()} == dict.fromkeys(names, rounds)


def test_runs_are_joined_across_their_shortest_pauses_and_remember_them():
    runs = [traffic.Run(at, at + 1, 2, 1) for at in (0, 100, 1000, 1050)]
    assert traffic.joined(runs, 4) == runs
    assert traffic.joined(runs, 2) == [(0, 101, 4, 99), (1000, 1051, 4, 49)]


def test_a_stored_pause_is_rounded_up():
    assert traffic.row_of(1, {"a": [traffic.Run(5, 900, 7, 101)]}).runs() == {"a": [(5, 900, 7, 200)]}


def test_the_current_row_is_rewritten_only_if_it_is_due_and_has_changed():
    live = tallies.Traffic()
    records = traffic.TrafficRecords(live, {})

    def is_written(now, sends, is_last=False):
        if sends:
            tally = live.after_pause(tallies.UNRESOLVED, "a", now)
            tally.count, tally.last = tally.count + 1, now
        return bool(records.save(now, YEAR_2026_MS, 0, NEVER, is_last))

    assert is_written(1, True) and not is_written(500, True)
    assert is_written(60_000, False) and not is_written(120_000, False)
    assert is_written(120_001, True) and is_written(120_002, True, is_last=True)


@pytest.mark.parametrize(
    ("first", "earlier_last", "run"),
    [(0, 0, (1100, 1200, 2, 0)), (150, 0, (100, 1200, 2, 1000)), (0, 200, (100, 200, 2, 0))],
)
def test_a_step_rewrites_the_stored_runs_of_its_own_clock(first, earlier_last, run):
    row = traffic.row_of(1, {"a": [traffic.Run(100, 200, 2, 0)]})
    stored = {row.key: row.pack()}
    records = traffic.TrafficRecords(tallies.Traffic(), stored)
    records.step(RecordedStep(1000, first, 300, 0, earlier_last))
    assert [row.runs() for row in traffic.stored_rows(stored | records.save(0, 0, 0, NEVER, True))] == [{"a": [run]}]


def test_sources_beyond_the_limit_of_a_row_are_counted_under_wider_names(monkeypatch):
    for limit in ("ROW_NAMES_MAX", "PREFIXES_MAX"):
        monkeypatch.setattr(f"gateway.broker.report.traffic.{limit}", 1)
    runs = {}
    add_runs(runs, [(name, [Run(5, 5, 1, 0)]) for name in ("a/1", "b/1", "c/1", "b/2", "b/3", "a/1")])
    assert {name: run.messages for name, [run] in runs.items()} == {"a/1": 2, "b/#": 3, "#": 1}


def test_a_row_with_damaged_content_is_empty():
    row = row_of(1, {"a": [Run(5, 5, 1, 0)]})._replace(data=b"damaged")
    assert (row.runs(), row.totals()) == ({}, ([], [], []))
