"""Seeded devices with awkward clocks and habits. Each returns what it has measured, and what it has sent when."""

from dataclasses import dataclass
from typing import NamedTuple

START = 1_798_000_000_000
COUNT = 300  # measurements
OUTAGE_MS = 4000


class Sent(NamedTuple):
    arrival: int  # ms after START
    document: object
    is_dup: bool = False


CRASH = None  # of the gateway, among the sent messages


@dataclass(frozen=True)
class Clock:
    tick_ms: int  # its resolution
    period_ms: int  # between measurements
    step_ms: int = 0  # by which it is set back
    step_every: int = COUNT  # measurements

    def time_of(self, number):
        now = START + 7 + number * self.period_ms - self.step_ms * (number // self.step_every)
        return now - now % self.tick_ms


FINE = Clock(tick_ms=1, period_ms=100)
SLOW = Clock(tick_ms=1000, period_ms=1000)
COARSE = Clock(tick_ms=1000, period_ms=100)
STOPPED = Clock(tick_ms=1000, period_ms=100, step_ms=100, step_every=1)


def measure(rng, clock, is_switch):
    """A press counts its parts. A lone switch has nothing that tells one of its messages from another."""
    measurements, state = [], 0
    for number in range(COUNT):
        state ^= rng.random() < (0.5 if is_switch else 0.15)
        values = {"state": state} if is_switch else {"part": number, "force": rng.randrange(4), "state": state}
        measurements.append((clock.time_of(number), values))
    return measurements


def document_of(measurement):
    time, values = measurement
    return values | {"timestamp": time}


def steady(rng, clock, is_switch=False):
    measurements = measure(rng, clock, is_switch)
    return measurements, [Sent(at * clock.period_ms, document_of(one)) for at, one in enumerate(measurements)]


def repeating(rng, clock, back, is_dup=False, crashes=False, every=97, is_switch=False):
    """Now and then it sends its last messages again, as many as ``back`` allows, and then a new one."""
    measurements, sent, delay = measure(rng, clock, is_switch), [], 0
    for number in range(COUNT):
        delay = max(0, delay - clock.period_ms + 1)  # it catches up after an outage
        if number % every != every - 1:
            sent.append(Sent(number * clock.period_ms + delay, document_of(measurements[number])))
            continue
        if crashes:
            delay += OUTAGE_MS
            sent.append(CRASH)
        again = measurements[max(0, number - rng.randint(*back)) : number + 1]
        sent += [Sent(number * clock.period_ms + delay, document_of(one), is_dup) for one in again]
    return measurements, sent


def late(rng, clock, is_switch=False):
    """After an outage, it sends its backlog between its live messages."""
    measurements = measure(rng, clock, is_switch)
    order = [*range(100), *[number for backlog in range(100, 200) for number in (backlog + 100, backlog)]]
    return measurements, [Sent(100 * at, document_of(measurements[number])) for at, number in enumerate(order)]


def replaying_after_crash(rng, clock):
    """It first sends live values, and then its whole buffer, which begins before the gateway's crash."""
    measurements = measure(rng, clock, is_switch=False)

    def live(first, end):
        return [Sent(number * clock.period_ms, document_of(measurements[number])) for number in range(first, end)]

    buffer = [Sent(210 * clock.period_ms, document_of(one)) for one in measurements[100:200]]
    return measurements, [*live(0, 150), CRASH, *live(200, 210), *buffer, *live(210, COUNT)]


def batching(rng, clock, size, step, is_switch=False):
    """After every ``step`` samples, it sends the last ``size``."""
    measurements = measure(rng, clock, is_switch)
    samples = [document_of(one) for one in measurements]
    ends = range(step, COUNT + 1, step)
    return measurements, [Sent(end * clock.period_ms, samples[max(0, end - size) : end]) for end in ends]


def listing_all_tags(rng):
    """Each message has every tag, with the time of its last change."""
    measurements, sent, tags = [], [], {}
    for number in range(COUNT):
        time = FINE.time_of(number)
        changed = {tag: number for tag in "abc" if number == 0 or rng.random() < 0.3}
        if changed:
            measurements.append((time, changed))
        tags |= {tag: {"id": tag, "v": number, "q": True, "t": time} for tag in changed}
        sent.append(Sent(number * FINE.period_ms + 9, {"values": list(tags.values())}))
    return measurements, sent


def unlucky(rng, steps, crashes):
    """It has a random clock and random tags beside a counter, and repeats messages with and without DUP."""
    tick_ms, period_ms = rng.choice((1, 100, 1000, 1000)), rng.choice((50, 300, 1000))
    measurements, sent, error_ms = [], [], rng.choice((0, -90_000, 90_000))
    for number in range(COUNT):
        if steps and rng.random() < 0.01:
            error_ms -= rng.choice((1000, 7000))
        now = START + 7 + number * period_ms + error_ms
        values = {"part": number} | {tag: rng.randrange(2) for tag in "ab" if rng.random() < 0.5}
        measurements.append((now - now % tick_ms, values))
        luck = rng.random()
        if crashes and luck < 0.005:
            sent.append(CRASH)
        is_dup = luck < 0.015
        back = rng.randint(0, 5) if is_dup else rng.randint(5, 60) if luck < 0.025 else 0
        sent += [Sent(number * period_ms, document_of(one), is_dup) for one in measurements[-back - 1 :]]
    return measurements, sent
