"""Test the store driver, which connects a real core to a real store."""

import asyncio
import io
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.broker.core.model.session import Connection
from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.driver import GATHER_MS_MAX, RETRY_MS, STAMP_ALONE, STAMP_MS, StoreDriver
from gateway.broker.store.failure import Failure, Fatal
from gateway.broker.store.read_only import ReadOnlyStore
from gateway.broker.store.sqlite import Store
from gateway.broker.upgrade.steps import bring_forward
from gateway.common.base.limits import Limits
from gateway.common.system.clock import KEY_BOOT_ID, KEY_GATEWAY_MS, boottime_ms
from gateway.common.util.log import Log
from gateway.mqtt import packets
from gateway.mqtt.decode import Decoder
from tests.support.mqtt import wire_format as mqtt

pytestmark = pytest.mark.both_builds


class DriverRig:
    """A test rig with a core and a store; ``later_ms`` advances the clock."""

    def __init__(self, folder: Path, limits: Limits | None = None) -> None:
        self.later_ms = 0
        self.text = io.StringIO()
        self.pump = StoreDriver(self.now, Log(self.text))
        self.store = Store(
            folder / "test.db",
            upgrade=bring_forward,
            on_done=self.pump.on_done,
            on_read=self.pump.on_read,
        )
        snapshot = self.store.open()
        self.meta = snapshot.meta
        self.pump.restore(snapshot.meta)
        self.router = Router(limits or Limits(), snapshot, self.now(), 1, FEATURES)
        self.router.finish_load(self.store.read_now(self.router.needed_segments()), self.now())
        self.pump.start(self.store, self.router, self.answered)

    def now(self) -> int:
        return boottime_ms() + self.pump.offset_ms + self.later_ms

    def answered(self) -> None:
        asyncio.get_running_loop().call_soon(lambda: self.pump.run(self.now()))

    async def until(self, true: Callable[[], bool]) -> None:
        for _ in range(6000):
            if true():
                return
            self.router.on_tick(self.now())
            self.pump.run(self.now())
            await asyncio.sleep(0.01)
        raise AssertionError("in vain")

    async def close(self, crash: bool = False) -> None:
        await self.until(lambda: self.pump.idle)
        if not crash:
            self.pump.finish()
            await self.until(lambda: self.pump.idle)
        await asyncio.to_thread(self.store.close)


def decoded(frame: bytes) -> packets.Packet:
    decoder = Decoder(0, packets.V311)
    decoder.feed(frame)
    packet = decoder.next()
    assert packet is not None
    return packet


def persistent_client(rig: DriverRig, client_id: str) -> Connection:
    client = rig.router.open(object(), "peer", rig.now())
    rig.router.on_packet(client, packets.Connect(4, client_id, False, 0), rig.now())
    for asking in rig.router.take_auth():
        rig.router.on_authenticated(asking, True, rig.now())
    return client


async def test_commits_respect_the_minimum_interval_and_lose_nothing(tmp_path: Path) -> None:
    rig = DriverRig(tmp_path)
    rig.pump.pacer.configure(600_000, 0, 0)
    client = persistent_client(rig, "one")
    await rig.until(lambda: client.connected)
    other = persistent_client(rig, "two")
    for _ in range(20):
        rig.pump.run(rig.now())
        await asyncio.sleep(0.005)
    assert rig.store.stats().commits == 1
    assert not other.connected
    rig.later_ms = 600_000
    await rig.until(lambda: other.connected)
    assert rig.store.stats().commits == 2
    persistent_client(rig, "three")
    await rig.close()  # does not wait for the next one's time
    again = DriverRig(tmp_path)
    assert {row["client_id"] for row in again.router.sessions(again.now())} == {"one", "two", "three"}
    await again.close()


async def test_paced_store_is_not_idle_at_a_stop_while_a_commit_is_due(tmp_path: Path) -> None:
    rig = DriverRig(tmp_path)
    rig.pump.pacer.configure(600_000, 0, 0)
    rig.pump.finish()
    await rig.until(lambda: rig.pump.idle)
    late = persistent_client(rig, "after the last commit")
    rig.pump.run(rig.now())
    await rig.until(lambda: rig.pump.idle)
    await rig.close(crash=True)
    assert late.connected


async def test_timer_starts_a_commit_when_it_is_due(tmp_path: Path) -> None:
    rig = DriverRig(tmp_path)
    rig.pump.pacer.configure(50, 0, 0)
    first = persistent_client(rig, "one")
    await rig.until(lambda: first.connected)
    second = persistent_client(rig, "two")
    rig.pump.run(rig.now())
    for _ in range(3000):  # nobody calls run() but the pump's own timer
        if second.connected:
            break
        await asyncio.sleep(0.01)
    assert second.connected
    await rig.close()


async def test_committed_data_survives_a_restart(tmp_path: Path) -> None:
    rig = DriverRig(tmp_path)
    persistent_client(rig, "kept")
    await rig.until(lambda: rig.store.stats().commits > 0 and rig.pump.idle)
    await rig.close()
    again = DriverRig(tmp_path)
    assert again.router.session("kept", again.now()) is not None
    await again.close()


async def test_clock_is_persisted_even_when_the_broker_is_idle(tmp_path: Path) -> None:
    rig = DriverRig(tmp_path)
    await rig.until(lambda: rig.store.stats().commits > 0 and rig.pump.idle)
    commits = rig.store.stats().commits
    rig.pump.run(rig.now())
    assert rig.pump.idle
    rig.later_ms = STAMP_MS
    await rig.until(lambda: rig.store.stats().commits > commits)
    await rig.close()
    again = DriverRig(tmp_path)
    assert again.meta[KEY_BOOT_ID]
    assert boottime_ms() - 10_000 < int(again.meta[KEY_GATEWAY_MS]) <= boottime_ms()
    await again.close()


async def test_counters_stay_marked_as_inexact_after_a_crash(tmp_path: Path) -> None:
    for crash, exact in ((False, True), (True, True), (False, False), (False, False)):
        rig = DriverRig(tmp_path)
        assert rig.pump.exact is exact
        await rig.until(lambda: rig.store.stats().commits > 0)  # noqa: B023
        await rig.close(crash)


async def test_store_error_is_logged_once_and_retried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    rig = DriverRig(tmp_path)
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((4096, 4096, 1000, 0, 0, 0, 0, 0, 0, 255)))
    client = persistent_client(rig, "kept")
    await rig.until(lambda: client.connected)
    rig.router.on_packet(client, packets.Subscribe(1, [packets.Filter("t", 1)]), rig.now())
    rig.router.on_packet(client, decoded(mqtt.publish("t", bytes(100_000), 1, pid=2)), rig.now())
    await rig.until(lambda: rig.store.stats().failed_commits >= 3)
    assert "disk full" in str(rig.router.status(rig.now())["store"])
    monkeypatch.undo()
    await rig.until(lambda: rig.router.core.log.segments != {} and rig.pump.idle)
    assert rig.router.take_alarms()[0].startswith("store write failed: disk full")
    await rig.close()


async def test_damaged_database_stops_the_broker(tmp_path: Path) -> None:
    """Retrying cannot help; the next start salvages the database."""
    rig = DriverRig(tmp_path)
    await rig.until(lambda: rig.store.stats().commits > 0 and rig.pump.idle)
    rig.pump.on_done(STAMP_ALONE, Failure("disk full: database or disk is full"))
    await rig.until(lambda: "disk full" in rig.text.getvalue())
    assert rig.pump.fatal == ""
    rig.pump.on_done(STAMP_ALONE, Fatal("database damaged: database disk image is malformed"))
    await rig.until(lambda: rig.pump.fatal.startswith("database damaged"))
    await rig.close()


async def test_commit_pacing_for_flash_wear_does_not_extend_the_qos_0_loss_window(tmp_path: Path) -> None:
    rig = DriverRig(tmp_path)
    client = persistent_client(rig, "kept")
    await rig.until(lambda: client.connected)
    rig.router.on_packet(client, packets.Subscribe(1, [packets.Filter("spBv1.0/#", 1)]), rig.now())
    rig.pump.pacer.interval_ms = 600_000
    await rig.until(lambda: rig.pump.idle and not rig.router.core.open_commit.urgent)
    rig.router.on_packet(client, decoded(mqtt.publish("spBv1.0/g/NDATA/e", b"")), rig.now())
    await rig.until(lambda: rig.router.core.log.segments != {} and rig.pump.idle)
    await rig.close()


class StoppedClockRig(DriverRig):
    def now(self) -> int:
        return 10_000_000 + self.later_ms


async def test_commit_after_a_slow_one_waits_briefly_for_the_acknowledged_publishers(tmp_path: Path) -> None:
    rig = StoppedClockRig(tmp_path)
    away, first, second = (persistent_client(rig, name) for name in ("away", "first", "second"))
    await rig.until(lambda: second.connected)
    rig.router.on_packet(away, packets.Subscribe(1, [packets.Filter("t", 1)]), rig.now())
    rig.router.on_closed(away, rig.now())
    await rig.until(lambda: rig.pump.idle and not rig.router.core.open_commit.urgent)

    def is_committed_at_once(client: Connection, pid: int) -> bool:
        was_idle = rig.pump.idle
        rig.router.on_packet(client, decoded(mqtt.publish("t", b"x", 1, pid=pid)), rig.now())
        rig.pump.run(rig.now())
        return was_idle and not rig.pump.idle

    async def finish_commit(duration_ms: int) -> None:
        rig.later_ms += duration_ms
        await rig.until(lambda: rig.pump.idle)

    assert is_committed_at_once(first, 1)
    assert not is_committed_at_once(second, 1)
    await finish_commit(100)
    assert rig.router.acks_in_commits() == 1
    assert is_committed_at_once(first, 2)
    assert rig.router.awaiting_commit() == {"first", "second"}

    await finish_commit(100)
    assert not is_committed_at_once(first, 3)  # the second publisher stays silent
    rig.later_ms += GATHER_MS_MAX
    rig.pump.run(rig.now())
    assert rig.router.awaiting_commit() == {"first"}

    assert not is_committed_at_once(second, 2)
    await finish_commit(1)  # a fast disk, where the next commit follows without a wait
    assert rig.router.acks_in_commits() == 0
    await rig.close()


async def test_clock_stamp_is_repeated_after_a_failure_or_a_step_with_the_state_that_belongs_to_it(tmp_path):
    now, saves, dates = 1000, [], []
    driver = StoreDriver(lambda: now, Log(io.StringIO()))
    driver.before_stamp = lambda: saves.append(now)
    driver.rows_of_stamp.append(lambda utc_ms: dates.append(utc_ms) or {})
    answered = asyncio.Event()
    store = ReadOnlyStore(tmp_path / DATABASE, "test", driver.on_done, driver.on_read)
    driver.start(store, Router(Limits(), None, now, 1, FEATURES), answered.set)
    for waited, is_stepped in ((0, False), (RETRY_MS - 1, False), (1, False), (7, True)):
        now += waited
        if is_stepped:
            driver.stamp_now()
        answered.clear()
        driver.run(now)
        if not driver.idle:
            await answered.wait()
    assert saves == [1000, 1000 + RETRY_MS, 1007 + RETRY_MS]
    assert len(dates) == 3 and min(dates) > 10**12
