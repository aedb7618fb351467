"""What the report needs before it says complete, what it leaves out of the verdict, and how a gap is closed."""

import copy
import itertools
import json

import pytest

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.machines import sources
from gateway.broker.report import summary, witness
from gateway.broker.report.archive import Archive
from gateway.broker.report.closures import entry_of
from gateway.broker.report.records import Records
from gateway.broker.report.spans import Reach
from gateway.broker.services.resend.copies import as_historical
from gateway.broker.store.db.totals import KEY_RECORDED
from gateway.common.base.acl import READ, Acl, Rule
from gateway.common.base.limits import Collector
from tests.support.core.core_rig import connect
from tests.support.core.report_rig import ReportRig, live_rows

MINUTE, HOUR = 60_000, 3_600_000


def causes(report):
    return [gap["cause"] for gap in report["gaps"]]


def open_gaps(site):
    return [gap for gap in site.report()["gaps"] if gap["open"]]


def acknowledge(site, **selection):
    gaps = summary.to_acknowledge(live_rows(site.recorder), summary.Query(0, **selection))
    site.recorder.close_gaps(gaps, "ann", "known", False)
    site.stamp()


def lose(site, count=1, name="historian"):
    site.put(count=count)
    site.b.router.discard(name, site.b.now)
    site.b.pump()


@pytest.fixture
def site():
    site = ReportRig()
    site.collector().disconnect()
    site.wait(1000)
    return site


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize(("older", "cause"), [(True, "restore"), (False, "no_records")])
def test_a_database_that_is_behind_the_witness_is_a_gap(site, older, cause, clean):
    site.stop()
    saved = copy.deepcopy(site.b.store) if older else type(site.b.store)()
    site.restart()
    at = site.put()
    if clean:
        site.stop()
    site.b.store = saved
    site.restart(1000)
    site.wait(5000)
    site.collector()
    for query in ({"clip": True}, {"destination": "historian"}, {"first": at, "last": at}):
        report = site.report(**query)
        assert (report["verdict"], causes(report)) == ("unknown", [cause])
    assert site.report(clip=True)["from"] < at


def test_a_database_that_was_moved_after_a_clean_stop_is_no_gap(site):
    site.stop()
    site.b.era = "boot-1 2"
    site.restart(1000)
    assert site.report()["verdict"] == "complete"


@pytest.mark.parametrize("clean", [True, False])
def test_losses_while_the_store_fails_outlast_a_restart(site, clean):
    plc = connect(site.b, "plc", clean=True, expiry=0)
    site.b.hold()
    site.recorder.commit()
    site.b.pump()
    site.b.fail()
    for _ in range(3):
        site.b.now += 70_000
        plc.publish("line/t", b"1", 0)
        site.recorder.committed()
    at = site.utc
    if clean:
        site.recorder.stopped()
    for _ in range(2):
        site.restart(1000)
        assert {"no_records", "qos0_offline"} <= set(causes(site.report(at, last=at)))
        assert sum(gap["messages"] or 0 for gap in site.report(at, last=at)["gaps"]) == 1


def test_drops_that_only_a_counter_shows_may_date_from_the_last_saved_records(site):
    arrived = site.put()
    site.b.now += 600_000
    site.witness = site.witness._replace(unsaved_mark=10**6, saved=arrived, alive=site.utc)
    site.b.store.meta |= {"clock.wall_ms": site.utc, KEY_RECORDED: site.utc}  # a full disk still takes these
    site.b.store.counters[0, "dropped.retention"] = 3
    site.restart(1000)
    [counted] = [gap for gap in site.report()["gaps"] if gap["cause"] == "retention"]
    assert counted["messages"] == 3
    assert counted["from"] <= arrived


def test_a_store_that_works_again_leaves_no_gap(site):
    site.b.hold()
    site.recorder.commit()
    site.b.pump()
    site.b.fail()
    site.recorder.committed()
    assert site.witness.unsaved_mark
    site.b.release()
    site.wait(10_000)
    site.restart()
    assert site.report()["gaps"] == []


def test_the_witness_file_is_one_page_and_its_damage_is_noticed(tmp_path):
    assert witness.read_witness(tmp_path) is None
    for one in (witness.Witness(7, 1, 2, True, unsaved="A" * 3736), witness.Witness(8)):
        witness.write_witness(tmp_path, one)
        assert witness.read_witness(tmp_path) == one and (tmp_path / witness.FILE).stat().st_size == 4096
    (tmp_path / witness.FILE).write_bytes(bytes(4096))
    assert witness.read_witness(tmp_path) == witness.Witness()


def test_downtime_is_a_gap_if_it_is_long_or_the_whole_period(site):
    times = []
    for _ in range(2):
        site.stop()
        site.restart(10_000)
        times.append(site.utc)
        site.wait(10_000)
    assert [one["to"] - one["from"] for one in site.report()["interruptions"]] == [12_000] * 2
    assert site.report()["verdict"] == site.report(times[0] + 1, last=times[0] + 5000)["verdict"] == "complete"
    assert site.report(times[0] - 5000, last=times[0] - 1)["verdict"] == "unknown"
    site.stop()
    site.restart(HOUR)
    assert (site.report()["verdict"], causes(site.report()), open_gaps(site)) == ("unknown", ["gateway_down"], [])


def test_only_the_default_period_leaves_out_the_time_of_a_release_without_records(site):
    site.stop()
    site.b.store.bridge, site.witness = {}, None
    del site.b.store.meta["report.stamp"]
    site.restart(1000)
    began = site.utc
    site.restart(1000)
    report = site.report(clip=True)
    assert (report["verdict"], report["from"], report["recorded_from"]) == ("complete", began, began)
    assert causes(site.report()) == ["no_records"]


def test_a_period_with_a_fixed_start_needs_records_from_then_on(site):
    verdicts = [site.report(site.utc - ms, fixed_start=True)["verdict"] for ms in (1000, HOUR)]
    assert verdicts == ["complete", "unknown"]


def test_a_period_before_the_records_has_no_destination_that_began_with_them():
    site = ReportRig()
    site.collector()
    report = site.report(site.utc - 2 * HOUR, last=site.utc - HOUR, fixed_start=True)
    assert (report["verdict"], causes(report), report["destinations"]) == ("unknown", ["no_records"], [])


def test_delayed_messages_are_queued_for_their_subscribers(site):
    site.collector("other", "hall/#")
    site.put("$delayed/3600/line/t", count=3)
    site.stop()
    for report in (site.report(), site.report_from_disk()):
        assert [(row["verdict"], row["queued"]) for row in report["destinations"]] == [("pending", 3), ("complete", 0)]


def test_a_denied_publish_that_nobody_subscribes_to_does_not_count():
    site = ReportRig(acl=Acl([Rule(True, READ, "#")], [], {}))
    site.collector()
    site.put("status/historian")
    assert (site.report()["verdict"], causes(site.report()), open_gaps(site)) == ("complete", ["acl"], [])


def test_a_mappings_backlog_and_gaps_count_only_for_the_readers_of_its_output(site):
    site.b.router.port(StreamPort).open("mapping", ["cell/#"], 0, 0, site.b.now)
    site.collector("plain", "cell/#")
    site.collector("host", "spBv1.0/#")
    site.put("cell/1")
    connect(site.b, "plain").take_all()
    site.wait(5000)
    assert [site.report(destination=name)["verdict"] for name in ("plain", "host")] == ["complete", "pending"]
    site.b.router.discard("$sparkplug/mapping", site.b.now)
    assert [site.report(destination=name)["verdict"] for name in ("plain", "host")] == ["complete", "incomplete"]


def test_a_topic_is_not_read_as_a_sparkplug_group(site):
    site.collector("host", "spBv1.0/#")
    verdicts = [site.report(source=name)["verdict"] for name in ("hall/#", "hall/press/count", "Plant/n1")]
    assert verdicts == ["unknown", "unknown", "complete"]


def test_an_undeclared_session_at_qos_0_was_promised_nothing():
    site = ReportRig(collectors=["declared"])
    site.collector("laptop", qos=0).disconnect()
    site.collector("other", "hall/#")
    site.put()
    assert (site.report()["verdict"], open_gaps(site), "laptop" in site.recorder.ignored()) == ("complete", [], True)
    assert site.report(destination="laptop")["verdict"] == "incomplete"
    site.collector("declared", qos=0).disconnect()
    site.put()
    assert [gap["destination"] for gap in open_gaps(site)] == ["declared"]
    assert "declared in the settings" in site.recorder.ignore("declared", True)
    assert "not a known destination" in site.recorder.ignore("nobody", True)


def test_an_ignored_session_does_not_count_in_the_past_either(site):
    site.collector("other", "hall/#")
    lose(site)
    site.put()
    site.wait(5000)
    assert site.recorder.ignore("historian", True) == ""
    site.stop()
    site.restart()
    assert (site.report()["verdict"], open_gaps(site)) == ("complete", [])
    site.recorder.ignore("historian", False)
    assert site.report()["verdict"] == "incomplete"


@pytest.mark.parametrize(("busy", "verdict"), [(False, "complete"), (True, "unknown")])
def test_a_clean_start_of_an_idle_undeclared_session_is_no_gap(busy, verdict):
    site = ReportRig()
    device = site.collector("device")
    if busy:
        site.put()
        device.take_all()
    site.wait(1000)
    site.collector("device", clean=True)
    assert site.report()["verdict"] == verdict


def test_lesser_destinations_lose_detail_before_the_others():
    archive, records = Archive([], 1), Records()
    for minute in (0, 10):
        records.add((1, "line/t", "evicted", 0), minute * MINUTE, minute * MINUTE, 1)
    for number in range(2000):
        records.add((2, f"line{number}/t", "evicted", 0), number, number, 1)
    archive.fold(records, 0)
    archive.shrink(1000, lambda: [(frozenset([2]), 0)])
    [row] = archive.rows
    assert {key[:2]: [one[2] for one in found] for key, found in row.records().intervals.items()} == {
        (1, "line/t"): [1, 1],
        (2, "#"): [2000],
    }


def test_an_acknowledged_gap_stays_in_the_report_and_opens_again_when_it_grows(site):
    lose(site, 2)
    acknowledge(site, source="hall/#")
    assert len(open_gaps(site)) == 1
    for _ in range(2):
        acknowledge(site)
        site.restart()
        [gap] = site.report()["gaps"]
        assert (site.report()["verdict"], gap["acknowledged"]["by"], open_gaps(site)) == ("incomplete", "ann", [])
        lose(site)
        assert len(open_gaps(site)) == 1


@pytest.mark.parametrize("copies_are_lost", [False, True])
def test_a_gap_is_filled_once_the_copies_are_acknowledged(site, copies_are_lost):
    lose(site, 2)
    [(_, gap)] = summary.to_fill(live_rows(site.recorder), summary.Query(0))
    site.put(count=2)
    site.recorder.close_gaps([entry_of(gap, 2)], "ann", "", True)
    assert summary.to_fill(live_rows(site.recorder), summary.Query(0)) == []
    site.stamp()
    site.restart()
    assert len(open_gaps(site)) == 1
    if copies_are_lost:
        lose(site, 0)
    connect(site.b, "historian").take_all()
    site.wait(1000)
    assert [gap["messages"] for gap in site.report()["gaps"]] == [2] * copies_are_lost


def test_the_index_of_sources_agrees_with_their_comparison():
    levels = [("a", "+", "$s"), ("b", "+", "#", None), ("b", "#", None)]
    names = {"/".join(itertools.takewhile(bool, one)) for one in itertools.product(*levels)}
    filters = sorted(name for name in names | {"#"} if "#/" not in name)
    reach = Reach((source, 0, 1, source) for source in filters)
    for filter in filters:
        assert set(reach.concerning([([filter], 1, 2)])) == {one for one in filters if sources.concerns(one, filter)}
        assert not reach.concerns([filter], 2, 3)


def test_decoded_copies_are_marked_as_historical():
    value = {"name": "ä", "value": 1.5, "historical": False}
    marked = value | {"historical": True}
    for live, expected in ((value, marked), ({"metrics": [value]}, {"metrics": [marked]}), ([1], [1])):
        assert json.loads(as_historical(json.dumps(live).encode())) == expected


def test_a_collector_that_unsubscribes_from_a_declared_topic_has_a_gap_until_it_returns():
    site = ReportRig(collectors=["historian"], declared=[Collector("historian", "historian", ("line/#",))])
    collector = site.collector()
    collector.subscribe("extra/#", qos=1)
    collector.unsubscribe("extra/#")
    assert site.report()["verdict"] == "complete"
    collector.unsubscribe("line/#")
    site.wait(10 * MINUTE)
    at = site.put()
    site.restart()
    site.collector()
    site.wait(10 * MINUTE)
    assert causes(site.report(at, last=at)) == ["unsubscribed"]
    assert site.report(site.utc - MINUTE)["verdict"] == "complete"


def test_a_full_disk_does_not_delete_the_rows_that_a_postponed_row_replaces():
    site = ReportRig()
    site.collector().disconnect()
    lose(site, 3)
    site.stamp()
    lose(site, 2)
    site.b.hold()
    site.recorder.commit()
    site.b.pump()
    site.b.fail()
    site.b.pump()
    site.b.release()
    site.restart(1000)
    assert [(gap["destination"], gap["messages"]) for gap in site.report()["gaps"]] == [("historian", 5)]
