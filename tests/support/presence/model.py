"""A seeded plant that knows when each machine was on, and what it measured. It judges what a gateway calls complete.

Each measurement of a machine is a new number, its ``level``. A gateway has ``now`` in UTC ms, ``wait``, ``open``,
``stop``, ``start`` and ``figures``. A figure is the levels of a period with their ms, or None if it is incomplete.
"""

import bisect
import itertools
import json
import random

from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug import spb_bytes as spb

STEP_MS = 250
PERIOD_MS = 10_000
KEEP_ALIVE_S = 10
CRASH_MS = 80_000  # before a kill: the time since the last save, and a keep alive
NEW_TOPIC = "plant/successor"  # whose values the gateway stores under plant/replaced
ENDS = ("orderly", "cut", "frozen")  # of a connection


class Client:
    """A connection that pings, and comes back by itself. While it is frozen, the gateway gets nothing."""

    def __init__(self, plant, name, keep_alive=KEEP_ALIVE_S):
        self.plant, self.name, self.keep_alive = plant, name, keep_alive
        self.link, self.sent_at, self.connected_at, self.away_until = None, 0, 0, 0
        self._has_random_id, self._frozen = plant.random.random() < 0.5, []

    def connect(self, will=None):
        """Tell whether it has just connected."""
        if self.link or self.plant.now < self.away_until or not self.plant.is_up:
            return False
        client_id = f"{self.name}-{self.plant.now}" if self._has_random_id else self.name
        self.link, self.connected_at = self.plant.gateway.open(), self.plant.now
        self.send(mqtt.connect(client_id, keepalive=self.keep_alive, will=will))
        return True

    def send(self, packet):
        if self.link:
            self.link.send(packet)
            self.sent_at = self.plant.now

    def publish(self, topic, payload):
        self.send(mqtt.publish(topic, payload, 1, pid=next(self.plant.packet_ids)))

    def ping(self):
        if self.keep_alive and self.plant.now - self.sent_at >= 1000 * self.keep_alive:
            self.send(mqtt.frame(0xC0, b""))

    def end(self, how, ms):
        self.away_until = max(self.away_until, self.plant.now + ms)
        if how == "orderly":
            self.send(mqtt.disconnect())
        if how == "frozen":
            self._frozen.append(self.link)
        elif self.link:
            self.link.end()
        self.link = None


class Machine:
    """It measures at its ``pace_ms``, or else now and then. ``knowable`` has the times that a gateway could know."""

    pace_ms = 0
    keeps_readings = False
    own_topic = ""  # if its values are stored under another

    def __init__(self, plant, name, client=None):
        self.plant, self.name, self.topic, self.prefix = plant, name, f"plant/{name}", ""
        self.client, self.has_own_client = client or Client(plant, name), client is None
        self.measured, self.sent, self.off = [], set(), []  # times by level; levels; periods
        self.knowable, self.off_until, self.due = [], 0, 0

    @property
    def level(self):
        return len(self.measured) - 1

    def fail(self):
        """Its link fails, or it is switched off. Behind a hub, it can only be switched off."""
        now, ms = self.plant.now, self.plant.random.choice([1500, 8000, 20_000, 45_000, 90_000])
        if now < self.off_until:
            return
        if self.has_own_client:
            self.client.end(self.plant.random.choice(ENDS), ms)
        if not self.has_own_client or self.plant.random.random() < 0.5:
            self.off_until = now + ms
            self.off.append((now, now + ms))

    def step(self):
        now = self.plant.now
        if now < self.off_until:
            return
        is_measured = now >= self.due
        if is_measured:
            self.measured.append(now)
            self.due = now + (self.pace_ms or 1000 + self.plant.random.expovariate(1 / 9000))
        self.act(is_measured)

    def say(self, level, **more):
        if self.client.link:
            self.client.publish(self.own_topic or self.topic, json.dumps({"level": level, **more}).encode())
            self.sent.add(level)

    def note_knowable(self, first, last):
        if self.knowable and first <= self.knowable[-1][1]:
            first = self.knowable.pop()[0]
        self.knowable.append((first, last))

    def excuses(self, time):
        """A machine with a pace may count as known for three pauses after each stored reading."""
        level = bisect.bisect_right(self.measured, time) - 1
        recent = [one for one in range(max(level - 3, 0), level + 1) if one in self.sent]
        return (
            bool(self.pace_ms and recent)
            and time - self.measured[recent[-1]] <= 3 * (self.pace_ms + STEP_MS) + self.plant.slop_ms
        )


class Steady(Machine):
    """It repeats ``running`` at a pace, whatever its keep alive."""

    def __init__(self, plant, name, client=None):
        super().__init__(plant, name, client)
        self.pace_ms = plant.random.choice([1000, 2000, 4000])
        if self.has_own_client:
            self.client.keep_alive = plant.random.choice([0, KEEP_ALIVE_S, 600])

    def fields(self, level):
        return {"running": True}

    def act(self, is_measured):
        self.client.connect()
        if is_measured:
            self.say(self.level, **self.fields(self.level))

    def find_knowable(self):
        """A pace is learnt from four readings. A gateway that is off hears nothing."""
        run = 0
        for level, (first, last) in enumerate(itertools.pairwise(self.measured)):
            is_whole = {level, level + 1} <= self.sent and last - first < 1.3 * self.pace_ms + STEP_MS
            is_heard = self.keeps_readings or not self.plant.was_down(first, last)
            run = run + 1 if is_whole and is_heard else 0
            if run > 3 or (run and self.knowable):
                self.note_knowable(first, last)


class Lathe(Steady):
    def __init__(self, plant, name):
        super().__init__(plant, name)
        self.topic, self.prefix = "plant/lathes", name

    def fields(self, level):
        return {"device_id": self.name, "running": True}


class Sleeper(Steady):
    """It connects for each reading."""

    def __init__(self, plant, name):
        super().__init__(plant, name)
        self.pace_ms, self._end = 8000, plant.random.choice(ENDS)

    def act(self, is_measured):
        if is_measured and self.client.connect():
            self.say(self.level)
            self.client.end(self._end, 0)


class Buffering(Steady):
    """It dates its readings, and keeps them until it is connected: all of them, or only the newest."""

    keeps_readings = True
    batch_ms = 0

    def __init__(self, plant, name):
        super().__init__(plant, name)
        self._waiting, self._upload_at = [], 0
        self._room, self._sends_newest_first = plant.random.choice([5, 999, 999]), plant.random.random() < 0.5

    def act(self, is_measured):
        self.client.connect()
        if is_measured:
            self._waiting = [*self._waiting, self.level][-self._room :]
        if self.client.link and self._waiting and self.plant.now >= self._upload_at:
            if self._sends_newest_first:
                self._waiting.insert(0, self._waiting.pop())
            for level in self._waiting:
                self.say(level, running=True, timestamp=self.measured[level])
            self._waiting, self._upload_at = [], self.plant.now + self.batch_ms


class Logger(Buffering):
    batch_ms = 25_000

    def __init__(self, plant, name):
        super().__init__(plant, name)
        self._room, self._sends_newest_first, self._upload_at = 999, False, plant.now + self.batch_ms


class OnChange(Machine):
    """It sends only changes, and states its value again at each connection."""

    def __init__(self, plant, name, client=None):
        super().__init__(plant, name, client)
        self._is_dated, self._stated_on = plant.random.random() < 0.5, None

    def fail(self):
        if self.has_own_client:  # behind a hub, nobody could tell
            super().fail()

    def state(self, is_first):
        self.say(self.level, **({"timestamp": self.measured[-1]} if self._is_dated else {}))

    def act(self, is_measured):
        self.client.connect(self.will())
        is_first = self.client.link is not None and self._stated_on is not self.client.link
        if is_first:
            self._stated_on = self.client.link
            self.knowable.append((self.plant.now, self.plant.now))
        if self.client.link and (is_first or is_measured):
            self.state(is_first)
        if self.client.link:
            self.knowable[-1] = (self.knowable[-1][0], self.client.sent_at)

    def will(self):
        return None

    def find_knowable(self):
        pass


class Replaced(OnChange):
    """After its first fault, another device takes its place."""

    def fail(self):
        super().fail()
        self.own_topic, self.client.name = NEW_TOPIC, "successor"


class Node(OnChange):
    """Its birth has the time of the last change."""

    def __init__(self, plant, name):
        super().__init__(plant, name)
        self.topic, self._births, self._seq = f"uns/hall/{name}/_/level", 0, 0

    def will(self):
        return mqtt.Will(f"spBv1.0/hall/NDEATH/{self.name}", spb.ndeath(self._births % 256, self.plant.now), 1)

    def state(self, is_first):
        metric = spb.metric("level", self.level) + spb.number(3, self.measured[-1])
        self._seq = 0 if is_first else (self._seq + 1) % 256
        if is_first:
            kind, payload = "NBIRTH", spb.nbirth(self._births % 256, 0, self.plant.now, metric)
            self._births += 1
        else:
            kind, payload = "NDATA", spb.payload(metric, time=self.plant.now, seq=self._seq)
        self.client.publish(f"spBv1.0/hall/{kind}/{self.name}", payload)
        self.sent.add(self.level)


class Plant:
    """``slop_ms`` is by how much an arrival may differ from its measurement."""

    def __init__(self, seed, gateway, slop_ms=0):
        self.random, self.gateway, self.slop_ms = random.Random(seed), gateway, slop_ms
        self.packet_ids = itertools.cycle(range(1, 60_000))
        self.first = -(-self.now // PERIOD_MS) * PERIOD_MS
        self.is_up, self.downtimes, self.kills = True, [], []
        self.hub = Client(self, "hub")
        self.machines = [
            kind(self, kind.__name__.lower()) for kind in (Steady, Sleeper, Buffering, Logger, OnChange, Replaced, Node)
        ]
        self.machines += [Lathe(self, "lathe-a"), Lathe(self, "lathe-b")]
        self.machines += [
            Steady(self, "pump", self.hub),
            Steady(self, "fan", self.hub),
            OnChange(self, "door", self.hub),
        ]
        self.told = {}  # the figures that have been complete, by machine and period
        self._told_at = {}  # likewise: since when

    @property
    def now(self):
        return self.gateway.now

    def was_down(self, first, last):
        return any(first <= end and last >= start for start, end in self.downtimes)

    def live(self, ms, has_faults=True):
        end, look_at = self.now + ms, self.now
        while self.now < end:
            for machine in self.machines:
                if has_faults and self.random.random() < STEP_MS / 150_000:
                    machine.fail()
                machine.step()
                machine.client.ping()
            if has_faults and self.random.random() < STEP_MS / 300_000:
                self.hub.end(self.random.choice(ENDS), self.random.choice([2000, 30_000]))
            if self.is_up and self.now >= look_at:
                self.look()
                look_at = self.now + 7000
            self.gateway.wait(STEP_MS)

    def restart(self, is_kill, ms):
        stopped = self.now
        self.gateway.stop(is_kill)
        self.is_up = False
        for machine in self.machines:
            machine.client.end("cut", 0)
        self.live(ms, has_faults=False)
        self.gateway.start()
        self.is_up = True
        self.downtimes.append((stopped, self.now))
        self.kills += [(stopped - CRASH_MS, self.now)] if is_kill else []

    def look(self):
        """No complete figure changes. Only a kill can take back a recent one, since the gateway saves once a minute."""
        periods = range(self.first, self.now - PERIOD_MS, PERIOD_MS)
        found = self.gateway.figures(self.machines, periods)
        self.figures = {key: figure and _by_level(figure) for key, figure in found.items()}
        for (machine, first), told in self.told.items():
            figure = self.figures.get((machine, first))
            is_taken_back = figure is None and self._is_before_kill(self._told_at[machine, first])
            assert figure == told or is_taken_back, self._where(machine, first)
        self.told |= {key: figure for key, figure in self.figures.items() if figure is not None}
        self._told_at = dict.fromkeys(self.told, self.now) | self._told_at

    def _is_before_kill(self, first):
        return any(first <= end and first + PERIOD_MS >= start for start, end in self.kills)

    def _where(self, machine, first):
        key = (machine, first)
        return f"{machine.name} at {first - self.first}: {self.told.get(key)}, and now {self.figures.get(key)}"

    def judge(self):
        """Check each figure that has been complete. Return how many knowable periods are complete, and their number."""
        for (machine, first), figure in self.told.items():
            assert self._is_right(machine, first, figure), self._where(machine, first)
        for machine in self.machines:
            machine.find_knowable()
        margin_ms = 2000 + self.slop_ms
        self.knowable = [
            (machine, first)
            for machine, first in self.figures
            if not self._is_before_kill(first) and first + PERIOD_MS < self.now - 40_000
            if any(
                start + margin_ms <= first and first + PERIOD_MS + margin_ms <= end for start, end in machine.knowable
            )
        ]
        return sum(self.figures[key] is not None for key in self.knowable), len(self.knowable)

    def _is_right(self, machine, first, figure):
        """At each moment, the machine was on and had that level."""
        at = first
        for level, ms in figure:
            for moment in range(at + self.slop_ms + 1, at + ms - self.slop_ms, STEP_MS):
                is_on = not any(start < moment < end for start, end in machine.off)
                has_level = bisect.bisect_right(machine.measured, moment) - 1 == level
                if not (is_on and has_level) and not machine.excuses(moment):
                    return False
            at += ms
        return at == first + PERIOD_MS


def _by_level(figure):
    """A value that is stated again may get a second row."""
    return [(level, sum(ms for _, ms in rows)) for level, rows in itertools.groupby(figure, lambda row: row[0])]


def play(seed, gateway, ms=240_000, slop_ms=0):
    plant = Plant(seed, gateway, slop_ms)
    plant.live(40_000, has_faults=False)  # until a machine has shown its pace, it may as well send only changes
    plant.live(plant.random.randrange(ms // 6, ms // 2))
    plant.restart(plant.random.random() < 0.5, plant.random.choice([2000, 15_000]))
    plant.live(plant.first + ms - plant.now)
    plant.look()
    return plant
