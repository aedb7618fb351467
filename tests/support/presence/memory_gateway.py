"""The model's gateway in memory: a core, its recorder, and the rule of ``forebay_values_durations`` in Python."""

import bisect
import re

from gateway.broker.features.resend_port import ResendPort
from gateway.broker.report.query import Query
from gateway.broker.services.facts import waiting
from gateway.common.base.limits import Collector
from gateway.common.base.source_tags import TagSet
from gateway.common.base.stamp import line_values
from gateway.common.base.value_options import DEFAULTS, SourceOptions
from tests.support.core.core_rig import connect, core_of
from tests.support.core.report_rig import ReportRig
from tests.support.mqtt import wire_format as mqtt
from tests.support.presence.model import NEW_TOPIC, PERIOD_MS
from tests.support.sparkplug.value_rig import install

_POINT = re.compile(rb"topic=([^,]+),metric=(?:([^ /]+)/)?level value=(\d+)\S*,quality=192i\S* (\d+)$")
_NEVER = 10**15


class MemoryGateway(ReportRig):
    def __init__(self):
        collector = Collector("db", "db", (), stamp=line_values(DEFAULTS, "db", True))
        replacement = TagSet(NEW_TOPIC, "plant/replaced", list)
        super().__init__(declared=[collector], source_options=SourceOptions([], [replacement]))
        self.synchronised = True
        self.levels = {}  # by topic and prefix, and then by the row's key
        self._ticked = self.utc
        self._join().subscribe("#", qos=1)

    def _join(self):
        install(self.b)
        core_of(self.b).arrivals.is_confirmed = True
        self.is_up, self._collector = True, connect(self.b, "db", expiry=10**6, keep_alive=0)
        return self._collector

    @property
    def now(self):
        return self.utc

    def open(self):
        return self.b.open()

    def wait(self, ms):
        if not self.is_up:
            self.b.now += ms
            return
        for _ in range(0, ms, 1000):
            self.b.advance(min(ms, 1000))
            if self.utc >= self._ticked + 1000:
                self._ticked = self.utc
                self._collect()
                self.tick()

    def stop(self, is_kill=False):
        self._collect()
        self.is_up = False
        if not is_kill:
            super().stop()

    def start(self):
        self.restart()
        for packet in self._join().take_all():
            self._store(packet.payload)

    def _collect(self):
        """Unlike ``take_all``, this lets no time pass."""
        link = self._collector.link
        while not link.closed and (size := mqtt.frame_size(link.inbox)):
            packet = mqtt.parse(bytes(link.inbox[:size]), 5)
            del link.inbox[:size]
            if packet["qos"]:
                link.send(mqtt.ack(mqtt.PUBACK, packet["pid"], 5))
            self._store(packet["payload"])

    def _store(self, payload):
        for found in filter(None, map(_POINT.search, payload.splitlines())):
            series = (found[1].decode(), (found[2] or b"").decode())
            self.levels.setdefault(series, {})[int(found[4])] = int(found[3])

    def facts(self):
        """Return ``complete_until``, and the gaps and interruptions that a database would have."""
        self._collect()
        [destination] = [one for one in self.recorder.ledger.destinations.by_sid.values() if one.name == "db"]
        until = waiting.delivered_until(self.recorder, self.b.router.port(ResendPort), destination, Query(0))
        report = self.report(clip=True)
        return until, [*report["gaps"], *report["interruptions"], *waiting.awaited_sources(self.recorder, until)]

    def figures(self, machines, periods):
        until, rows = self.facts()
        found = {}
        for machine in machines:
            stretches = self._stretches(machine, rows)
            starts = [start for start, _level, _cut in stretches]
            for first in periods:
                is_delivered = first + PERIOD_MS <= until
                found[machine, first] = _figure(stretches, starts, first) if is_delivered else None
        return found

    def _stretches(self, machine, rows):
        """Return the start, the level and the first unknown time of each row, and again after each confirmation."""
        source = f"hall/{machine.name}" if machine.topic.startswith("uns/") else machine.topic
        own = [
            row
            for row in rows
            if row["source"] in (source, "#") and row.get("device", machine.prefix) == machine.prefix
        ]
        filled = [row for row in own if row.get("filled")]
        holes = [
            (row["from"] + 1000, _NEVER if row.get("ongoing") else row["to"] - 1000)
            for row in own
            if "destination" in row or not (row.get("filled") or _is_filled_downtime(row, filled))
        ]
        stored = sorted(
            (key // 10**6, level) for key, level in self.levels.get((machine.topic, machine.prefix), {}).items()
        )
        stretches = [
            (time, level, min((first for first, last in holes if time <= max(last - 1000, first)), default=_NEVER))
            for time, level in stored
        ]
        for moment in (row["to"] - 1000 for row in own if row.get("confirmed")):
            before = [level for time, level in stored if time <= moment]
            cut = min((first for first, last in holes if last > moment), default=_NEVER)
            stretches += [(moment, level, cut) for level in before[-1:]]
        return sorted(stretches)


def _is_filled_downtime(row, filled):
    overlapping = [one for one in filled if row["from"] + 2000 < one["to"] and one["from"] + 2000 < row["to"]]
    return row["source"] == "#" and bool(overlapping)


def _figure(stretches, starts, first):
    last, figure = first + PERIOD_MS, []
    begin, end = bisect.bisect_right(starts, first) - 1, bisect.bisect_right(starts, last)
    if begin < 0:
        return None
    for at in range(begin, end):
        start, level, cut = stretches[at]
        until = min(starts[at + 1], last) if at + 1 < len(starts) else last
        if cut <= until + 1000:
            return None
        figure.append((level, until - max(start, first)))
    return figure
