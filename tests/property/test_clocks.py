"""Plain devices and Sparkplug nodes with wrong clocks, on a real core. The model knows each reading's true time.

A plain device's first message cannot be told from a backlog, so the model judges its rows from the second on.
"""

import os
import random
from collections import Counter

import pytest

from tests.support.core.clock_plant import HOUR, SPELLINGS, ClockPlant, Node, PlainDevice

SEEDS = range(int(os.environ.get("CLOCK_SEEDS", "2")))
KINDS = ["node", *SPELLINGS]
READINGS = 1200
DAY = 24 * HOUR
ERRORS_MS = [9000, 45_000, 240_000, HOUR, 20 * HOUR, 40 * DAY, 700 * DAY]


class World:
    """One device that takes a reading at each pause, and sends it, or keeps it during an outage."""

    def __init__(self, seed, kind, is_right, stamps_period):
        self.chance = chance = random.Random(f"{seed} {kind}")
        self.plant = ClockPlant()
        self.kind = kind
        self.device = Node(self.plant) if kind == "node" else PlainDevice(self.plant, SPELLINGS[kind])
        self.pause = chance.choice([1000, 1000, 2000, 5000, 15_000, 30_000])
        self.error = 0.0 if is_right else float(self._wrong_error())
        self.drift = 0 if is_right else chance.choice([0, 1e-4, -1e-4, 5e-4, -5e-4])
        self.age = self.pause if stamps_period else 0  # of a reading's time, when it is taken
        self.true_times, self.sent = {}, []
        self.device.connect(self.clock())

    def _wrong_error(self):
        """A number that is over a day ahead is no date, and a time that is one pause behind is a period's."""
        error = self.chance.choice(ERRORS_MS) + self.chance.randrange(1000)
        may_be_ahead = error < DAY or self.kind not in ("ms", "seconds")
        is_like_period = error < self.pause * 1.1 + 6000
        return error if may_be_ahead and (is_like_period or self.chance.random() < 0.5) else -error

    def clock(self):
        return self.plant.now + round(self.error)

    def measure(self):
        self.plant.b.advance(self.pause + self.chance.randrange(-20, 20))
        self.error += self.drift * self.pause
        reading = len(self.true_times) + 1
        self.true_times[reading] = self.plant.now - self.age
        return reading, self.clock() - self.age

    def run(self, count):
        for _ in range(count):
            self.sent.append(message := self.measure())
            self.plant.b.advance(self.chance.choice([2, 5, 10, 30, 150]))
            self.device.send(*message)
            self.plant.rows()

    def outage(self):
        """Afterwards a plain device may repeat what it has last sent."""
        self.device.leave()
        repeats = self.sent[-self.chance.randrange(1, 9) :] if self.kind != "node" else []
        kept = [self.measure() for _ in range(self.chance.randrange(1, 80))]
        if self.chance.random() < 0.4:
            self.plant.restart()
        elif self.chance.random() < 0.5:
            kept = repeats + kept
        self.device.connect(self.clock())
        for message in kept:
            self.plant.b.advance(5)
            self.device.send(*message, is_buffered=True)
            self.plant.rows()

    def set_clock(self):
        """It is set right, or to summer time, or back from that, or loses its time."""
        errors = [0, self.error + HOUR, self.error - HOUR, self._wrong_error()]
        self.error = self.chance.choice(errors if abs(self.error) > 6000 else errors[:2])

    def judged(self):
        return [row for row in self.plant.rows() if row.reading > (self.kind != "node")]


def play(seed, kind, is_right=False, stamps_period=False):
    world = World(seed, kind, is_right, stamps_period)
    world.run(30)
    while len(world.true_times) < READINGS:
        if world.chance.random() < 0.2 and not is_right:
            world.set_clock()
        else:
            world.outage()
        world.run(world.chance.randrange(100, 400))
    return world


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seed", SEEDS)
def test_each_reading_has_one_row_at_its_true_time(seed, kind):
    world = play(seed, kind)
    rows = world.judged()
    errors = {row.reading: row.time - world.true_times[row.reading] for row in rows if row.quality == 192}
    assert {reading: error for reading, error in errors.items() if abs(error) > 5000} == {}
    counts = Counter(row.reading for row in rows)
    assert [reading for reading in world.true_times if reading > 1 and counts[reading] != 1] == []
    assert len(rows) - len(errors) < len(rows) / 100
    in_order = sorted(errors, key=lambda reading: (world.true_times[reading] + errors[reading], reading))
    assert in_order == sorted(errors)


@pytest.mark.parametrize("stamps_period", [False, True])
@pytest.mark.parametrize("kind", ["node", "ms", "ISO 8601"])
@pytest.mark.parametrize("seed", SEEDS[::2])
def test_right_clock_keeps_its_exact_times(seed, kind, stamps_period):
    world = play(seed, kind, is_right=True, stamps_period=stamps_period)
    exact = [(reading, time, 192) for reading, time in world.true_times.items() if reading > 1]
    assert sorted(row for row in world.judged() if row.reading > 1) == exact
