"""Start a history after a last run that the test describes."""

from types import SimpleNamespace
from unittest.mock import Mock

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.history_coverage import Coverage
from gateway.broker.history.index import NUMBER_MAX
from gateway.broker.history.opening import KEY_STAMP, Opening
from gateway.broker.store.admin.history_files import KEY_STORE_ID
from gateway.broker.store.db.totals import KEY_RUNNING
from gateway.common.base.store_batch import Snapshot
from gateway.common.system.clock import KEY_WALL_MS
from tests.support.history_files import HOUR, T0, write_history

STOPPED = {KEY_RUNNING: 0, KEY_WALL_MS: T0 + 5, KEY_STAMP: T0 + 5, KEY_STORE_ID: "own"}
NOW = T0 + HOUR


def start(folder, meta, now=NOW, damage=(), may_write=True):
    snapshot = Snapshot()
    snapshot.meta, snapshot.damage = STOPPED | meta, list(damage)
    port = Mock(clock=ArrivalClock(), utc_at=lambda _: now, next_offset=lambda: 50)
    port.state.coverage = Coverage()
    opened = Opening(folder, snapshot, may_write)
    opened.attach(port, 7)
    holes = [(hole.first, hole.last, hole.cause) for hole in port.state.coverage.lacks(0, NUMBER_MAX)]
    rows = opened.stamp_rows(port, now)
    return SimpleNamespace(holes=holes, port=port, meta=snapshot.meta, rows=rows, manifest=opened.manifest)


def last_run(folder, **manifest):
    write_history(folder, [[("a", b"", T0 - HOUR)]], store_id="own", saved_at=T0, **manifest)
