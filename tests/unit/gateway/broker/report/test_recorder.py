"""The report of a broker in memory, compared with what its clients have sent and received."""

import pytest

from gateway.broker.core.model.outcomes import SOURCES_MAX
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.engine_port import EnginePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.report.query import Declared, UnknownDestinationError
from gateway.broker.report.state import SAVE_MS
from gateway.broker.services.machine_watch.pauses import Pauses
from gateway.broker.services.nodes.bridge import Bridge
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.limits import ClientRule, Collector
from gateway.common.base.stamp import REQUEST
from gateway.common.base.uplink_config import OUT
from gateway.common.base.uplink_config import Rule as UplinkRule
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.machines import DeclaredMachines, Pause
from gateway.common.status.report import MISSED_POLLS
from tests.support.core.core_rig import connect, core_of
from tests.support.core.report_rig import ReportRig
from tests.support.sparkplug import spb_bytes
from tests.support.uplink import uplink_rig

MINUTE, HOUR = 60_000, 3_600_000


def gaps(report):
    return [(gap["destination"], gap["source"], gap["cause"], gap["messages"]) for gap in report["gaps"]]


def totals(report, name="historian"):
    [row] = [row for row in report["destinations"] if row["name"] == name]
    return {key: row[key] for key in ("acknowledged", "sent", "queued", "dead_lettered", "dropped") if row[key]}


def spans(gap, first, last):
    """Tell whether a gap includes a range, and is at most a minute wider at each end."""
    return first - MINUTE <= gap["from"] <= first and last <= gap["to"] <= last + MINUTE


def test_without_a_destination_nothing_is_known():
    site = ReportRig()
    site.put()
    assert site.report()["verdict"] == "unknown"
    with pytest.raises(UnknownDestinationError):
        site.report(destination="historian")


@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize("window_ms", [0, 20])
def test_acknowledged_messages_are_complete_and_counted_by_hour(qos, window_ms):
    site = ReportRig(commit_window_ms=window_ms)
    collector, plc = site.collector(qos=qos), connect(site.b, "plc", expiry=0)
    for count in (2, 3):
        for _ in range(count):
            plc.publish("line/t", b"1", qos)
            collector.take()
        site.wait(HOUR)
    report = site.report(hours=True)
    assert (report["verdict"], report["gaps"], totals(report)) == ("complete", [], {"acknowledged": 5})
    assert [hour["received"] for hour in report["destinations"][0]["hours"]] == [2, 3]


def test_a_backlog_is_pending_only_in_its_period_and_live_traffic_is_not():
    site = ReportRig()
    collector = site.collector()
    site.wait(10 * MINUTE)
    at = site.put(count=3)
    assert (site.report()["verdict"], totals(site.report())) == ("complete", {"queued": 3})
    site.wait(3000)
    assert site.report()["verdict"] == "pending"
    collector.drop()
    site.wait(10 * MINUTE)
    assert [site.report(**period)["verdict"] for period in ({"last": at - MINUTE}, {"first": at + MINUTE})] == [
        "complete"
    ] * 2
    site.stop()
    assert (site.report_from_disk()["verdict"], totals(site.report_from_disk())) == ("pending", {"queued": 3})
    site.restart()
    connect(site.b, "historian").take_all()
    assert (site.report()["verdict"], totals(site.report())) == ("complete", {"acknowledged": 3})


def test_qos_0_is_only_sent_and_a_gap_while_the_collector_is_offline():
    site = ReportRig()
    collector = site.collector()
    site.put(qos=0)
    assert (site.report()["verdict"], totals(site.report())) == ("sent", {"sent": 1})
    collector.drop()
    site.put(qos=0, count=2)
    assert gaps(site.report()) == [("historian", "line/t", "qos0_offline", 2)]


@pytest.mark.parametrize("crash", [False, True])
def test_evicted_messages_are_listed_by_source_with_their_arrival_times(crash):
    site = ReportRig(store_bytes_max=60_000, push_back_ms=0)
    site.collector(filter="#").disconnect()
    sent = {}
    for number in range(180):
        topic = ("line/a", "line/b", "spBv1.0/Plant/DDATA/n1/press")[number % 3]
        sent[number] = (topic, site.put(topic, b"%04d" % number + bytes(1000)))
        site.wait(1000)
    if crash:
        site.restart()
    got = {int(one.payload[:4]) for one in connect(site.b, "historian").take_all()}
    report = site.report()
    assert report["verdict"] == "incomplete" and len(report["gaps"]) == 3
    for gap, source in zip(report["gaps"], ("line/a", "line/b", "Plant/n1"), strict=True):
        lost = [
            at
            for number, (topic, at) in sent.items()
            if number not in got and (source in topic or ("n1" in topic and "n1" in source))
        ]
        assert (gap["source"], gap["cause"], gap["messages"]) == (source, "evicted", len(lost))
        assert spans(gap, min(lost), max(lost))
    assert totals(report) == {"acknowledged": len(got), "dropped": 180 - len(got)}
    assert [gap["source"] for gap in site.report(source="Plant/n1")["gaps"]] == ["Plant/n1"]
    assert [gap["source"] for gap in site.report(source="line")["gaps"]] == ["line/a", "line/b"]
    assert site.report(source="elsewhere")["verdict"] == "complete"


@pytest.mark.slow
@pytest.mark.parametrize("topic", ["line/a/part/{}", "line/{}/result", "spBv1.0/Plant/DDATA/n1/{}"])
def test_a_new_topic_for_each_lost_message_makes_a_bounded_number_of_gaps(topic):
    site, names = ReportRig(), [f"collector-{number}" for number in range(20)]
    collectors = [site.collector(name, "#") for name in names]
    for collector in collectors:
        collector.disconnect()
    plc, count = connect(site.b, "plc", clean=True, expiry=0), 3 * SOURCES_MAX // len(names)
    for number in range(count):
        plc.put(topic.format(number), bytes(100), 1)
    for name in names:
        connect(site.b, name, maximum_packet_size=100).ping()
    found = site.report()["gaps"]
    assert len(found) <= 2 * SOURCES_MAX + len(names) and sum(gap["messages"] for gap in found) == count * len(names)
    last = site.report(destination=names[-1], source="Plant/n1" if "spBv1.0" in topic else topic.format(count - 1))
    assert {gap["source"] for gap in last["gaps"]} <= {"line/a/#", "#", "Plant/n1"} and last["verdict"] == "incomplete"
    site.wait(MINUTE)
    site.put("line/later", bytes(100))
    assert "line/later" in {gap["source"] for gap in site.report()["gaps"]}


def test_a_message_that_is_acknowledged_after_its_eviction_is_no_gap():
    site = ReportRig(store_bytes_max=100_000, push_back_ms=0, max_inflight=1000)
    collector = site.collector()
    for _ in range(150):
        site.put(payload=bytes(1000))
        site.wait(1000)
    assert core_of(site.b).counters.drops(0)["evicted"] and site.report()["verdict"] == "incomplete"
    assert len(collector.take_all()) == 150
    assert (site.report()["verdict"], totals(site.report())) == ("complete", {"acknowledged": 150})


def expire(site):
    site.wait(10 * MINUTE)


def discard(site):
    site.b.router.discard("historian", site.b.now)


def remove(site):
    site.b.router.remove_session("historian", site.b.now)


def too_large(site):
    connect(site.b, "historian", maximum_packet_size=100).ping()


def refuse(site):
    collector = connect(site.b, "historian")
    for got in collector.recv_many("PUBLISH", 2):
        collector.ack("PUBACK", got.pid, 0x80)


def damage(site):
    site.b.store.segments = {id: (last, targets, b"") for id, (last, targets, _) in site.b.store.segments.items()}
    connect(site.b, "historian").ping()


@pytest.mark.parametrize(
    ("mishap", "source", "cause"),
    [
        (expire, "line/t", "expired"),
        (discard, "line/#", "discarded"),
        (remove, "line/#", "session_end"),
        (too_large, "line/t", "too_large"),
        (refuse, "line/t", "refused"),
        (damage, "line/#", "damaged"),
    ],
)
def test_each_drop_of_a_stored_message_is_committed_with_its_record(mishap, source, cause):
    site = ReportRig()
    site.collector().disconnect()
    site.wait(5 * MINUTE)
    at = site.put(payload=bytes(200), count=2, message_expiry_interval=400)
    site.wait(5 * MINUTE)
    mishap(site)
    site.b.advance(1100)
    site.restart()
    report = site.report()
    assert gaps(report) == [("historian", source, cause, 2)] and spans(report["gaps"][0], at, at)
    assert totals(report) == {"dropped": 2}


def test_a_drop_whose_record_could_not_be_written_is_found_by_its_counter():
    site = ReportRig()
    site.collector().disconnect()
    at = site.put(count=2)
    site.wait(5 * MINUTE)
    rows = dict(site.b.store.bridge)
    discard(site)
    site.b.pump()
    site.b.store.bridge = rows
    for _ in range(2):
        site.restart()
        [gap] = site.report(destination="historian")["gaps"]
        assert (gap["cause"], gap["messages"]) == ("discarded", 2) and gap["from"] <= at <= gap["to"]


def test_a_requeued_dead_letter_is_pending_and_then_closes_its_gap():
    site = ReportRig()
    uplink_rig.configure(site.b, uplink_rig.uplink(UplinkRule(OUT, "line/#")))
    at = site.put()
    remote = uplink_rig.dial(site.b)
    remote.accept()
    while "$dead/up" not in core_of(site.b).sessions:
        for refused in remote.publishes():
            remote.puback(refused.packet_id, 0x99)
        site.wait(1000)
    site.wait(2 * HOUR)
    report = site.report(destination="up")
    assert gaps(report) == [("$uplink/up", "line/t", "refused", 1)] and report["gaps"][0]["dead_lettered"]
    assert totals(report, "$uplink/up") == {"dead_lettered": 1}
    site.b.router.port(DeadLetterPort).requeue("$dead/up", None, site.b.now)
    site.wait(3000)
    site.restart()
    assert site.report(last=at + MINUTE)["verdict"] == "pending"
    uplink_rig.configure(site.b, uplink_rig.uplink(UplinkRule(OUT, "line/#")))
    remote = uplink_rig.dial(site.b)
    remote.accept()
    remote.take()
    assert (site.report()["verdict"], totals(site.report(), "$uplink/up")) == ("complete", {"acknowledged": 1})


@pytest.mark.parametrize("qos", [0, 1])
def test_a_crash_is_a_gap_for_a_mapping_that_takes_qos_0(qos):
    site = ReportRig()
    site.b.router.port(StreamPort).open("mapping", ["line/#"], 0, 0, site.b.now)
    site.wait(MINUTE)
    site.put(qos=qos)
    site.wait(2000)
    site.restart(MINUTE)
    assert gaps(site.report()) == [("$sparkplug/mapping", "#", "crash", None)] * (qos == 0)


@pytest.mark.parametrize(("qos", "verdict"), [(0, "unknown"), (1, "complete")])
def test_a_crash_is_a_gap_only_with_qos_0_and_always_an_interruption(qos, verdict):
    site = ReportRig()
    collector = site.collector()
    site.wait(10 * MINUTE + 5000)
    at = site.put(qos=qos)
    collector.take()
    site.wait(2000)
    assert site.report_from_disk()["verdict"] == "unknown"
    site.restart(10 * MINUTE)
    report = site.report()
    assert report["verdict"] == verdict and gaps(report) == [("historian", "#", "crash", None)] * (qos == 0)
    assert all(spans(gap, at, site.utc) for gap in report["gaps"])
    [down] = report["interruptions"]
    assert down["cause"] == "gateway_down" and spans(down, at + 2000, site.utc)
    assert site.report(strict=True)["verdict"] == "incomplete"


def test_the_time_between_a_backup_and_its_restore_is_unknown():
    site = ReportRig()
    site.collector().disconnect()
    site.wait(10 * MINUTE)
    backup, first = site.backup(), site.utc
    site.put()
    site.wait(HOUR)
    site.b.store = backup
    site.restart()
    last = site.utc
    site.wait(10 * MINUTE)
    site.restart()
    report = site.report(destination="historian")
    assert gaps(report) == [(None, "#", "restore", None)] and spans(report["gaps"][0], first, last)
    assert (report["verdict"], site.report(last + MINUTE)["verdict"]) == ("unknown", "complete")


@pytest.mark.parametrize("lost", ["report ", "report state", "report records", "rollback"])
def test_missing_records_are_unknown(lost):
    site = ReportRig()
    collector = site.collector()
    at = site.put()
    collector.take()
    site.stop()
    site.b.store.bridge = {key: data for key, data in site.b.store.bridge.items() if not key.startswith(lost)}
    site.b.store.meta["clock.wall_ms"] += lost == "rollback"
    assert site.report_from_disk()["verdict"] == "unknown"
    site.restart(1000)
    site.wait(2 * HOUR)
    assert gaps(site.report(at, last=at)) == [(None, "#", "no_records", None)]
    assert site.report(site.utc - MINUTE)["verdict"] == "complete"


def test_damage_at_start_up_covers_what_was_queued():
    site = ReportRig()
    site.collector().disconnect()
    at = site.put()
    site.wait(HOUR)
    site.b.store.segments, site.damage = {}, ["a page is lost"]
    site.restart()
    assert gaps(site.report(at, last=at)) == [(None, "#", "damaged", None)]


def test_the_period_is_clipped_to_the_lifetime_and_a_time_without_a_session_is_unknown():
    site = ReportRig()
    site.wait(HOUR)
    start = site.utc
    site.collector(expiry=60).disconnect()
    site.wait(HOUR)
    [row] = site.report()["destinations"]
    assert (row["from"], row["to"], row["ended"], row["verdict"]) == (start, start + MINUTE, True, "complete")
    assert site.report(start + 5 * MINUTE)["verdict"] == "unknown"
    site.collector()
    report = site.report()
    assert gaps(report) == [("historian", "line/#", "no_session", None)]
    assert spans(report["gaps"][0], start + MINUTE, site.utc)


def test_a_declared_collector_without_a_session_is_unknown_until_it_is_removed():
    site = ReportRig(collectors=["historian"], declared=[Collector("historian", "historian", ())])
    site.collector()
    connect(site.b, "historian", clean=True, expiry=0)
    site.wait(HOUR)
    assert site.report(site.utc - MINUTE)["verdict"] == "unknown" and gaps(site.report())[0][2] == "no_session"
    site.b.limits.collectors = []
    site.reload()
    site.wait(HOUR)
    assert site.report(site.utc - MINUTE)["gaps"] == []


@pytest.mark.parametrize("ends", ["at once", "later", "never"])
def test_the_time_in_which_a_collector_was_removed_is_unknown_but_no_open_gap(ends):
    site = ReportRig(collectors=["historian"], acl=acl())
    site.collector().disconnect()
    site.wait(HOUR)
    site.b.limits.collectors, site.b.limits.acl = [], acl("line/#")
    site.reload()
    for when in ("at once", "later"):
        if ends == when:
            remove(site)
        site.wait(HOUR)
    site.stop()
    site.restart()
    site.b.limits.collectors, site.b.limits.acl = ["historian"], acl()
    site.reload()
    added = site.utc
    site.collector().disconnect()
    report = site.report(last=added - MINUTE)
    assert report["verdict"] == "unknown"
    assert {(gap["cause"], gap["open"]) for gap in report["gaps"]} == {("removed", False)}
    remove(site)
    site.wait(HOUR)
    until_subscribed = ["acl"] * (ends == "never")
    assert [gap["cause"] for gap in site.report()["gaps"] if gap["open"]] == [*until_subscribed, "no_session"]


def test_a_collector_that_is_added_again_lacks_its_session_only_from_then_on():
    site = ReportRig(collectors=["historian"])
    site.collector().disconnect()
    site.b.limits.collectors = []
    site.reload()
    remove(site)
    site.wait(HOUR)
    site.b.limits.collectors = ["historian"]
    site.reload()
    added = site.utc
    site.wait(HOUR)
    for _ in ("before it connects", "afterwards"):
        [gap] = [gap for gap in site.report()["gaps"] if gap["open"]]
        assert gap["cause"] == "no_session" and spans(gap, added, site.utc)
        site.collector().disconnect()


def test_a_collector_that_is_added_again_is_a_new_destination_to_the_inputs():
    site = ReportRig(collectors=["historian"])
    site.collector().disconnect()
    site.b.limits.collectors = []
    site.reload()
    remove(site)
    site.wait(HOUR)
    filters = []
    site.recorder.on_subscribed = filters.append
    site.b.limits.collectors = ["historian"]
    site.reload()
    site.collector().disconnect()
    site.wait(MINUTE)
    assert filters == ["line/#"]


def acl(*denied):
    rules = [Rule(False, READ, topic) for topic in denied]
    return Acl([*rules, Rule(True, READ | WRITE, "#")], [], {})


@pytest.mark.parametrize("denied", ["line/#", "line/t"])
@pytest.mark.parametrize("stopped", [False, True])
def test_a_subscription_that_the_acl_ends_or_narrows_is_unknown_until_it_is_restored(denied, stopped):
    site = ReportRig(acl=acl("line/secret"))
    site.collector().disconnect()
    site.wait(HOUR)
    assert site.report()["verdict"] == "complete"
    first, site.b.limits.acl = site.utc, acl("line/secret", denied)
    site.restart() if stopped else site.reload()
    site.wait(HOUR)
    site.restart()
    assert gaps(site.report(site.utc - MINUTE)) == [("historian", "line/#", "acl", None)]
    site.b.limits.acl = acl("line/secret")
    site.reload()
    site.collector()
    last = site.utc
    site.wait(HOUR)
    [gap] = site.report()["gaps"]
    assert spans(gap, first, last) and site.report(last + MINUTE)["verdict"] == "complete"


@pytest.mark.parametrize("had_it", [True, False])
def test_a_refused_subscription_is_a_gap_if_an_earlier_session_had_it(had_it):
    site = ReportRig(acl=acl("other/#"))
    first = site.collector(expiry=60)
    if had_it:
        first.subscribe("cell/#", qos=1)
    first.disconnect()
    site.wait(HOUR)
    site.b.limits.acl = acl("cell/#")
    site.reload()
    site.collector().subscribe("cell/#", qos=1)
    site.wait(HOUR)
    assert gaps(site.report(site.utc - MINUTE)) == [("historian", "cell/#", "acl", None)] * had_it


def test_a_denied_publish_concerns_the_destinations_of_its_topic():
    site = ReportRig(acl=Acl([Rule(True, READ, "#")], [], {}))
    site.collector()
    site.collector("other", "hall/#")
    site.put()
    report = site.report()
    assert gaps(report) == [(None, "line/t", "acl", 1)]
    assert [row["verdict"] for row in report["destinations"]] == ["incomplete", "complete"]
    assert site.report(destination="other")["gaps"] == []


def test_a_publisher_that_is_cut_off_is_an_interruption():
    site = ReportRig()
    collector, plc = site.collector(), connect(site.b, "plc", expiry=0)
    for topic in ("line/1/a", "line/1/b"):
        plc.put(topic)
    collector.take_all()
    plc.drop()
    first = site.utc
    site.wait(HOUR)
    ongoing = [one["source"] for one in site.report()["interruptions"] if one["ongoing"]]
    assert ongoing == ["line/1/a", "line/1/b"]
    connect(site.b, "plc", expiry=0).put("line/1/a")
    assert site.report(source="line/1/c")["interruptions"] == []
    [found] = site.report(source="line/1/a")["interruptions"]
    assert spans(found, first, site.utc) and not found["ongoing"]
    assert (site.report()["verdict"], site.report(strict=True)["verdict"]) == ("complete", "incomplete")


@pytest.mark.parametrize("step_ms", [-5 * HOUR, 30_000, 500 * HOUR])
@pytest.mark.parametrize("stopped", [False, True])
def test_records_move_with_a_step_of_the_clock(step_ms, stopped):
    site = ReportRig()
    site.collector().disconnect()
    site.wait(10 * MINUTE)
    expired, queued = site.put(message_expiry_interval=1), site.wait(10 * MINUTE) or site.put()
    site.wait(10 * MINUTE)
    site.b.utc_offset_ms += step_ms
    site.restart() if stopped else site.tick()
    site.wait(10 * MINUTE)
    site.restart()
    [gap] = site.report()["gaps"]
    assert spans(gap, expired + step_ms, expired + step_ms)
    assert totals(site.report(expired + step_ms - HOUR)) == {"dropped": 1, "queued": 1}
    assert site.report(queued + step_ms, last=queued + step_ms)["verdict"] == "pending"


def test_a_shared_group_is_a_destination():
    site = ReportRig()
    member = site.collector(filter="$share/g/line/#")
    site.put(count=2)
    member.take_all()
    assert [(row["name"], row["kind"], row["acknowledged"]) for row in site.report()["destinations"]] == [
        ("$share/g/line/#", "group", 2)
    ]


def test_an_idle_gateway_writes_no_records():
    site = ReportRig()
    site.collector()
    site.wait(7 * MINUTE)
    commits = len(site.b.store.numbers)
    site.wait(HOUR)
    assert len(site.b.store.numbers) == commits


@pytest.mark.parametrize(("era", "verdict"), [("boot-1 1", "complete"), ("boot-2 1", "unknown")])
def test_a_power_cut_is_unknown_if_commits_are_not_synced(era, verdict):
    site = ReportRig()
    site.collector()
    site.unsynced, site.b.era = True, era
    site.restart(1000)
    assert site.report()["verdict"] == verdict


def test_a_clock_that_repeats_the_times_of_an_earlier_boot_does_not_move_their_gaps_away():
    site = ReportRig()
    site.collector().disconnect()
    site.wait(HOUR)
    at = site.put(qos=0)
    site.wait(HOUR)
    site.stop()
    site.b.era, site.b.utc_offset_ms = "boot-2 1", site.b.utc_offset_ms - HOUR - MINUTE
    site.restart()
    site.wait(5 * MINUTE)
    site.b.utc_offset_ms += 24 * HOUR
    site.tick()
    assert ("historian", "line/t", "qos0_offline", 1) in gaps(site.report(at, last=at))


def test_drops_of_messages_that_were_never_queued_add_nothing_to_other_commits():
    site = ReportRig()
    site.collector().disconnect()
    site.collector("viewer", qos=0).disconnect()
    site.put()
    rows = dict(site.b.store.bridge)
    site.put(count=20)
    assert site.b.store.bridge == rows and gaps(site.report()) == [("viewer", "line/#", "qos0_offline", 21)]


def test_removing_a_collector_leaves_no_gap():
    site = ReportRig(collectors=["historian"])
    site.collector(username="historian")
    site.wait(HOUR)
    site.b.limits.users.removed = {"historian"}
    site.reload()
    site.wait(1000)
    remove(site)
    site.wait(1000)
    site.b.limits.collectors = []
    site.reload()
    assert site.report()["verdict"] == "complete"


def test_a_stopped_gateway_with_many_queues_is_pending():
    site = ReportRig()
    for number in range(205):
        site.collector(f"device-{number}").disconnect()
    site.put()
    site.stop()
    assert {row["verdict"] for row in site.report_from_disk()["destinations"]} == {"pending"}


def test_a_defect_of_the_recorder_stops_no_commit_and_makes_the_time_unknown():
    site, defects = ReportRig(), []
    site.collector().disconnect()
    site.put()
    site.recorder.on_defect, archive, site.recorder._ledger.archive = (
        defects.append,
        site.recorder._ledger.archive,
        None,
    )
    discard(site)
    site.b.pump()
    site.recorder._ledger.archive = archive
    assert len(defects) == 1 and not site.b.store.segments
    assert (None, "#", "no_records", None) in gaps(site.report())


def test_commands_are_neither_gaps_nor_unconfirmed_data():
    site = ReportRig()
    collector = site.collector(filter="spBv1.0/#")
    site.put("spBv1.0/g/NCMD/n", qos=0)
    collector.drop()
    for qos in (0, 1):
        site.put("spBv1.0/g/NCMD/n", qos=qos)
    site.wait(MINUTE)
    assert core_of(site.b).counters.drops(0) == {"qos0_offline": 1, "expired": 1}
    assert site.report()["verdict"] == "complete"


def test_steps_back_and_forth_in_the_first_boot_widen_no_gap():
    site = ReportRig()
    site.collector().disconnect()
    site.b.utc_offset_ms -= 100 * HOUR
    site.tick()
    at = site.put(qos=0)
    site.wait(MINUTE)
    site.b.utc_offset_ms += 200 * HOUR
    site.tick()
    site.stop()
    site.restart()
    [gap] = site.report()["gaps"]
    assert spans(gap, at + 200 * HOUR, at + 200 * HOUR)


def test_a_denied_publish_is_acknowledged_only_once_a_crash_cannot_hide_it():
    site = ReportRig(acl=Acl([Rule(True, READ, "#")], [], {}))
    site.collector()
    plc = connect(site.b, "plc", 4, clean=True)
    site.b.hold()
    plc.publish("line/t", b"1", 1)
    plc.expect_nothing()
    site.b.release()
    plc.expect("PUBACK")
    site.b.hold()
    plc.put("line/other")
    site.restart()
    assert set(gaps(site.report(destination="historian"))) == {(None, "line/t", "acl", 1), (None, "#", "crash", None)}


@pytest.mark.parametrize("step_ms", [50 * HOUR, -50 * HOUR])
@pytest.mark.parametrize("when", ["before", "open", "stopped"])
def test_a_sequence_gap_has_the_times_of_the_corrected_clock(step_ms, when):
    def start():
        return Bridge(site.b.router.port(BridgePort), list(site.b.store.bridge.items()), site.recorder)

    def step():
        site.b.utc_offset_ms += step_ms
        site.restart() if when == "stopped" else site.tick()

    site = ReportRig()
    site.collector(filter="spBv1.0/#")
    bridge, node, first = start(), connect(site.b, "node", expiry=0), site.utc + step_ms
    node.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth())
    bridge.run(site.b.now)
    site.wait(5000)
    if when == "before":
        step()
    node.put("spBv1.0/g/NDATA/n", spb_bytes.data(4))
    bridge.run(site.b.now)
    site.wait(1500)
    if when != "before":
        step()
    bridge = start() if when == "stopped" else bridge
    site.wait(5000)
    bridge.tick(site.b.now)
    [gap] = site.report()["gaps"]
    assert (gap["source"], gap["cause"], gap["messages"]) == ("g/n", "seq_gap", 3) and spans(gap, first, first + 5000)


def test_messages_of_a_paused_publisher_are_pending_and_keep_their_time():
    site = ReportRig(store_bytes_max=50_000, when_full="block")
    site.collector().disconnect()
    viewer, plc = site.collector("viewer", "line/last", user_property=[REQUEST]), connect(site.b, "plc", expiry=0)
    for _ in range(10):
        plc.publish("line/t", bytes(9000), 1)
    site.wait(10 * MINUTE)
    plc.publish("line/last", b"1", 1)
    at = site.utc
    site.wait(10 * MINUTE)
    assert site.report(at, last=at, destination="viewer")["verdict"] == "pending"
    connect(site.b, "historian").take_all()
    site.wait(5000)
    assert dict(viewer.take().props["user_property"])["forebay-received"] == str(at)


@pytest.mark.parametrize("behind_ms", [0, 1000 * HOUR])
def test_gaps_cover_a_reboot_with_a_clock_that_is_behind(behind_ms):
    site = ReportRig(acl=acl())
    site.collector()
    site.collector("other", "hall/#").disconnect()
    site.b.limits.acl = acl("hall/#")
    site.reload()
    site.wait(HOUR)
    site.wait(30_000)
    sent = site.put(qos=0)
    site.b.era, site.b.utc_offset_ms = "boot-2 1", site.b.utc_offset_ms - 30_000 - behind_ms
    site.restart()
    site.wait(5 * MINUTE)
    assert ("historian", "#", "crash", None) in gaps(site.report(sent, last=sent))
    for at in (sent, site.utc - MINUTE):
        assert ("other", "hall/#", "acl", None) in gaps(site.report(at, last=at))


def test_a_queue_that_is_dropped_just_after_the_first_start_moves_with_the_clock():
    site = ReportRig()
    site.collector().disconnect()
    at = site.put() + 9000 * HOUR
    discard(site)
    site.b.utc_offset_ms += 9000 * HOUR
    site.tick()
    [gap] = site.report()["gaps"]
    assert spans(gap, at, at)


@pytest.mark.parametrize("filter", ["spBv1.0/#", "meter/#"])
@pytest.mark.parametrize(("how", "cause"), [("reload", "acl"), ("restart", "acl"), ("expiry", "no_session")])
def test_a_gap_includes_the_backlog_that_a_service_has_yet_to_publish_there(how, cause, filter):
    site = ReportRig(acl=acl())
    site.b.router.port(StreamPort).open("mapping", ["line/#"], 0, 0, site.b.now)
    site.collector(filter=filter, expiry=1800 if how == "expiry" else 10**8).disconnect()
    at = site.put()
    site.wait(HOUR)
    site.b.limits.acl = acl(filter)
    if how == "restart":
        site.stop()
        site.restart()
    else:
        site.reload()
    assert gaps(site.report(at, last=at)) == [("historian", filter, cause, None)] * (filter == "spBv1.0/#")


def test_an_open_gap_of_an_earlier_boot_covers_both_boots_when_the_clock_is_set_back():
    site = ReportRig(acl=acl())
    site.collector().disconnect()
    site.b.limits.acl = acl("line/#")
    site.reload()
    site.wait(HOUR)
    before = site.put()
    site.stop()
    site.b.era = "boot-2 1"
    site.restart(10 * MINUTE)
    after = site.put() - 50 * HOUR
    site.wait(HOUR)
    site.b.utc_offset_ms -= 50 * HOUR
    site.wait(1000)
    for at in (before, after):
        report = site.report(at, last=at)
        assert ("historian", "line/#", "acl", None) in gaps(report)
        assert [row["verdict"] for row in report["destinations"]] == ["unknown"]


def test_totals_of_the_hour_of_a_crash_are_marked_as_inexact():
    site = ReportRig()
    collector = site.collector()
    site.wait(2 * HOUR)
    at = site.put(count=3)
    collector.take_all()
    site.stop()
    site.restart()
    assert site.report()["totals_exact"]
    site.put(count=3)
    connect(site.b, "historian").take_all()
    site.restart()
    site.wait(2 * HOUR)
    report = site.report(at + 10 * MINUTE)
    assert (report["verdict"], report["totals_exact"]) == ("complete", False)
    assert [row["cause"] for row in report["interruptions"]] == ["offline"]
    assert site.report(at + 90 * MINUTE)["totals_exact"]
    assert site.report(last=at - 90 * MINUTE)["totals_exact"]


def test_nothing_is_known_of_the_future_or_of_a_source_without_a_destination():
    site = ReportRig()
    site.collector()
    site.put("press/1")
    assert [site.report(source=name)["verdict"] for name in ("line/1", "press/1")] == ["complete", "unknown"]
    assert [site.report(site.utc + ms)["verdict"] for ms in (0, MINUTE)] == ["complete", "unknown"]


def test_declared_collector_that_never_had_a_session_is_not_complete():
    site, declared = ReportRig(), (Declared("historian", "hist*", ["line/#"]),)
    site.collector("other")
    site.collector(clean=True, expiry=0)
    report = site.report(collectors=declared)
    assert (report["verdict"], gaps(report)) == ("unknown", [("hist*", "line/#", "no_session", None)])
    site.collector()
    assert site.report(collectors=declared)["verdict"] == "complete"


def test_collector_that_is_declared_again_is_not_complete_without_a_session():
    site, declared = ReportRig(), (Declared("historian", "hist*", ["line/#"]),)
    site.collector("other")
    site.collector()
    site.wait(HOUR)
    remove(site)
    site.wait(HOUR)
    site.put()
    site.wait(MINUTE)
    report = site.report(site.utc - 2 * MINUTE, collectors=declared)
    assert gaps(report) == [("historian", "line/#", "no_session", None)]
    assert site.report(last=site.utc - 90 * MINUTE, collectors=declared)["verdict"] == "complete"


def test_ended_session_does_not_hide_the_new_session_of_its_user():
    site = ReportRig()
    site.collector(username="historian")
    site.wait(HOUR)
    remove(site)
    site.collector("historian-2", qos=0, username="historian").disconnect()
    site.put()
    site.wait(MINUTE)
    assert site.report(destination="historian")["verdict"] == "incomplete"


@pytest.mark.parametrize("kind", ["report records ", "report destination "])
def test_a_row_that_cannot_be_decoded_is_deleted_and_makes_the_past_unknown(kind):
    site = ReportRig()
    collector = site.collector()
    at = site.put()
    collector.take_all()
    site.stop()
    [key] = [key for key in site.b.store.bridge if key.startswith(kind)]
    site.b.store.bridge[key] = site.b.store.bridge[key][:-3]
    site.restart(HOUR)
    assert key not in site.b.store.bridge
    assert site.report_from_disk(at, last=at)["gaps"][0]["cause"] == "no_records"
    site.wait(HOUR)
    assert site.report(site.utc - MINUTE)["verdict"] == "complete"


@pytest.mark.parametrize(("steps", "gap_ms"), [((-9600 * HOUR, 9600 * HOUR), 0), ((-HOUR, 3 * HOUR), 130 * MINUTE)])
def test_a_downtime_ends_where_the_last_step_of_the_clock_puts_the_start(steps, gap_ms):
    site = ReportRig()
    site.collector()
    site.wait(HOUR)
    site.stop()
    site.b.era = "boot-2 1"
    site.restart(10 * MINUTE)
    for step_ms in steps:
        site.wait(5 * MINUTE)
        site.b.utc_offset_ms += step_ms
        site.tick()
    for site.synchronised in (False, True):
        site.tick()
        site.stop()
        site.restart(1000)
        assert [gap["to"] - gap["from"] - 2000 for gap in site.report()["gaps"]] == [gap_ms] * bool(gap_ms)


def test_a_gap_of_the_engine_concerns_only_the_sessions_that_have_read_from_it():
    site = ReportRig(client_types=[ClientRule("app", "", True)])
    site.b.router.port(EnginePort).configure(True, ["#"], site.b.now)
    site.collector("app")
    site.collector("plain")
    site.wait(2000)
    site.recorder.may_have_missed("$engine", "", "engine", 0)
    rows = {row["name"]: row["verdict"] for row in site.report()["destinations"]}
    assert (rows["app"], rows["plain"]) == ("unknown", "complete")


@pytest.mark.parametrize(("announced", "verdict"), [([("uplink-origin", "g1")], "complete"), ([], "sent")])
def test_the_heartbeat_of_a_line_gateway_is_no_unconfirmed_delivery(announced, verdict):
    site = ReportRig()
    line = site.collector("line-4", "spBv1.0/STATE/#", user_property=announced)
    line.subscribe("beats/line-4", qos=0)
    line.publish("beats/line-4", b"1", 0)
    assert line.take().payload == b"1"
    assert site.report()["verdict"] == verdict


@pytest.fixture
def plant():
    """Two declared collectors of different topics, and an undeclared one."""
    site = ReportRig(collectors=["historian", "mes"])
    site.collector().disconnect()
    site.collector("mes", "hall/#").disconnect()
    site.collector("laptop").disconnect()
    site.wait(5000)
    return site


def periods(rows):
    return [(row["from"] + 1000, row["to"] - 1000) for row in rows]


@pytest.mark.parametrize(
    ("record", "gap"),
    [
        (
            lambda recorder, *times: recorder.source_uncollected("new", ["line/a"], *times, 3),
            ("historian", "new", "no_destination", 3),
        ),
        (lambda recorder, *times: recorder.source_moved("new", "mes", *times, 3), ("mes", "new", "no_destination", 3)),
        (lambda recorder, *times: recorder.sequence_gap("g/n", *times, 0), (None, "g/n", "seq_gap", None)),
        (
            lambda recorder, first, _: recorder.may_have_missed("mes", "g/n", "unrepeated", first),
            ("mes", "g/n", "unrepeated", None),
        ),
        (lambda recorder, *times: recorder.lost_rows.open("mes", *times), ("mes", "hall/#", "table_lost", None)),
        (lambda recorder, *times: recorder.lost_rows.close("mes", 0, [times]), ("mes", "hall/#", "table_lost", None)),
    ],
)
def test_a_gap_that_a_service_reports_outlasts_a_crash_two_seconds_later(plant, record, gap):
    period = (plant.utc - 3000, plant.utc)
    record(plant.recorder, *period)
    plant.b.advance(2000)
    plant.restart()
    assert (gaps(plant.report()), periods(plant.report()["gaps"])) == ([gap], [period])


def test_lost_rows_are_one_gap_of_their_output_until_its_own_repair_has_ended(plant):
    lost = plant.recorder.lost_rows
    for name in ("mes", "mes", "historian"):
        lost.open(name, plant.utc - 3000, plant.utc)
    plant.wait(1000)
    lost.close("mes", 7, [])
    report = plant.report()
    assert [gap["destination"] for gap in report["gaps"]] == ["historian"]
    assert [(row["destination"], row["messages"]) for row in report["filled"]] == [("mes", 7)]
    assert plant.report(plant.utc + 1)["filled"] == []


def test_a_filter_that_was_given_up_is_repaired_but_gets_no_new_gap(plant):
    connect(plant.b, "mes").unsubscribe("hall/#")
    plant.recorder.source_uncollected("hall/a", ["hall/a"], plant.utc, plant.utc, 3)
    assert gaps(plant.report()) == []
    assert plant.recorder.lost_rows.former_filters("mes", plant.utc - 1) == [("hall/#", plant.utc)]
    assert plant.recorder.lost_rows.former_filters("mes", plant.utc) == []


def test_a_lapse_keeps_its_start_and_is_ended_only_by_its_own_watch():
    recorder = ReportRig().recorder
    for since in (5, 9):
        recorder.set_lapses({("a", "silence"): since}, ["silence"])
    recorder.set_inputs({("b", "failing_tags"): 7}, [])
    recorder.set_inputs({}, [])
    assert recorder.lapses() == [("a", "silence", 5)]


def test_each_pause_ends_at_its_own_time(plant):
    def record(**ends):
        rules = [SourceRule(name=name, topic=name, paused_until=until) for name, until in ends.items()]
        pauses = Pauses(DeclaredMachines(rules, [], Pause(0, False)))
        pauses.learn({}, plant.utc)
        pauses.record(plant.recorder, plant.utc)

    since = plant.utc
    record(press=since + 2000, oven=since + HOUR)
    plant.wait(5000)
    record(press=since + 2000, oven=0)
    lengths = {row["source"]: row["to"] - since for row in plant.report()["interruptions"]}
    assert lengths == pytest.approx({"press": 2000, "oven": 5000}, abs=1000)  # the records have whole seconds


@pytest.mark.parametrize("clock_step", [0, HOUR, -HOUR])
def test_a_crash_costs_an_uncollected_source_its_last_minute_and_the_downtime(plant, clock_step):
    plant.stamp()
    plant.b.utc_offset_ms += clock_step
    plant.restart(MINUTE)
    plant.recorder.source_lost_in_crash("new")
    assert periods(plant.report()["gaps"]) == [(plant.utc - MINUTE - SAVE_MS, plant.utc)]


def test_a_restored_backup_is_no_crash_for_an_uncollected_source(plant):
    plant.stamp()
    plant.b.store = plant.backup()
    plant.restart(MINUTE)
    plant.recorder.source_lost_in_crash("new")
    assert [gap["cause"] for gap in plant.report()["gaps"]] == ["restore"]


def test_an_inputs_lost_values_are_a_gap_and_its_missed_polls_an_interruption():
    site = ReportRig()
    site.collector()
    site.wait(9000)
    for cause in ("input_gap", MISSED_POLLS):
        site.recorder.source_missed("line/plc", cause, site.utc - 5000, site.utc - 3000)
    report = site.report()
    for part, cause in (("gaps", "input_gap"), ("interruptions", MISSED_POLLS)):
        rows = [(row["cause"], row["from"], row["to"]) for row in report[part] if row["source"] == "line/plc"]
        assert rows == [(cause, site.utc - 6000, site.utc - 2000)]


def test_a_repair_learns_the_start_and_the_oldest_queued_message_of_its_own_output():
    site = ReportRig()
    site.collector("other", "hall/#").disconnect()
    site.put("hall/t")
    site.wait(600_000)
    began, lost_rows = site.utc, site.recorder.lost_rows
    site.collector("db").disconnect()
    site.tick()
    site.wait(600_000)
    assert (lost_rows.start_of("db"), lost_rows.waiting_since("db")) == (began, site.utc)
    arrived = site.put()
    site.wait(600_000)
    site.put()
    assert arrived - 60_000 <= lost_rows.waiting_since("db") <= arrived


def test_no_more_sessions_are_ignored_than_the_limit_until_one_counts_again(monkeypatch):
    monkeypatch.setattr("gateway.broker.report.recorder.IGNORED_MAX", 1)
    site = ReportRig()
    for name in "ab":
        site.collector(name)
    answers = [site.recorder.ignore(*asked) for asked in [("a", True), ("b", True), ("a", False), ("b", True)]]
    assert answers == ["", "1 sessions are ignored already", "", ""]
