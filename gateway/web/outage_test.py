"""Observe the outage test of the commissioning list, and remember its progress across restarts."""

import contextlib
import json
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.common.base.destinations import DEAD_LETTERS, SERVICE, SPARKPLUG_HOST, kind_of
from gateway.common.status.broker import Status
from gateway.common.status.outputs import CONNECTED
from gateway.common.status.sessions import SessionRow
from gateway.common.util.files import replace
from gateway.manage.delivery.queued import WAITED_MS, in_session, losses

FILE: Final = "outage-test.json"
OUTAGE_MS: Final = 900_000


class Progress(NamedTuple):
    queue: str = ""  # the client id of the destination under test
    waited_ms: int = 0  # how long its oldest message has waited while it was offline
    restarted: bool = False  # the gateway, while that message waited
    dropped: int = 0  # its count when the outage began
    passed: int = 0  # UTC ms

    @property
    def is_long_enough(self) -> bool:
        return self.waited_ms >= OUTAGE_MS


@final
class OutageTest:
    """A destination passes if it is offline for 15 minutes, through a restart, and then takes its whole backlog."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / FILE
        self.progress = Progress()
        self.has_delivered = False  # ever; the broker counts only since its start
        with contextlib.suppress(OSError, ValueError, TypeError):  # then the test starts over
            fields = dict(json.loads(self._path.read_bytes()))
            self.has_delivered = fields.pop("has_delivered", False) is True
            saved = Progress(**fields)
            if list(map(type, saved)) == list(map(type, self.progress)):
                self.progress = saved

    def note_delivery(self) -> None:
        if not self.has_delivered:
            self.has_delivered = True
            self._save()

    def _save(self) -> None:
        saved = _milestones(self.progress) or Progress()
        with contextlib.suppress(OSError):  # health reports a failing disk
            replace(self._path, json.dumps(saved._asdict() | {"has_delivered": self.has_delivered}).encode())

    def take(self, status: Status, sessions: Iterable[SessionRow], now: int, senders: int = 0) -> None:
        """Look at the queues. ``sessions`` may leave out short ones; it does leave out so many ``senders``."""
        old = saved = self.progress
        if old.passed:
            return
        hosts = {row["session"]: row["state"] in ("live", "replaying") for row in status.get("replays", [])}
        rows = {
            row["client_id"]: row
            for row in sessions
            if row["client_id"] in hosts or kind_of(row["client_id"]) not in (SERVICE, SPARKPLUG_HOST, DEAD_LETTERS)
        }
        # The session of a host never connects, and that of an output stays connected without its database.
        online = hosts | {row["session"]: row["state"] == CONNECTED for row in status.get("outputs", [])}
        offline = [row for name, row in rows.items() if in_session(row) and not online.get(name, row["connected"])]
        new, own = old, rows.get(old.queue)
        if own is not None and own["oldest_ms"] > 1000 * status["uptime_s"] + WAITED_MS:
            old = new = old._replace(restarted=True)
        if own is not None and losses(own["drops"]) > old.dropped:
            new = Progress()
        elif own is not None and own not in offline and own["oldest_ms"] < WAITED_MS:
            new = old._replace(passed=now) if old.is_long_enough and old.restarted else Progress()
        elif own is None and len(rows) + senders >= status["sessions"]["total"] - len(hosts):
            new = Progress()
        # A forgotten session is offline for good, so the outage that began last is taken for the test.
        latest = min(offline, key=lambda row: row["oldest_ms"], default=None)
        if latest is not None and not new.passed and (not new.queue or own in offline):
            if latest["client_id"] != new.queue:
                new = Progress(latest["client_id"], dropped=losses(latest["drops"]))
            restarted = new.restarted or latest["oldest_ms"] > 1000 * status["uptime_s"] + WAITED_MS
            new = new._replace(waited_ms=latest["oldest_ms"], restarted=restarted)
        self.progress = new
        if _milestones(new) != _milestones(saved):
            self._save()


def _milestones(progress: Progress) -> Progress | None:
    """Return what is worth a write to the flash. The rest can be observed again."""
    return progress._replace(waited_ms=OUTAGE_MS) if progress.is_long_enough else None
