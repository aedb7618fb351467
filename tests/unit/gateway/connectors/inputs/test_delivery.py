"""A lasting lack of good values is a shortfall with its cause; a passing or already reported one is not."""

import asyncio
import contextlib
import random

import pytest

from gateway.common.system import process_load
from gateway.connectors.inputs.causes import Cause
from gateway.connectors.inputs.delivery import DeliveryMeter, Traffic
from gateway.connectors.inputs.model import InputError, Sample, failed_sample, sample
from gateway.connectors.inputs.opcua.account import SubscriptionAccount
from gateway.connectors.inputs.opcua.items import Grant, Item
from gateway.connectors.inputs.poll_account import Poll, PollAccount
from gateway.connectors.inputs.polling import PolledDevice
from gateway.values.model import BAD, GOOD, UNCERTAIN
from tests.unit.gateway.connectors.inputs.running import Running, row_of
from tests.unit.gateway.connectors.inputs.virtual_time import delivery, in_virtual_time, shortfall_causes


class Plc:
    """A reader and its sink. Each habit is a function of the poll's number."""

    fault = None

    def __init__(self, **habits):
        self.traffic, self.habits = Traffic(), habits

    def habit(self, name):
        return self.habits[name](self.traffic.requests) if name in self.habits else 0

    def neighbours(self):
        raise AssertionError("all tags have one interval")

    async def read(self, names=None):
        self.traffic.requests += 1
        if self.habit("off_s"):
            raise InputError("lost")
        if self.habit("times_out"):
            self.traffic.timeouts += 1
            await asyncio.sleep(5)
        await asyncio.sleep(self.habit("read_s"))
        first = sample("a", self.habit("value"), 0, GOOD, "")
        return [failed_sample("a", "", "busy") if self.habit("is_bad") else first, sample("b", 1, 0, GOOD, "")]

    async def publish(self, samples):
        pass

    async def missed(self, cause, first, last):
        pass

    def device(self, interval="1s", **keys):
        row = row_of(
            "plc", "modbus://127.0.0.1", "name,address\na,40001\nb,40002", interval=interval, changes_only=True, **keys
        )
        return PolledDevice(row, self)

    def start(self, interval="1s", **keys):
        async def run():
            while True:
                with contextlib.suppress(InputError):
                    await device.run(self, lambda _: None)
                await asyncio.sleep(self.habit("off_s"))

        device = self.device(interval, **keys)
        self.task = asyncio.create_task(run())
        return device


LASTING = {
    "slow_polls": {"read_s": lambda poll: 1.3},
    "timeouts": {"times_out": lambda poll: poll % 20 == 0},
    "bad_values": {"is_bad": lambda poll: poll % 2 == 0},
    "reconnects": {"off_s": lambda poll: 3 * (poll % 5 == 0)},
}
HARMLESS = {
    "polls that just fit": {"read_s": lambda poll: 0.95},
    "rare timeouts": {"times_out": lambda poll: poll % 100 == 0},
    "a slow start": {"read_s": lambda poll: 40 * (poll == 1)},
    "one long stall": {"read_s": lambda poll: 200 * (poll == 30)},
    "a few slow polls": {"read_s": lambda poll: 3 * (30 < poll < 40)},
    "a few power cycles": {"off_s": lambda poll: 70 * (poll in (30, 60, 90, 120))},
    "rare timeouts and one outage": {
        "times_out": lambda poll: poll % 70 == 0,
        "off_s": lambda poll: 300 * (poll == 250),
    },
    "a device without a value": {"value": lambda poll: float("nan")},
}


@in_virtual_time
async def test_slow_polls_of_a_busy_process_blame_the_gateway(monkeypatch):
    monkeypatch.setattr(process_load, "is_saturated", lambda: True)
    assert await shortfall_causes(Plc(**LASTING["slow_polls"]).start(), 250) == {"slow_gateway"}
    assert not await shortfall_causes(Plc(read_s=lambda poll: 0.95).start(), 250)


@pytest.mark.parametrize("cause", LASTING)
@in_virtual_time
async def test_a_lasting_shortfall_names_its_cause_and_ends_after_it(cause):
    plc = Plc(**LASTING[cause])
    device = plc.start()
    assert not await shortfall_causes(device, 50)
    assert await shortfall_causes(device, 200) == {cause}
    plc.habits = {}
    await asyncio.sleep(150)
    assert not await shortfall_causes(device, 100)


@pytest.mark.parametrize("situation", HARMLESS)
@in_virtual_time
async def test_harmless_situations_are_no_shortfall(situation):
    device = Plc(**HARMLESS[situation]).start()
    assert not await shortfall_causes(device, 900)
    assert delivery(device)["is_judged"] and not device.failures


@in_virtual_time
async def test_the_figures_are_right_and_the_suggested_interval_works():
    device = Plc(read_s=lambda poll: 2.5).start()
    await asyncio.sleep(400)
    found = delivery(device)
    assert (found["interval_ms"], found["requests_per_poll"], found["shortfall"]["percent"]) == (2500, 1, 40)
    assert "interval to 3s" in found["shortfall"]["remedy"]
    assert not await shortfall_causes(Plc(read_s=lambda poll: 2.5).start("3s"), 300)


@in_virtual_time
async def test_a_tag_that_stays_bad_is_reported_only_as_failing():
    device = Plc(is_bad=lambda poll: poll > 3).start()
    await asyncio.sleep(4.5)
    assert not device.failures
    assert not await shortfall_causes(device, 200)
    assert device.failures == {"a": "busy"}


@pytest.mark.parametrize("interval_ms", [1000, 60_000])
def test_one_missed_poll_in_a_hundred_is_harmless(interval_ms):
    meter, chance = DeliveryMeter(Traffic()), random.Random(1)
    account = PollAccount(interval_ms, meter)
    for now in range(0, 3000 * interval_ms, interval_ms):
        reading = failed_sample("a", "", "busy") if chance.random() < 0.01 else sample("a", 1, 0, GOOD, "")
        account.add(Poll([reading], None, now, now, 0))
        assert not meter.status(now)["shortfall"] and not account.failures


async def test_a_plc_that_was_lost_before_the_start_turns_bad_once():
    sink = Running(Plc().device())
    for _ in range(2):
        await sink.device.mark_lost(sink)
        sink.device.repeat()
    assert [(one.name, one.quality) for one in sink.samples] == [("a", BAD), ("b", BAD)]


@pytest.mark.parametrize(
    ("sampling", "granted_ms", "quality", "expected"),
    [
        ("1s", 1000, GOOD, None),
        ("1s", 1000, BAD, None),
        ("0s", 4000, GOOD, None),
        ("1s", 4000, GOOD, ("slow_sampling", 25)),
        ("1s", 1000, UNCERTAIN, ("uncertain_values", 50)),
    ],
)
def test_a_subscription_is_judged_by_its_grant_and_its_qualities(sampling, granted_ms, quality, expected):
    row = row_of("plc", "opc.tcp://127.0.0.1", "name,address\na,i=1\nb,i=2", sampling=sampling)
    meter = DeliveryMeter(Traffic())
    account = SubscriptionAccount(row, meter)
    account.note_grants([Item(Grant(1, 1, 10, granted_ms), list(row.tags))])
    account.note_samples([Sample("a", 1, 0, quality, "")])
    for now in range(0, 100_000, 2000):
        account.add_round(now)
    found = meter.status(now)["shortfall"]
    assert (found and (found["cause"], found["percent"])) == expected


@pytest.mark.parametrize(("on_s", "off_s"), [(15, 70), (120, 50), (200, 600)])
@in_virtual_time
async def test_recurring_outages_are_one_shortfall_that_ends_after_them(on_s, off_s):
    plc = Plc(off_s=lambda poll: off_s * (poll % on_s == 0))
    device = plc.start()
    await asyncio.sleep(7 * (on_s + off_s))
    for _ in range((on_s + off_s) // 5):
        assert await shortfall_causes(device, 5) == {"reconnects"}
    assert delivery(device)["shortfall"]["percent"] == pytest.approx(100 * on_s / (on_s + off_s), abs=8)
    plc.habits = {}
    await asyncio.sleep(off_s + 2 * on_s + 130)
    assert not await shortfall_causes(device, 100)


@pytest.mark.parametrize(("off_s", "keys"), [(70, {"working_hours": "irregular"}), (1000, {})])
@in_virtual_time
async def test_a_machine_that_is_often_switched_off_has_no_shortfall(off_s, keys):
    device = Plc(off_s=lambda poll: off_s * (poll % 15 == 0)).start(**keys)
    assert not await shortfall_causes(device, 12 * off_s)


NOISE, BUSY = Cause("noise", "it is noisy", "shield it"), Cause("busy", "it is busy", "ask less")


def shortfall_after(*percents):
    """Each percentage is the share of good values in a period of ten seconds. The first begins at 0."""
    meter = DeliveryMeter(Traffic())
    meter.add_round(0, 0, {})
    for number, good in enumerate(percents, 1):
        meter.add_round(10_000 * number, good, {BUSY: (100 - good) / 4, NOISE: (100 - good) * 3 / 4})
    return meter.status(10_000 * len(percents))["shortfall"]


def test_a_shortfall_has_its_largest_cause_and_began_with_the_first_short_period():
    assert shortfall_after(100, 100, *[60] * 6) == {
        "percent": 70,
        "cause": "noise",
        "text": "it is noisy",
        "remedy": "shield it",
        "lasted_s": 60,
    }


RECURRING = ([100] * 6 + [0]) * 6
PERCENTS = {
    "five short periods": ([0] * 5, False),
    "just enough": ([90] * 9, False),
    "just too few": ([89] * 6, True),
    "a good average": ([100] * 6 + [85] * 6, False),
    "almost recovered": ([0] * 6 + [90] * 11, True),
    "recovered for good": ([0] * 6 + [90] * 13, False),
    "an average between the limits": ([88] * 6 + [100] * 8, True),
    "a recovered average": ([88] * 6 + [100] * 9, False),
    "a second shortfall": ([0] * 6 + [100] * 12 + [0] * 6, True),
    "five recurrences": (RECURRING[:-1], False),
    "six recurrences": (RECURRING + [100] * 11, True),
    "recurrences that are over": (RECURRING + [100] * 12, False),
}


@pytest.mark.parametrize("situation", PERCENTS)
def test_the_limits_at_which_a_shortfall_begins_and_ends(situation):
    percents, is_short = PERCENTS[situation]
    assert bool(shortfall_after(*percents)) == is_short


def test_an_outage_restarts_the_averages_and_a_fault_but_not_the_totals():
    meter = DeliveryMeter(Traffic(timeouts=3, damaged_frames=4, foreign_frames=5, pause_ms=6, connection_type="op"))
    meter.add_round(1000, 7, {NOISE: 1}, BUSY)
    meter.resume()
    for now in (60_000, 61_000, 63_000):
        meter.traffic.requests += 9
        meter.add_round(now, 0, {BUSY: 8}, BUSY)
    assert meter.status(69_999) == {
        "ordered": 32,
        "good": 7,
        "interval_ms": 1500,
        "requests_per_poll": 9,
        "requests": 27,
        "timeouts": 3,
        "damaged_frames": 4,
        "foreign_frames": 5,
        "stray_bytes": 0,
        "pause_ms": 6,
        "connection_type": "op",
        "is_judged": False,
        "shortfall": None,
    }
    later = meter.status(70_000)
    assert (later["is_judged"], later["shortfall"]["percent"], later["shortfall"]["lasted_s"]) == (True, 0, 10)
