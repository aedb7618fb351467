"""An OPC UA input dates each event once and rightly, whatever the clocks of its server and of relayed devices do."""

import random
from collections import defaultdict
from typing import NamedTuple

import pytest
from asyncua import ua

from gateway.common.settings.plc.tag_table import Tag
from gateway.connectors.inputs.opcua import clocks, dating
from gateway.connectors.inputs.opcua.nodes import datetime_of
from gateway.values.model import GOOD
from tests.unit.gateway.connectors.inputs.opcua.variants import variant_of
from tests.unit.gateway.connectors.inputs.running import row_of

SECOND, MINUTE, HOUR, YEAR = 1000, 60_000, 3_600_000, 365 * 86_400_000
START = 1_800_000_000_000
ERRORS = (0, 2500, -7000, 30_000, -4 * MINUTE, HOUR, -20 * HOUR, YEAR, -2 * YEAR)
JUMPS = (15_000, -40_000, 7 * MINUTE, HOUR, -HOUR, YEAR)
ROUNDS = 3000  # of two seconds
UNMEASURED = 2  # first values of a relayed clock that is behind, which look like old values of a right one
SEEDS = range(16)
ROW = row_of("plc", "opc.tcp://127.0.0.1", "name,address\nfast,i=1\nslow,i=2\nrelayed,i=3\nperiod,i=4", interval="1s")


class Clock:
    def __init__(self, ahead=0, drift=0.0):
        self.ahead, self.drift = ahead, drift

    def shows(self, now):
        return now + round(self.ahead + self.drift * (now - START))


class Event(NamedTuple):
    tag: Tag
    number: int
    true_time: int
    data: ua.DataValue


class Plant:
    """Calls the clocks and the dater as the input's device does."""

    def __init__(self, seed, path, monkeypatch, server, device):
        self.random, self.path, self.server, self.device = random.Random(seed), path, server, device
        self.now = self.read_to = START
        self.tags = {tag.name: tag for tag in ROW.tags}
        self.events, self.queue, self.unacknowledged, self.current = [], [], [], {}
        self.rows = defaultdict(dict)  # by event: the quality by the time
        for module in (clocks, dating):
            monkeypatch.setattr(module, "utc_ms", lambda: self.now)
        self.start()

    def start(self):
        self.clocks = clocks.Clocks(ROW)
        self.clocks.load(self.path, self.read_to)
        self.dater = dating.Dater("source", self.clocks, {})

    def restart(self):
        """The server sends its last notification again, and the input reads the values that it does not bring."""
        if self.clocks.has_news or self.random.random() < 0.5:  # otherwise it crashes
            self.clocks.save(self.path)
        self.start()
        self.queue = self.unacknowledged + self.queue
        self.deliver(rereads=True)

    def change(self, name, source_time, true_time):
        number, received = len(self.events), datetime_of(self.server.shows(self.now))
        data = ua.DataValue(variant_of(number), SourceTimestamp=datetime_of(source_time), ServerTimestamp=received)
        self.current[name] = event = Event(self.tags[name], number, true_time, data)
        self.events.append(event)
        self.queue.append(event)

    def produce(self):
        self.now += 2 * SECOND + self.random.randrange(-50, 50)
        sampled = self.now - self.random.randrange(200)
        self.change("fast", self.server.shows(sampled), sampled)
        if self.random.random() < 0.002 or "slow" not in self.current:
            self.change("slow", self.server.shows(sampled), sampled)
        if self.device is not None:
            self.change("relayed", self.device.shows(sampled), sampled)

    def deliver(self, rereads=False):
        stated = self.server.shows(self.now)
        self.now += (transit := self.random.randrange(5, 100))
        self.clocks.measure(self.now - stated - 2 * transit, self.now - stated, True)
        for event in self.queue:
            self.store(event, event.data, stated)
        for event in self.current.values() if rereads else ():
            if event.tag.name not in self.dater.last:
                times = {"SourceTimestamp": event.data.SourceTimestamp, "ServerTimestamp": datetime_of(stated)}
                self.store(event, ua.DataValue(event.data.Value, **times), stated)
        if self.clocks.server.is_unsaved:
            self.clocks.save(self.path)
        self.unacknowledged, self.queue, self.read_to = self.queue[-3:], [], self.now
        self.clocks.read_to = self.now

    def store(self, event, data, stated):
        sample = self.dater.take(event.tag, data, stated)
        self.rows[event.number][sample.time] = sample.quality

    def run(self, settable=()):
        """``settable`` are the clocks that are sometimes set, but never twice in one outage."""
        down_for, set_at = 0, START
        for _ in range(ROUNDS):
            self.produce()
            chance = self.random.random()
            if settable and chance < 0.002 and self.now > set_at + 10 * MINUTE:
                set_at = self.now
                clock = self.random.choice(settable)
                is_set_right = self.random.random() < 0.3
                clock.ahead += self.now - clock.shows(self.now) if is_set_right else self.random.choice(JUMPS)
            elif chance > 0.999 and not down_for:
                down_for = self.random.randrange(5, 200)
            down_for = max(down_for - 1, 0)
            if not down_for:
                self.restart() if self.random.random() < 0.003 else self.deliver()
        self.deliver()
        return self

    def of(self, name):
        """Return a tag's events, each with its one time and its quality."""
        events = [event for event in self.events if event.tag.name == name]
        assert [event for event in events if len(self.rows[event.number]) != 1] == [], "an event has one row"
        found = [(event, *next(iter(self.rows[event.number].items()))) for event in events]
        assert len({time for _, time, _ in found}) == len(found), "no row replaces another"
        assert max(time for _, time, _ in found) == found[-1][1] or found[-1][2] != GOOD, "the live value is the last"
        return found

    def count_uncertain(self):
        """Check the good rows on the way."""
        rows = self.of("fast") + self.of("slow") + (self.of("relayed")[UNMEASURED:] if self.device else [])
        errors = [(event.number, time - event.true_time) for event, time, quality in rows if quality == GOOD]
        assert [(number, error) for number, error in errors if abs(error) > 5 * SECOND] == []
        return len(rows) - len(errors)


@pytest.fixture
def plant_of(tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    return lambda seed, server, device=None: Plant(seed, tmp_path / f"{seed}.clocks", monkeypatch, server, device)


def wrong_clock(chance, drift=0.0003):
    return Clock(chance.choice(ERRORS), chance.choice((0, drift, -drift)))


def check_all(plants):
    uncertain = [(plant.count_uncertain(), len(plant.events)) for plant in plants]
    assert sum(count for count, _ in uncertain) < sum(events for _, events in uncertain) / 100


def test_server_that_is_off_and_drifts_and_jumps_gives_right_rows(plant_of):
    servers = {seed: wrong_clock(random.Random(seed), 0.002) for seed in SEEDS}
    check_all(plant_of(seed, server).run([server]) for seed, server in servers.items())


def test_wrong_device_behind_any_server_gives_right_rows(plant_of):
    pairs = {seed: (wrong_clock(chance := random.Random(seed)), wrong_clock(chance)) for seed in SEEDS}
    check_all(plant_of(seed, server, device).run([server]) for seed, (server, device) in pairs.items())


def test_device_that_jumps_behind_a_right_server_gives_right_rows(plant_of):
    devices = {seed: wrong_clock(random.Random(seed)) for seed in SEEDS}
    check_all(plant_of(seed, Clock(), device).run([device]) for seed, device in devices.items())


@pytest.mark.parametrize("ahead", ERRORS)
def test_right_clocks_keep_their_exact_times(plant_of, ahead):
    plant = plant_of(ahead, Clock(ahead), Clock()).run()
    for name in ["relayed"] if ahead else ["fast", "slow", "relayed"]:
        assert all((time, quality) == (event.true_time, GOOD) for event, time, quality in plant.of(name))


@pytest.mark.parametrize("period", [MINUTE, 15 * MINUTE])
def test_stamp_of_a_periods_beginning_is_no_clock_error(plant_of, period):
    plant = plant_of(0, Clock())
    for begun in range(START, START + 30 * period, period):
        plant.now = begun + period + 700
        plant.change("period", begun, begun)
        plant.deliver()
    assert all((time, quality) == (event.true_time, GOOD) for event, time, quality in plant.of("period"))


def test_steady_value_keeps_its_row_if_the_clock_is_set_back_after_a_crash(plant_of):
    plant = plant_of(0, Clock(HOUR))
    plant.deliver()
    plant.change("slow", plant.server.shows(plant.now), plant.now)
    plant.deliver()
    plant.now += 10 * MINUTE
    plant.server.ahead -= 5 * MINUTE
    plant.start()
    plant.deliver(rereads=True)
    assert [time - event.true_time for event, time, _ in plant.of("slow")] == [0]
