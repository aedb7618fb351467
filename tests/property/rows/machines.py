"""Seeded machines that know what they have measured. Nothing here uses the product's readers."""

import json
import random

from tests.support.sparkplug import spb_bytes as spb

TAGS = ("force", "speed", "state")


class Machine:
    """``step`` sends its next message. Its clock is exact, coarse, stops for a while, or is set back."""

    clocks = ("exact", "coarse", "stopping", "stepping")

    def __init__(self, name, rng):
        self.name, self.rng, self.measurements, self.wire = name, rng, [], None
        self.clock = rng.choice(self.clocks)
        self._error_ms, self._stopped_at, self._serial = 0, 0, 10
        self._buffer = []

    def _time(self, now):
        if self.clock == "stopping" and self.rng.random() < 0.25:
            self._stopped_at = 0 if self._stopped_at else now
        if self.clock == "stepping" and self.rng.random() < 0.2:
            self._error_ms -= self.rng.choice((1000, 2000, 3000))
        time = self._stopped_at or now + self._error_ms
        return time - time % 1000 if self.clock in ("coarse", "stepping") else time

    def end_unseen_stop(self):
        """Let the clock run on, unless two messages have shared a time before.

        If a clock with milliseconds first stops at the last message before a crash, the next message looks like the
        repeat of a steady value, and replaces its row. docs/design/ties.md lists this limit.
        """
        times = [time for time, _ in self.measurements]
        if len(set(times)) == len(times):
            self._stopped_at = 0

    def _measure(self, time, tags):
        """``state`` keeps returning, and often stays as it was."""
        readings = {}
        for tag in tags:
            self._serial += 1
            readings[tag] = self.rng.randrange(2) if tag == "state" else self._serial
        self.measurements.append((time, readings))
        return readings

    def _replayed(self):
        """Return a part of the buffer that begins before the present time, or nothing."""
        recent = self._buffer[-self.rng.randint(2, 4) :]
        return recent if recent and recent[0][0] < recent[-1][0] and self.rng.random() < 0.25 else []

    def step(self, gateway):
        if self.wire is None:
            self.wire = gateway.wire(self.name)
            self._connected(gateway)
        self._send(gateway)


class JsonMachine(Machine):
    clocks = (*Machine.clocks, "none")

    def _connected(self, gateway):
        self._qos, self._retain = self.rng.randrange(2), self.rng.random() < 0.2

    def _send(self, gateway):
        for _ in range(self.rng.choice((1, 1, 1, 2))):
            time = self._time(gateway.machine.utc_ms)
            self._buffer.append((time, self._measure(time, TAGS)))
            self._publish(*self._buffer[-1])
        if self.clock != "none":
            for time, readings in self._replayed():
                self._publish(time, readings)

    def _publish(self, time, readings):
        payload = readings if self.clock == "none" else {**readings, "timestamp": time}
        self.wire.publish(f"plant/{self.name}", json.dumps(payload).encode(), self._qos, self._retain)


class SparkplugMachine(Machine):
    """It is reborn with other aliases. A second machine with a copied id may send data that no birth names."""

    _session = -1

    def _connected(self, gateway):
        self._session += 1
        self._aliases = None

    def _send(self, gateway):
        time = self._time(gateway.machine.utc_ms)
        readings = self._measure(time, TAGS)
        self._buffer.append((time, readings))
        if self._aliases is None or self.rng.random() < 0.15:
            # Data that is dated before its birth may be a backlog, which the gateway refuses to name by new aliases.
            aliases = (1, 2, 3) if self.clock == "stepping" else self.rng.sample(range(1, 4), 3)
            self._aliases, self._seq = dict(zip(TAGS, aliases, strict=True)), 0
            metrics = [spb.metric(tag, value, self._aliases[tag]) for tag, value in readings.items()]
            self._publish("NBIRTH", time, [spb.metric("bdSeq", self._session), *metrics])
            return
        self._publish("NDATA", time, [spb.metric("", value, self._aliases[tag]) for tag, value in readings.items()])
        for earlier, old in self._replayed():
            at = spb.number(3, earlier)
            metrics = [spb.metric("", value, self._aliases[tag], historical=True) + at for tag, value in old.items()]
            self._publish("NDATA", time, metrics)
        if self.rng.random() < 0.05:
            gateway.wire(f"copy-of-{self.name}").publish(f"spBv1.0/g/NDATA/{self.name}", spb.data(200, 666_666, time))

    def _publish(self, kind, time, metrics):
        self.wire.publish(f"spBv1.0/g/{kind}/{self.name}", spb.payload(*metrics, time=time, seq=self._seq))
        self._seq += 1


def plant_of(seed):
    rng = random.Random(seed)
    return [JsonMachine(f"json{seed}", rng), SparkplugMachine(f"node{seed}", rng)]
