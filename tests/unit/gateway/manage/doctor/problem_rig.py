"""A healthy plant around the real alarm service, in which a test provokes one problem.

Collectors and sources act on a core in memory. What only a real disk, PLC or remote broker would report is put into
``status``, and what doctor learns about clients into ``scene``.
"""

import asyncio
import dataclasses
import io
import json
from types import SimpleNamespace

from gateway.broker.server.snapshot import Ask
from gateway.broker.services.alarms.service import Alarms
from gateway.broker.services.base import Context
from gateway.common.base.limits import Collector
from gateway.common.problems.catalogue import from_row
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.table import Settings
from gateway.common.status.history import HistoryStatus
from gateway.common.util.log import Log
from gateway.manage.doctor import gaps
from gateway.manage.doctor.doctor import examine
from gateway.manage.doctor.health import for_alarms, judge, problems_of
from tests.support.core.report_rig import ReportRig
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.support.records import whole
from tests.unit.gateway.manage.doctor.scene import scene

OFFLINE_AFTER_S = 60
CHECK_MS = 5000
SHARES = ("retained", "retained_ram", "delayed", "sessions", "births", "wills")
STORE = {
    "history": whole(HistoryStatus, {}),
    "used_bytes": 0,
    "kept_bytes": 0,
    "max_bytes": 1000,
    "full": False,
    "evicting": False,
    "error": None,
    "read_errors": False,
    "when_full": "block",
    "evict_from": [],
    "evict_in_s": None,
    "full_in_s": None,
    "shares": {name: {"used_bytes": 0, "max_bytes": 100} for name in SHARES},
}
STATUS = {
    "store": STORE,
    "uplinks": [],
    "replays": [],
    "inputs": [],
    "outputs": [],
    "drops": {},
    "certificates": [],
    "read_only": None,
    "restart_pending": [],
    "syslog_error": None,
}


class Router:
    """The core's router, which also notes the notices that are published."""

    def __init__(self, router, notices):
        self._router, self._notices = router, notices

    def __getattr__(self, name):
        return getattr(self._router, name)

    def publish_own(self, _topic, payload, _now):
        self._notices.append(json.loads(payload))


class ProblemRig(ReportRig):
    """It needs a running event loop, but the test drives the checks."""

    def __init__(self, data_dir):
        super().__init__()
        self.settings = Settings(data_dir=data_dir, alarms_offline_after=OFFLINE_AFTER_S)
        self.notices = []
        self.repair()
        turn = SimpleNamespace(router=Router(self.b.router, self.notices), now=lambda: self.b.now, touch=lambda: None)
        context = Context(turn, Log(io.StringIO(), "info", "text"), recorder=self.recorder)
        context.broker_status = lambda: STATUS | self.status
        self._context = context
        self.restart_alarms()

    def restart_alarms(self):
        others = asyncio.all_tasks()
        self.alarms = Alarms(self._context, self.settings)
        self.configure()
        for task in asyncio.all_tasks() - others:
            task.cancel()
        self.alarms.check()

    def repair(self):
        """End every fault that was only stated."""
        self.status, self.scene, self.snapshot = {}, {}, {}
        self.gaps, self.destinations, self.log_is_kept = [], [], False
        self.of_tables = []
        self.traffic = lambda: None  # before each check
        self.is_surveyed = True

    def configure(self, **changes):
        for name, value in changes.items():
            setattr(self.settings, name, value)
        self.alarms.configure(self.settings)

    def step(self, ms=CHECK_MS):
        """Let time pass, run the checks, and return the health."""
        self.traffic()
        self.b.advance(ms)
        self.tick()
        findings = examine(dataclasses.replace(scene(**self.scene), **self.snapshot), Ask()).findings
        problems = [
            *problems_of(findings),
            *gaps.check(self.gaps, self.destinations, self.log_is_kept),
            *self.of_tables,
        ]
        if self.is_surveyed:
            self.alarms.command("surveyed", {"problems": json.loads(json.dumps(for_alarms(problems)))})
        self.alarms.check()
        return judge(map(from_row, self.alarms.health_facts()["alarms"]), problems)

    def declare(self, **delivery):
        """Declare the collector ``historian``."""
        limits = self.b.limits
        limits.declared = [Collector("historian", "historian", ("line/#",), **delivery)]
        limits.users.passwords, limits.users.reserved = {"historian"}, {"historian": "historian"}
        self.reload()
        self.configure(collector=[CollectorRule("historian", "historian", "other", ("line/#",), **delivery)])

    def subscriber(self, name="historian", topics="line/#", **options):
        client = TimedClient(self.b, name, 5, user="historian", **options)
        client.link.send(mqtt.subscribe([(topics, 1)], client.pid(), 5))
        return client

    def acknowledge(self, client):
        """Acknowledge what has arrived; return whether there was anything."""
        packets, client.early = [*client.early, *client.come()], []
        ids = [packet["pid"] for packet in packets if packet.type == mqtt.PUBLISH and packet["qos"]]
        client.puback(*ids)
        return bool(ids)

    def drain(self, client):
        while self.acknowledge(client):
            pass
