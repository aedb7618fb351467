"""A board without a clock: undated values wait for it, and those that went out too early are reported."""

import json
from unittest.mock import Mock

import pytest

from gateway.broker.core.model.unset_clock import WAIT_MS
from gateway.broker.features.arrival_port import ArrivalPort
from gateway.broker.report.closures import ClosedGap
from gateway.broker.report.misdated import record_deliveries
from gateway.broker.report.query import Query
from gateway.broker.report.state import ERRORS_MAX, ClockError, Destination, State
from gateway.broker.report.summary import to_acknowledge
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import JSON_VALUES, REQUEST, Stamp
from gateway.common.base.value_options import DEFAULTS
from gateway.common.system.clock import boottime_ms
from gateway.common.util.safe_csv import utc_text
from gateway.connectors.inputs.broker_link import BrokerLink
from gateway.connectors.inputs.model import Sample
from gateway.manage.doctor import gaps
from gateway.values.model import GOOD
from sparkplug.model import Payload
from sparkplug.payload import encode
from tests.support.core.report_rig import ReportRig, live_rows
from tests.support.sparkplug import spb_bytes
from tests.support.sparkplug.messages import T0, metric, ndeath
from tests.unit.gateway.connectors.inputs.running import row_of

WEEKEND = 60 * 3_600_000


@pytest.fixture
def site():
    stamp = Stamp(JSON_VALUES, values=DEFAULTS, sparkplug=True)
    return ReportRig(declared=[Collector("historian", "historian", (), stamp=stamp)])


def set_clock(site, step_ms=0, synchronised=True):
    site.b.utc_offset_ms += step_ms
    site.synchronised = synchronised
    site.wait(2000)


def boot(site):
    site.stop()
    site.b.era, site.synchronised = f"boot-{site.b.now} 1", False
    site.restart(1000)


def times(collector):
    return [metric["timestamp"] for got in collector.take_all() for metric in json.loads(got.payload)["metrics"]]


@pytest.mark.parametrize("synchronised", [False, True])
@pytest.mark.parametrize("restarts", [False, True])
def test_undated_values_wait_until_the_clock_is_set(site, synchronised, restarts):
    set_clock(site)
    boot(site)
    if restarts:
        site.restart(1000)
    collector, screen = site.collector(), site.collector("screen")
    member = site.collector("member", "$share/g/line/#", user_property=[REQUEST])
    own_time = site.utc + WEEKEND
    site.put(payload=b'{"t": 1, "timestamp": %d}' % own_time)
    at = site.put()
    site.wait(7 * 60_000)  # after a power failure of the plant, the time server boots too
    assert (times(collector), len(screen.take_all()), member.take_all()) == ([own_time], 2, [])
    set_clock(site, WEEKEND, synchronised)
    assert (times(collector), len(member.take_all())) == ([at + WEEKEND], 2)
    assert not [gap for gap in site.report()["gaps"] if gap["open"]]


def test_a_gateway_that_has_lost_its_time_source_waits_only_once(site):
    set_clock(site)
    boot(site)
    collector, at = site.collector(), site.put()
    site.wait(WAIT_MS - 2000)
    assert times(collector) == []
    site.wait(4000)
    assert times(collector) == [at]
    boot(site)
    collector, at = site.collector(), site.put()
    assert times(collector) == [at]


def test_a_store_from_another_machine_promises_no_time_source(site):
    set_clock(site)
    site.stop()
    site.b.era, site.synchronised = "boot-2 another-file", False
    site.restart()
    collector, at = site.collector(), site.put()
    assert times(collector) == [at]


@pytest.mark.parametrize("behind_ms", [0, WEEKEND])
def test_a_clock_that_was_never_synchronised_is_awaited_only_if_it_has_gone_back(site, behind_ms):
    site.stop()
    site.b.era = "boot-2 1"
    site.b.utc_offset_ms -= behind_ms
    site.restart()
    collector, at = site.collector(), site.put()
    assert times(collector) == ([] if behind_ms else [at])


@pytest.mark.parametrize("restarts", [False, True])
def test_misdated_values_are_a_problem_with_their_period_and_error(site, restarts):
    collector = site.collector()
    site.wait(10_000)
    first = site.put()
    site.wait(10_000)
    last = site.put()
    assert times(collector) == [first, last]
    if restarts:
        site.stop()
        site.restart()
        last = site.utc  # only the first is stored
    set_clock(site, WEEKEND)
    report = site.report()
    (gap,) = report["gaps"]
    assert (gap["from"] + 1000, gap["to"] - 1000) == (first + WEEKEND, last + WEEKEND)
    assert (report["verdict"], gap["cause"], gap["clock_error_ms"]) == ("unknown", "misdated", -WEEKEND)
    (problem,) = gaps.check([gap], [], True)
    assert "too early" in problem.text
    assert f"--correct-times --since {utc_text(first - 1000)} " in problem.step  # from where the rows lie


@pytest.mark.parametrize("is_dated", [False, True])
def test_sparkplug_is_misdated_only_without_a_time_of_its_own(site, is_dated):
    collector = site.collector(filter="spBv1.0/#")
    time = site.utc + WEEKEND if is_dated else 5000
    site.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(0, 0, time, spb_bytes.metric("t")))
    assert times(collector)
    set_clock(site, WEEKEND)
    assert len(site.report()["gaps"]) == (0 if is_dated else 1)


def test_a_small_step_is_no_problem(site):
    collector, at = site.collector(), site.put()
    assert times(collector) == [at]
    set_clock(site, 900)
    assert site.report()["verdict"] == "complete"


def test_polled_values_are_misdated_and_no_resend_is_advised(site):
    site.collector()
    site.recorder.polled_topics = ["line/plc"]
    set_clock(site, -WEEKEND)
    (problem,) = gaps.check(site.report()["gaps"], [], True)
    assert "too late" in problem.text and "resend" not in problem.step


@pytest.mark.parametrize(("payload_time", "metric_time"), [(None, None), (5000, None), (T0, 5000)])
@pytest.mark.parametrize("waits", [False, True])
def test_undated_sparkplug_gets_the_corrected_time_or_is_reported(site, payload_time, metric_time, waits):
    if waits:
        set_clock(site)
        boot(site)
    collector = site.collector(filter="spBv1.0/#")
    at = site.put("spBv1.0/g/NBIRTH/n", encode(Payload(payload_time, [metric("t", at=metric_time)], 0)))
    assert times(collector) == ([] if waits else [at])
    set_clock(site, WEEKEND)
    assert times(collector) == ([at + WEEKEND] if waits else [])
    assert [gap["cause"] for gap in site.report()["gaps"] if gap["open"]] == ([] if waits else ["misdated"])


def test_a_death_and_metrics_with_their_own_times_are_not_misdated(site):
    collector = site.collector("central", "spBv1.0/#", user_property=[REQUEST])
    site.put("spBv1.0/g/NBIRTH/e", encode(Payload(None, [metric("t")], 0)))
    site.put(*ndeath())
    assert len(collector.take_all()) == 2
    set_clock(site, WEEKEND)
    assert site.report()["gaps"] == []


@pytest.mark.parametrize(("raw_qos", "is_misdated"), [(None, False), (0, False), (1, True)])
async def test_polled_values_wait_for_the_clock(site, monkeypatch, raw_qos, is_misdated):
    async def send(_, payloads):
        arrivals.extend(site.put("line/plc", payload) for payload in payloads)

    monkeypatch.setattr(BrokerLink, "_send", send)
    set_clock(site)
    boot(site)
    collector, arrivals = site.collector(), []
    if raw_qos is not None:
        site.collector("raw", qos=raw_qos)
    site.recorder.polled_topics = site.recorder.undated_topics = ["line/plc"]
    until = boottime_ms() + site.b.router.port(ArrivalPort).clock_wait_ms(site.b.now)
    await BrokerLink(row_of("plc", "modbus://plc", ""), until).publish([Sample("t", 1, site.utc, GOOD, "")])
    site.wait(2000)
    assert times(collector) == []
    set_clock(site, WEEKEND)
    assert times(collector) == [arrivals[0] + WEEKEND]
    assert any(gap["cause"] == "misdated" for gap in site.report()["gaps"]) == is_misdated


def test_one_step_is_one_error_that_covers_all_its_destinations():
    ledger = Mock(state=State())
    ledger.destinations.by_sid = {7: Destination(1, "a", 0)}
    ledger.port.take_misdated.return_value = [
        (7, 10, 40, 5000),
        (7, 20, 30, 5000),
        (8, 0, 99, 5000),
        (7, 50, 60, -9000),
    ]
    record_deliveries(ledger)
    assert ledger.state.clock_errors == [ClockError(10, 40, -5000), ClockError(50, 60, 9000)]


def test_a_second_step_changes_the_error_of_the_rows_that_are_stored(site):
    collector, at = site.collector(), site.put()
    assert times(collector) == [at]
    set_clock(site, WEEKEND, synchronised=False)
    set_clock(site, WEEKEND)
    assert [gap["clock_error_ms"] for gap in site.report()["gaps"]] == [-2 * WEEKEND]


@pytest.mark.parametrize("backup", ["before the rows", "with the rows", "after their deletion"])
def test_a_restore_that_brings_misdated_rows_back_repeats_their_problem(site, backup):
    collector = site.collector()
    backups = {"before the rows": site.utc}
    site.wait(10_000)
    at = site.put() + WEEKEND
    assert times(collector)
    set_clock(site, WEEKEND)
    (original,) = gaps.check(site.report()["gaps"], [], True)
    backups["with the rows"] = site.utc
    site.recorder.close_gaps([ClosedGap(1, "line/#", "misdated", at, at, 0)], "owner", "deleted", False)
    site.wait(600_000)
    backups["after their deletion"] = site.utc
    site.recorder.lost_rows.restored("historian", backups[backup])
    site.stop()
    site.restart()
    recent = [gap for gap in site.report(site.utc - 60_000)["gaps"] if gap["open"]]
    expected = [(f"{original.text} in the restored database", original.step)] if backup == "with the rows" else []
    assert [(found.text, found.step) for found in gaps.check(recent, [], True)] == expected


@pytest.mark.parametrize("length_ms", [1000, 4 * WEEKEND])
def test_each_restore_tells_every_period_with_its_own_error(site, length_ms):
    def skip(ms):
        site.b.now += ms
        site.wait(1000)

    def acknowledge(since):
        found = [gap for gap in site.report(since)["gaps"] if gap["open"] and gap["cause"] == "misdated"]
        entries = to_acknowledge(live_rows(site.recorder), Query(since))
        site.recorder.close_gaps(entries, "owner", "deleted", False)
        return found

    collector = site.collector()
    for step_ms in (WEEKEND, 3_600_000):
        site.put()
        assert times(collector)
        skip(length_ms)
        site.put()
        assert times(collector)
        set_clock(site, step_ms)
        skip(4 * WEEKEND)
        boot(site)
        collector = site.collector()
        skip(WAIT_MS)
    backup_at = site.utc
    expected = [(gap["from"], gap["to"], gap["clock_error_ms"]) for gap in acknowledge(0)]
    assert len(expected) == 2

    for _ in range(2):
        skip(600_000)
        site.recorder.lost_rows.restored("historian", backup_at)
        backup_at = site.utc
        told = acknowledge(site.utc - 3_600_000)
        assert expected == [
            (gap["from"] - gap["restored_after_ms"], gap["to"] - gap["restored_after_ms"], gap["clock_error_ms"])
            for gap in told
        ]
    (found,) = gaps.check(told, [], True)
    assert all(f"from {utc_text(first)} to {utc_text(last)} (" in found.text for first, last, _ in expected)
    assert "delete" in found.step
    (oldest_from, oldest_to, _), _ = expected
    for kept_since in (None, (oldest_from + oldest_to) // 2, oldest_to):
        (beyond_history,) = gaps.check(told, [], True, kept_since=kept_since)
        assert "delete" not in beyond_history.step


def test_many_restores_of_one_backup_do_not_displace_its_clock_error(site):
    collector = site.collector()
    at = site.put() + WEEKEND
    assert times(collector)
    set_clock(site, WEEKEND)
    backup_at = site.utc
    site.recorder.close_gaps([ClosedGap(1, "line/#", "misdated", at, at, 0)], "owner", "deleted", False)
    for _ in range(ERRORS_MAX + 2):
        site.wait(300_000)
        site.recorder.lost_rows.restored("historian", backup_at)
    assert [gap["clock_error_ms"] for gap in site.report(site.utc - 10_000)["gaps"]] == [-WEEKEND]
    assert len(site.recorder._ledger.state.clock_errors) == 1 + ERRORS_MAX
