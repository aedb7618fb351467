"""A declared source that is silent or uncollected raises an alarm, and is an interruption in the report."""

from unittest import mock

import pytest

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.alarms.roster import Roster
from gateway.broker.services.machine_watch.sources import DOWNTIME_SHOWN_MS, SourceWatch, without_inputs_off
from gateway.common.base.node_filters import node_filters
from gateway.common.problems import catalogue
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.groups.input import Inputs
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.table import Settings
from gateway.common.util.working_hours import WorkingHours, working_hours
from tests.support.core.report_rig import YEAR_2026_MS, ReportRig
from tests.support.sparkplug import spb_bytes

PRESS = {"name": "press", "topic": "line/press/#", "silence": "10s"}


class Watched(ReportRig):
    def __init__(self, *rows):
        self.settings = Settings(source=list(SourceRules().parse(list(rows))))
        super().__init__()

    def _started(self, snapshot):
        super()._started(snapshot)
        self.roster = Roster()
        self.watch = SourceWatch(self.recorder, self.settings, self.b.now)
        self.watch.configure(self.settings, self.b.now)

    def alarms(self, after_ms=0):
        self.wait(after_ms)
        self.roster.update(self.b.router.all_sessions(), True)
        self.watch.takers.update(self.settings, self.roster.watched, self.roster.ended)
        problems = self.watch.check(self.b.now)
        return {tuple(found.key) for found in problems}

    def lapses(self):
        return [one for one in self.report()["interruptions"] if one["cause"] in ("silence", "no_destination")]


def test_silence_lasts_from_its_expiry_to_the_next_message_also_across_a_restart():
    site = Watched(PRESS)
    site.collector()
    last = site.put("line/press/count", qos=0)
    assert site.alarms(9000) == set()
    site.put("line/oven/count")
    assert site.alarms(2000) == {("source_silent", "press")}
    site.stop()
    site.restart(1000)
    assert site.alarms() == {("source_silent", "press")}
    assert [one["ongoing"] for one in site.lapses()] == [True]
    back = site.put("line/press/count")
    assert site.watch.has_news(site.b.now)
    assert site.alarms() == set()
    (lapse,) = site.lapses()
    assert (lapse["from"], lapse["to"], lapse["ongoing"]) == (last + 10_000 - 1000, back + 1000, False)
    assert site.report(back - 5000, last=back - 4000, strict=True)["verdict"] == "incomplete"


def test_a_source_has_time_to_return_after_a_long_stop():
    site = Watched(PRESS)
    site.collector()
    site.put("line/press/count")
    site.stop()
    site.restart(60_000)
    assert site.alarms(9000) == set()
    assert site.alarms(2000) == {("source_silent", "press")}


@pytest.mark.parametrize(("topic", "alarms"), [("spBv1.0/#", set()), ("spBv1.0/h/#", {("source_uncollected", "oven")})])
def test_a_direct_host_collects_only_its_declared_nodes(topic, alarms):
    site = Watched({"name": "oven", "node": "g/n"})
    host = CollectorRule("scada", "*", "ignition", (topic,))
    site.settings = Settings(source=site.settings.source, collector=[host], primary_host_id="scada")
    site.b.router.port(StreamPort).open("host", node_filters(()), 0, 0, site.b.now)
    assert site.alarms() == alarms


def test_commands_to_a_node_do_not_end_its_silence():
    site = Watched({"name": "oven", "node": "g/n", "silence": "10s"})
    site.collector(filter="spBv1.0/#")
    assert site.alarms(11_000) == {("source_silent", "oven")}
    site.put("spBv1.0/g/NCMD/n", qos=0)
    assert site.alarms() == {("source_silent", "oven")}
    site.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(), qos=0)
    assert site.alarms() == set()


@pytest.mark.parametrize(
    "bystander",
    [{"filter": "#", "qos": 0}, {"filter": "#", "expiry": 0}, {"filter": "line/press/command"}, {"filter": "lines/#"}],
)
def test_only_a_destination_that_takes_its_messages_collects_a_source(bystander):
    site = Watched(PRESS)
    site.collector("bystander", **bystander)
    site.put("line/press/count")
    both = {("source_uncollected", "press"), ("nothing_collected", "")}
    assert site.alarms() == both
    site.stop()
    site.restart(1000)
    assert site.alarms() == both
    site.collector(filter="$share/group/line/+/count")
    assert site.alarms() == set()
    assert [(one["cause"], one["ongoing"]) for one in site.lapses()] == [("no_destination", False)]


def test_a_stray_topic_beside_collected_ones_raises_nothing():
    site = Watched()
    site.collector()
    site.put("line/a")
    site.put("stray")
    assert site.alarms(600_000) == set()
    site.put("stray")
    assert site.alarms(600_000) == set()
    site.wait(2 * 86_400_000)  # the machines are off
    site.put("stray")
    site.stop()
    site.restart(1000)
    assert site.alarms() == set()


def test_messages_that_nothing_has_ever_collected_are_a_problem_while_they_arrive():
    site = Watched()
    site.collector()
    site.put("stray")
    assert site.alarms(600_000) == {("nothing_collected", "")}
    assert site.alarms(600_000) == set()


def test_removing_a_source_ends_its_interruption():
    site = Watched(PRESS)
    site.collector()
    assert site.alarms(11_000)
    site.settings.source = []
    site.watch.configure(site.settings, site.b.now)
    assert site.alarms() == set()
    assert [one["ongoing"] for one in site.lapses()] == [False]


def test_a_restart_does_not_restart_a_long_silence():
    site = Watched(PRESS | {"silence": "6h"})
    site.collector()
    site.put("line/press/count")
    for _ in range(5):
        site.wait(3_600_000)
        site.put("line/oven/count")
    site.stop()
    site.restart(1000)
    assert site.alarms(1_800_000) == set()
    assert site.alarms(1_860_000) == {("source_silent", "press")}


def test_the_downtime_of_a_resuming_input_is_unknown_until_it_is_back_or_removed():
    site = ReportRig()
    site.collector()
    wait_until_thursday(site)
    site.recorder.set_inputs({}, ["line/plc"])
    site.stop()
    stopped = site.utc
    site.restart(60_000)
    found = site.report()
    assert found["verdict"] == "unknown"
    assert [(gap["cause"], gap["from"], gap["open"]) for gap in found["gaps"]] == [
        ("input_offline", stopped - 1000, False)
    ]
    SourceWatch(site.recorder, Settings(), site.b.now).configure(Settings(), site.b.now)
    assert site.report()["verdict"] == "complete"


def wait_until_thursday(site):
    site.b.now += -site.utc % (7 * 86_400_000)  # 1970 began on one
    site.wait(1000)


def test_only_a_silence_within_working_hours_counts():
    site = Watched(PRESS | {"silence": "10m", "working_hours": "thu 02:00-03:00 UTC"})
    site.collector()
    wait_until_thursday(site)
    site.put("line/press/count")
    assert site.alarms(125 * 60_000) == set()
    assert site.alarms(10 * 60_000) == {("source_silent", "press")}
    assert site.alarms(60 * 60_000) == set()
    assert site.report()["verdict"] != "unknown"


def test_a_silence_that_is_longer_than_a_shift_adds_up_over_shifts():
    site = Watched(PRESS | {"silence": "90m", "working_hours": "thu 01:00-02:00, thu 04:00-05:00 UTC"})
    site.collector()
    wait_until_thursday(site)
    site.put("line/press/count")
    assert site.alarms() == set()
    assert site.alarms(265 * 60_000) == set()
    assert site.alarms(10 * 60_000) == {("source_silent", "press")}
    assert site.alarms(30 * 60_000) == set()


def test_sources_with_the_same_hours_share_the_calendar_work():
    hours = {"silence": "10m", "working_hours": "thu 02:00-03:00 UTC"}
    site = Watched(*({"name": f"m{number}", "topic": f"line/{number}", **hours} for number in range(20)))
    wait_until_thursday(site)
    site.wait(3_600_000)
    with mock.patch.object(WorkingHours, "within", autospec=True, side_effect=WorkingHours.within) as within:
        assert not site.watch.has_news(site.b.now)
    assert within.call_count == 1


def test_a_silence_adds_up_over_shifts_also_if_the_gateway_is_off_between_them():
    site = Watched(PRESS | {"silence": "150m", "working_hours": "mon-sun 00:00-01:00 UTC"})
    site.collector()
    wait_until_thursday(site)
    site.put("line/press/count")
    alarms = []
    for _ in range(4):
        alarms.append(site.alarms(50 * 60_000))
        site.put("line/oven/count")
        site.stop()
        site.restart(86_400_000 - 50 * 60_000)
    silent = ("source_silent", "press")
    assert [silent in found for found in alarms] == [False, False, True, True]


@pytest.mark.parametrize(
    ("hours", "down_s"),
    [("always", [9000]), ("irregular", []), ("thu 00:00-03:00 UTC", [3600]), ("fri 0:00-3:00 UTC", [])],
)
def test_an_input_is_offline_only_within_its_working_hours(hours, down_s):
    settings = with_oven(hours)
    status = {"inputs": [{"name": "oven", "state": "disconnected", "down_s": 9000}]}
    rows = without_inputs_off(status, settings.machines, lambda: YEAR_2026_MS + 3_600_000)["inputs"]
    assert [row["down_s"] for row in rows] == down_s


@pytest.mark.parametrize(("hours", "verdict"), [("irregular", "complete"), ("thu 00:00-01:00 UTC", "unknown")])
def test_an_input_that_may_be_off_leaves_the_report_complete(hours, verdict):
    site = ReportRig()
    site.collector()
    wait_until_thursday(site)
    site.recorder.set_inputs({("line/oven", "input_offline"): site.utc}, [])
    site.wait(600_000)
    assert site.report(working_hours=(("line/oven", working_hours(hours)),))["verdict"] == verdict


def test_without_declared_sources_one_collected_topic_settles_the_check():
    site = Watched()
    site.collector()
    topics = [f"line/press/{number}" for number in range(50)]
    for topic in topics:
        site.put(topic)
    assert site.alarms() == set()
    for _ in range(3):
        list(site.watch.prepare(site.b.now))
        assert site.alarms() == set()
    assert site.watch.takers.unanswered(topics) == topics[1:]


def test_each_interruption_without_a_destination_has_its_own_start_and_end():
    site = Watched({"name": "press", "topic": "line/press/#"})
    periods = []
    for _ in range(2):
        site.wait(3_600_000)
        site.b.router.remove_session("historian", site.b.now)
        began = site.put("line/press/count")
        site.alarms()
        site.alarms(5000)
        site.collector()
        assert site.alarms() == set()
        periods.append((began - 1000, site.utc + 1000))
    assert sorted((one["from"], one["to"]) for one in site.lapses()) == periods


@pytest.mark.parametrize(
    ("change", "has_sent", "minutes", "is_told"),
    [
        ({}, True, 16, True),
        ({}, True, 15, False),
        ({}, False, 16, False),
        ({"silence": "1h"}, True, 16, False),
        ({"working_hours": "fri 01:00-02:00 UTC"}, True, 16, False),
    ],
)
def test_a_downtime_is_announced_for_a_while_if_a_machine_was_due(change, has_sent, minutes, is_told):
    site = Watched(PRESS | change)
    wait_until_thursday(site)
    site.put("line/press/count", count=int(has_sent))
    site.stop()
    site.restart(minutes * 60_000)
    key = (catalogue.GATEWAY_WAS_DOWN.alarm, "")
    assert [key in site.alarms(ms) for ms in (0, DOWNTIME_SHOWN_MS)] == [is_told, False]


def test_adding_a_source_does_not_restart_the_silence_of_another():
    site = Watched(PRESS)
    site.collector()
    site.wait(3000)
    site.put("line/press/count")
    site.wait(8000)
    site.settings.source += SourceRules().parse([PRESS | {"name": "oven", "topic": "line/oven"}])
    site.watch.configure(site.settings, site.b.now)
    assert [site.alarms(ms) for ms in (2000, 1000)] == [set(), {("source_silent", "press")}]
    assert not site.watch.has_news(site.b.now)


def test_working_hours_hide_neither_a_connected_input_nor_another_one():
    settings = with_oven("irregular")
    rows = [{"name": "oven", "state": "connected", "down_s": 0}, {"name": "saw", "state": "disconnected", "down_s": 9}]
    assert without_inputs_off({"inputs": rows}, settings.machines, lambda: YEAR_2026_MS) == {"inputs": rows}


def with_oven(hours, **more):
    return Settings(input=Inputs().parse([{"name": "oven", "address": "modbus://plc", "working_hours": hours}]), **more)


def test_outage_of_an_input_counts_from_the_end_of_a_pause():
    settings = with_oven("always", pause_until=YEAR_2026_MS)
    status = {"inputs": [{"name": "oven", "state": "disconnected", "down_s": 9000}]}
    assert without_inputs_off(status, settings.machines, lambda: YEAR_2026_MS + 20_000)["inputs"][0]["down_s"] == 20
