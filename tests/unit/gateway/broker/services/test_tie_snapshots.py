"""The memory of readings comes back whole, or not at all."""

import asyncio
from unittest.mock import Mock, call, create_autospec

import pytest

from gateway.broker.features.conversion.port import ConversionPort
from gateway.broker.services import tie_snapshots as module
from gateway.broker.services.tie_snapshots import FILE, TieSnapshots
from gateway.common.settings.table import Settings


@pytest.fixture
def start(monkeypatch, tmp_path):
    """Return a function that starts the service at a UTC time, on a mock of the memory."""
    monkeypatch.setattr(module, "in_thread", create_autospec(module.in_thread, side_effect=lambda work: work()))
    monkeypatch.setattr(module, "pack_series", lambda series: series)
    monkeypatch.setattr(module, "restore_series", lambda memory, data: memory.restore(data))
    monkeypatch.setattr(module, "assume_readings", lambda memory, *times: memory.assume(*times))

    def start(utc, held=False):
        context = Mock(utc=lambda: utc, held=held)
        generations = [Mock(pack=lambda: b"old"), Mock(pack=lambda: b"new")]
        memory = context.turn.router.port(ConversionPort).exact_times.memory = Mock(
            count=9, generations=generations, by_digest=dict.fromkeys(range(450), b"s")
        )
        return TieSnapshots(context, Settings(data_dir=tmp_path)), memory

    return start


async def test_readings_are_assumed_after_a_crash_but_not_after_a_stop(start, tmp_path):
    service, memory = start(100)
    service.configure(Settings())
    await asyncio.sleep(0)
    assert memory.has_changed is False
    series, fingerprints = call.restore(b"s" * 450), call.restore_fingerprints([b"old", b"new"])
    assert start(900)[1].mock_calls == [series, call.assume(100, 900), fingerprints]
    await service.finish()
    assert start(900)[1].mock_calls == [series, fingerprints]


async def test_a_crash_before_the_first_save_does_not_pass_for_the_last_stop(start):
    service, _ = start(100)
    service.configure(Settings())
    await service.finish()
    service, memory = start(200)
    memory.count = module.BURST_BYTES
    service.configure(Settings())
    await asyncio.sleep(0)
    assert call.assume(100, 900) in start(900)[1].mock_calls
    await service.finish()


@pytest.mark.parametrize("damage", [lambda data: data[:-2], lambda data: b"X" + data[1:], lambda data: b""])
async def test_a_damaged_file_is_not_used_and_safe_mode_does_not_replace_it(start, tmp_path, damage):
    service, _ = start(100)
    service.configure(Settings())
    await service.finish()
    damaged = damage((tmp_path / FILE).read_bytes())
    (tmp_path / FILE).write_bytes(damaged)
    service, memory = start(900, held=True)
    service.configure(Settings())
    await service.finish()
    assert (memory.mock_calls, (tmp_path / FILE).read_bytes()) == ([], damaged)
    service.context.turn.router.port(ConversionPort).exact_times.saved_rows.fill_memory.assert_called_once()


async def test_memory_beyond_the_write_allowance_is_still_saved_at_a_stop(start, tmp_path):
    service, memory = start(100)
    memory.count = module.BURST_BYTES
    service.configure(Settings())
    await asyncio.sleep(0)
    assert not (tmp_path / FILE).exists()
    await service.finish()
    assert (tmp_path / FILE).exists()


async def test_failed_write_is_logged_and_does_not_end_the_saving(start, tmp_path):
    service, _ = start(100)
    (tmp_path / FILE).mkdir()
    service.configure(Settings())
    await asyncio.sleep(0)
    assert "was not saved" in service.context.log.noise.call_args.args[1]
    (tmp_path / FILE).rmdir()
    await service.finish()
    assert (tmp_path / FILE).is_file()
