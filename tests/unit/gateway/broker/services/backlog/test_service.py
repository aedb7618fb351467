"""The backlog's file across a run of the broker."""

import asyncio
from unittest.mock import Mock, create_autospec

from gateway.broker.services.backlog import backlog_log
from gateway.broker.services.backlog import service as module
from gateway.broker.services.backlog.backlog_log import START, STOP, BacklogLog, Point
from gateway.broker.services.backlog.service import BacklogRecorder
from gateway.common.settings.table import Settings
from tests.support.core.memory import MemoryBroker


async def test_a_run_is_dated_in_utc_closes_the_last_backlog_and_compacts_only_after_growth(monkeypatch, tmp_path):
    monkeypatch.setattr(module, "in_thread", create_autospec(module.in_thread, side_effect=lambda work: work()))
    monkeypatch.setattr(module, "GROWTH_BYTES", 10)
    monkeypatch.setattr(backlog_log, "compact", create_autospec(backlog_log.compact, return_value=1000))
    path, settings = tmp_path / backlog_log.FILE, Settings(data_dir=tmp_path)
    backlog_log.append(path, BacklogLog({"db": [Point(1, 0, 0), Point(2, 5, 50)]}, []))
    service = BacklogRecorder(Mock(utc=lambda: 900, turn=Mock(now=int, router=MemoryBroker().router)), settings)
    for _ in range(2):
        service.configure(settings)
        await asyncio.sleep(0)
    service.stop()
    await service.finish()
    log = backlog_log.read(path)
    assert (log.events, log.queues["db"][-1]) == ([(900, START), (900, STOP)], (900, 0, 0))
    backlog_log.compact.assert_called_once_with(path, 900)
