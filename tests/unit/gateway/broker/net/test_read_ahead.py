"""A flood is read ahead within shared limits, loses nothing, and gets one PINGRESP for each PINGREQ."""

import asyncio
import errno
import functools
import os
import random
import socket
from types import SimpleNamespace

import pytest

from gateway.broker.core.session.takeover import WAIT_MS
from gateway.broker.net.spool import BLOCK_BYTES, Spool, SpoolJob
from gateway.broker.services.replay.link import Link
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.net.slow_loop import SlowLoop, buffer_of
from tests.unit.gateway.broker.net.stepped_loop import PING, PONG

pytestmark = pytest.mark.both_builds

MEMORY_BYTES, SPOOL_BYTES, READ_BYTES = 12 * BLOCK_BYTES, 16 * BLOCK_BYTES, 20_000


class SpooledLoop(SlowLoop):
    """Small limits, and a real spool whose jobs run between the turns, unless the card pauses."""

    def __init__(self, folder, min_free_bytes=0, **limits):
        self.jobs, self.card_pauses = [], False
        super().__init__(**limits)
        self.space = self.turn.read_ahead
        self.space.kept_bytes, self.space.memory_bytes_max = 2 * BLOCK_BYTES, MEMORY_BYTES
        spool = self.space.spool = Spool(folder, min_free_bytes, SPOOL_BYTES)
        spool.start = lambda job, on_done: self.jobs.append((spool.prepare(job), on_done))

    def step(self):
        if self.jobs and not self.card_pauses:
            work, on_done = self.jobs.pop()
            on_done(work())
            self.turn.touch()
        return super().step()

    def finish(self):
        super().finish()
        while self.jobs and not self.card_pauses:
            super().finish()

    def stalled_device(self, name="d", **keys):
        """Return a device whose flood waits for a commit until ``commit``."""
        self.leave_collector()
        device = self.device(name, **keys)
        self.commits = False
        return device

    def commit(self):
        self.commits = True
        self.turn.touch()
        self.finish()

    def offer(self, device, data):
        """Pass data for as long as the connection is read, and return the rest."""
        connection, transport = device
        while data and transport.is_reading():
            connection.data_received(data[:READ_BYTES])
            data = data[READ_BYTES:]
            self.step()
        return data

    def send_all(self, device, data):
        while data := self.offer(device, data):
            self.step()
        self.finish()

    def is_empty(self):
        return (self.space.memory_bytes, self.space.spool.free_slots() * BLOCK_BYTES) == (0, SPOOL_BYTES)


def stalling(folder, **keys):
    return SpooledLoop(folder, pending_bytes_max=30_000, upgrade_qos=True, **keys)


@pytest.mark.parametrize("disk", ["works", "pauses", "is full", "fails"])
def test_beyond_the_limits_the_sender_is_held_and_loses_nothing(tmp_path, disk):
    loop = stalling(tmp_path / "missing" if disk == "fails" else tmp_path, min_free_bytes=(disk == "is full") << 60)
    device, data = loop.stalled_device(), buffer_of("d", 10_000)
    loop.card_pauses = disk == "pauses"
    rest = loop.offer(device, data)
    limit = MEMORY_BYTES + SPOOL_BYTES * (disk == "works")
    assert limit <= len(data) - len(rest) <= limit + 3 * READ_BYTES
    loop.card_pauses = False
    loop.commit()
    loop.send_all(device, rest)
    assert loop.numbers_of("d") == list(range(10_000)) and loop.drops() == {}
    assert loop.is_empty() and not list(tmp_path.iterdir())


@pytest.mark.parametrize("seed", range(3))
def test_floods_that_share_the_limits_keep_their_order_and_get_each_ping_answered_once(tmp_path, seed):
    chance, loop = random.Random(seed), SpooledLoop(tmp_path)
    devices = [loop.device(f"d{n}", keepalive=5) for n in range(4)]
    rests = [b"".join(buffer_of(f"d{n}", 100, 100 * part) + PING for part in range(25)) for n in range(4)]
    while any(rests):
        for n, (connection, transport) in enumerate(devices):
            if rests[n] and transport.is_reading():
                size = chance.randrange(1, 60_000)
                connection.data_received(rests[n][:size])
                rests[n] = rests[n][size:]
        loop.card_pauses = chance.random() < 0.5
        loop.tick(chance.random() < 0.2)
        loop.step()
    loop.card_pauses = False
    loop.finish()
    for n, (_, transport) in enumerate(devices):
        assert loop.numbers_of(f"d{n}") == list(range(2500))
        assert b"".join(transport.writes) == PONG * 25
    assert loop.is_empty() and loop.drops() == {}


@pytest.mark.parametrize("messages_before", [400, 5000])
def test_a_ping_behind_waiting_messages_is_answered_after_a_fifth_of_the_keep_alive(tmp_path, messages_before):
    loop = stalling(tmp_path)
    device = _, transport = loop.stalled_device(keepalive=20)
    assert not loop.offer(device, buffer_of("d", messages_before) + PING + mqtt.publish("plant/x", PING * 9))
    loop.tick(2)
    assert not transport.writes
    loop.tick(30)
    assert transport.writes == [PONG]
    loop.commit()
    assert transport.writes == [PONG] and len(loop.seen) == messages_before + 1


@pytest.mark.parametrize("seed", range(3))
async def test_a_flooded_gateway_gives_a_replay_no_proof_of_what_a_crash_would_lose(tmp_path, seed):
    chance, loop = random.Random(seed), stalling(tmp_path)
    connection, transport = loop.stalled_device("edge", keepalive=5)
    flood, sent, stored, proofs = loop.device("flood"), [], [], []
    apply = loop.store.apply
    loop.store.apply = lambda batch: (stored.append(bytes(batch.records).count(b"replayed")), apply(batch))
    link = Link(4, lambda: loop.now, lambda *_: None)
    link.keep_alive_ms = 5000
    link.connection_made(SimpleNamespace(write=connection.data_received, is_closing=lambda: False))

    def on_answer(count, pinged_at):
        proofs.append((link.is_proof(loop.now - pinged_at), sum(stored) >= count))

    for second in range(40):
        loop.commits = second // 5 % 2 == 0
        loop.offer(flood, buffer_of("flood", 100))
        sent.append(chance.choice([1, 1, 150]))
        link.publish([("plant/edge", b"replayed" + bytes(100))] * sent[-1])
        link.ping(functools.partial(on_answer, sum(sent)))
        for _ in range(chance.randrange(1, 12)):
            loop.step()
            link.data_received(b"".join(transport.writes))
            transport.writes.clear()
        loop.tick(1)
    loop.commit()
    assert {(True, True), (False, False)} <= set(proofs) and (True, False) not in proofs


@pytest.mark.parametrize("is_read_in_time", [True, False])
def test_output_waits_while_the_socket_of_a_flood_has_input(tmp_path, is_read_in_time):
    loop = stalling(tmp_path)
    device = connection, transport = loop.stalled_device(keepalive=20)
    transport.socket, sender = socket.socketpair()
    with transport.socket, sender:
        loop.offer(device, buffer_of("d", 2000) + PING)
        sender.sendall(buffer_of("d", 1, 2000))
        loop.tick(6)
        assert not transport.writes
        if is_read_in_time:
            connection.data_received(transport.socket.recv(1000))
        else:
            loop.tick(4)
            loop.turn.sweep(loop.now)
        loop.finish()
        assert transport.writes == [PONG] and not loop.turn.withholding
        loop.commit()


def test_a_closed_sender_is_handled_to_its_end_although_a_rate_limit_pauses_it(tmp_path):
    loop = SpooledLoop(tmp_path, client_rate_on=True, client_rate=[(1500, 1)])
    connection, _ = loop.device("d")
    for first in range(0, 6000, 1500):
        connection.data_received(buffer_of("d", 1500, first))
    connection.connection_lost(None)
    while len(loop.router.clients()) > 1:
        loop.tick(1)
        loop.finish()
    assert loop.numbers_of("d") == list(range(6000)) and loop.drops() == {}


def test_a_returning_client_is_refused_rather_than_lose_what_was_read_ahead(tmp_path):
    loop = stalling(tmp_path)
    device = loop.stalled_device()
    loop.offer(device, buffer_of("d", 5000))
    again, to_again = loop.open()
    again.data_received(mqtt.connect("d", 4))
    loop.finish()
    loop.tick(WAIT_MS // 1000 + 1)
    assert to_again.writes == [b"\x20\x02\0\x03"]
    loop.commit()
    assert loop.numbers_of("d") == list(range(5000)) and loop.drops() == {}


def test_what_a_stop_leaves_in_the_spool_is_counted(tmp_path):
    loop = stalling(tmp_path)
    loop.offer(loop.stalled_device(), buffer_of("d", 5000))
    loop.router.begin_wind_down(loop.now)
    assert not loop.router.is_wound_down(loop.now)
    loop.router.shutdown(loop.now)
    loop.turn.touch()
    loop.finish()
    assert loop.router.messages_received() + loop.drops()["backpressure"] == 5000 and loop.is_empty()


def test_an_unreadable_spool_closes_the_connection_and_passes_on_nothing_behind_the_hole(tmp_path, monkeypatch):
    def fail(*_):
        raise OSError(errno.EIO, "Input/output error")

    loop = stalling(tmp_path)
    device = _, transport = loop.stalled_device()
    loop.offer(device, buffer_of("d", 5000))
    monkeypatch.setattr(os, "pread", fail)
    loop.commit()
    numbers = loop.numbers_of("d")
    assert numbers == list(range(len(numbers))) and len(numbers) < 5000
    assert (transport.closed or transport.ended) and loop.is_empty() and not loop.faults
    assert "the disk has lost input" in " ".join(loop.router.take_log())


async def test_the_thread_of_the_spool_returns_the_blocks_and_keeps_none(tmp_path):
    spool, block, results = Spool(tmp_path, 0), os.urandom(BLOCK_BYTES), []

    async def run(job):
        done = asyncio.get_running_loop().create_future()
        spool.start(job, lambda result: (results.append(result), done.set_result(list(result.blocks))))
        return await done

    slot = spool.take_slot()
    await run(SpoolJob([(slot, block)], []))
    assert await run(SpoolJob([], [slot])) == [block]
    spool.release_slot(slot)
    await run(SpoolJob([], []))
    assert results == [(True, [])] * 3 and not spool.needs_clearing()


def test_a_client_is_not_read_ahead_before_it_has_logged_in(tmp_path):
    loop = SpooledLoop(tmp_path)
    loop.admit = False
    device = loop.open()
    assert loop.offer(device, mqtt.connect("d", 4) + buffer_of("d", 1000)) and loop.space.memory_bytes == 0
