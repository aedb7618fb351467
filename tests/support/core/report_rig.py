"""A broker in memory with the recorder of the completeness report, driven as the broker process drives it."""

import base64
import copy
import json
from collections.abc import Iterator

from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.features.state_port import StatePort
from gateway.broker.report.query import Query, StoredReport
from gateway.broker.report.recorder import Recorder
from gateway.broker.report.state import Previous, QueuedRanges
from gateway.broker.report.summary import summarize
from gateway.broker.store.db.totals import KEY_RECORDED, KEY_RUNNING
from gateway.common.base.store_batch import FROM_BACKUP
from tests.support.core.core_rig import broker, connect

YEAR_2026_MS = 1_767_225_600_000


def live_rows(recorder):
    """Return a recorder's snapshot, as it passes the control socket."""
    parts = {key: list(value) if isinstance(value, Iterator) else value for key, value in recorder.snapshot().items()}
    live = json.loads(json.dumps(parts))
    rows = {key: base64.b64decode(data) for key, data in live["rows"]}
    return StoredReport(rows, live["now"], [QueuedRanges(*one) for one in live["queues"]])


def live_report(recorder, query):
    return summarize(live_rows(recorder), query)


class ReportRig:
    """A broker in memory with the recorder of the report, which a test can stop, restart and restore."""

    def __init__(self, **limits):
        self.b = b = broker(**limits)
        b.utc_offset_ms, b.era, b.started = YEAR_2026_MS, "boot-1 1", self._started
        self.synchronised = self.unsynced = False
        self.damage, self.witness = [], None
        self.restart()

    def _started(self, snapshot):
        b = self.b
        previous = Previous(
            snapshot.meta, snapshot.counters, bool(self.damage), unsynced=self.unsynced, witness=self.witness
        )
        self.recorder = Recorder(
            b.router.port(OutcomePort), lambda: b.now, snapshot.bridge, previous, b.era, None, self._write
        )

    def _write(self, witness):
        self.witness = witness

    @property
    def utc(self):
        return self.b.now + self.b.utc_offset_ms

    def stamp(self, running=1):
        self.recorder.save()
        self.b.pump()
        self.recorder.committed()
        stamp = {"clock.wall_ms": self.utc, "clock.gateway_ms": self.b.now, KEY_RECORDED: self.utc}
        self.b.store.meta |= {**stamp, KEY_RUNNING: running, FROM_BACKUP: 0}
        self._stamped = self.b.now

    def stop(self):
        self.b.router.shutdown(self.b.now)
        self.b.pump()
        self.recorder.stopping()
        self.stamp(running=0)
        self.recorder.stopped()

    def restart(self, after_ms=0):
        """Start again; without ``stop``, this is a crash."""
        self.b.now += after_ms
        self.b.crash()
        self.damage = []
        self.stamp()

    def backup(self):
        made = copy.deepcopy(self.b.store)
        made.meta[FROM_BACKUP] = 1
        return made

    def wait(self, ms):
        """Let time pass, with a tick each second and a stamp each minute, or less often in a long wait."""
        step = 1000 if ms <= 120_000 else 60_000
        if ms > 86_400_000:
            step = 600_000
        while ms > 0:
            if step == 1000:
                self.b.advance(min(ms, step))
            else:
                self.b.now += min(ms, step)
                self.b.advance(0)
            ms -= step
            self.tick()

    def tick(self):
        self.recorder.collect()
        self.b.router.port(StatePort).set_utc(self.utc, self.synchronised, self.b.now)
        if self.recorder.tick() or self.b.now >= self._stamped + 60_000:
            self.stamp()
        self.b.pump()
        self.recorder.committed()

    def reload(self):
        self.recorder.collect()
        self.b.router.reload(self.b.limits, self.b.now)
        self.recorder.reloaded()
        self.b.pump()

    def collector(self, name="historian", filter="line/#", qos=1, **options):
        client = connect(self.b, name, **{"expiry": 10**8, **options})
        client.subscribe(filter, qos=qos)
        return client

    def put(self, topic="line/t", payload=b"1", qos=1, count=1, **options):
        client = connect(self.b, "plc", clean=True, expiry=0)
        for _ in range(count):
            client.put(topic, payload, qos, **options)
        client.disconnect()
        return self.utc

    def report(self, first=0, **query):
        return live_report(self.recorder, Query(first, **query))

    def report_from_disk(self, first=0, **query):
        snapshot = self.b.store.snapshot()
        previous = Previous(snapshot.meta, snapshot.counters, witness=self.witness)
        return summarize(StoredReport(dict(snapshot.bridge), self.utc, None, previous), Query(first, **query))
