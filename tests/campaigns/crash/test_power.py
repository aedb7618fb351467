"""Power cuts and failing disks: acknowledged messages survive them, and no acknowledgement precedes its fsync.

FOREBAY_CUTS is the number of power cuts (default 8, full run 50). FOREBAY_FAILS is the number of disk calls to fail,
one per run, spread over the first 200 (default 6, full run 200). FOREBAY_SEED is the random seed.
"""

import os
import random
import shutil
import sqlite3
import time
from contextlib import closing
from pathlib import Path

import pytest

from gateway.broker.store.admin.queue_reader import waiting
from gateway.broker.store.db.compression import is_compressed
from gateway.broker.store.db.connection import DATABASE, JOURNAL
from gateway.broker.store.db.migrations import versions
from tests.campaigns.crash.powercut import MODES, rebuild
from tests.campaigns.crash.shimlog import Record, build_shim, early_acknowledgements, read_log, shim_env
from tests.campaigns.crash.stored import unsynced_messages
from tests.campaigns.crash.traffic import WITH_HISTORY, Traffic, deliveries, join, payload, verify
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import WireError
from tests.support.process.full_history import fill_history
from tests.support.process.harness import Broker
from tests.support.sparkplug import spb_bytes
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.plant import downgrade

CUTS = int(os.environ.get("FOREBAY_CUTS", "8"))
FAILS = int(os.environ.get("FOREBAY_FAILS", "6"))
SEED = int(os.environ.get("FOREBAY_SEED", "1"))
MUTANTS = Path(__file__).parent

pytestmark = pytest.mark.needs("cc")


@pytest.fixture(scope="module")
def shim(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_shim(tmp_path_factory.mktemp("shim"))


def record(shim: Path, directory: Path, batches: int, entry: tuple[str, ...]) -> tuple[Traffic, list[Record]]:
    """Run traffic on a broker whose I/O the shim logs, then kill the broker."""
    log = directory / "shim.log"
    env = shim_env(directory / "data", log=log, sync_delay_ms=3)
    with Broker(directory / "data", WITH_HISTORY, env=env, preload=[shim], entry=entry) as broker:
        fill_history(broker, 16_000)
        traffic = Traffic(broker)
        traffic.run(batches)
        broker.kill9()
        traffic.close()
    return traffic, read_log(log)


def early_answers(traffic: Traffic, records: list[Record]) -> list[str]:
    unsynced = unsynced_messages(records, traffic.marker)
    return unsynced + early_acknowledgements(records, None, set(traffic.ports.values()))


@pytest.mark.timeout(120 + 15 * CUTS)
def test_acknowledged_messages_survive_power_cuts(shim: Path, tmp_path: Path) -> None:
    traffic, records = record(shim, tmp_path, 5, ("-m", "gateway"))
    early = early_answers(traffic, records)
    assert not early, "\n".join(early[:20])
    ready = next(index for index, one in enumerate(records) if one.kind == "I" and one.port in traffic.ports.values())
    chance = random.Random(SEED)
    for turn in range(CUTS):
        upto, mode = chance.randint(ready, len(records)), MODES[turn % len(MODES)]
        rebuild(records, upto, tmp_path / f"cut{turn}", mode, chance)
        try:
            verify(traffic, records[:upto], tmp_path / f"cut{turn}")
        except (AssertionError, RuntimeError) as error:
            pytest.fail(f"seed {SEED}, cut {turn} ({mode}) behind record {upto} of {len(records)}: {error}")


def test_sparkplug_data_confirmed_by_a_pingresp_survives_a_power_cut(shim: Path, tmp_path: Path) -> None:
    """The collector is connected, so the broker defers its disk writes. The collector acknowledges no message."""
    log = tmp_path / "shim.log"
    env = shim_env(tmp_path / "data", log=log, sync_delay_ms=3)
    bodies = [spb_bytes.data(number) for number in range(1, 13)]
    with (
        Broker(tmp_path / "data", {"store.qos0_delay_ms": 500}, env=env, preload=[shim]) as broker,
        join(broker.port, "collector") as collector,
        Wire.connect(broker.port, "node") as node,
    ):
        collector.subscribe("spBv1.0/g/NDATA/e", qos=1)
        for count, body in enumerate(bodies, 1):
            node.publish("spBv1.0/g/NDATA/e", body)
            if count % 4 == 0:
                node.send(mqtt.frame(mqtt.PINGREQ << 4, b""))
                node.expect(mqtt.PINGRESP)
        broker.kill9()
    records = read_log(log)
    rebuild(records, len(records), tmp_path / "cut", "drop", random.Random(SEED))
    with Broker(tmp_path / "cut") as broker:
        assert deliveries(broker, "collector") == bodies


@pytest.mark.timeout(120 + 15 * CUTS)
@pytest.mark.parametrize("release", [3, 4])
def test_data_survives_power_cuts_during_the_store_migration(shim: Path, tmp_path: Path, release: int) -> None:
    """The migration adds new tables, the new format and a journal to a store from an earlier release. After a power
    cut, that release either reads everything or refuses the store.
    """
    base, data, log = tmp_path / "base", tmp_path / "data", tmp_path / "shim.log"
    backlog = [payload("old", number) for number in range(20)]
    with Broker(base) as broker:
        with join(broker.port, "old") as wire:
            wire.subscribe("old", qos=1)
        with Wire.connect(broker.port, "p") as wire:
            for one in backlog:
                wire.publish_done("old", one)
        assert broker.sigterm() == 0
    downgrade(base / DATABASE, release)
    shutil.copytree(base, data)
    with Broker(data, env=shim_env(data, log=log), preload=[shim]) as broker:
        traffic = Traffic(broker)
        traffic.run(1)
        broker.kill9()
        traffic.close()
    records, chance, seen = read_log(log), random.Random(SEED), set()
    syncs = [at for at, one in enumerate(records) if one.kind == "F" and one.path.startswith(DATABASE)]
    points = [at + done for at in syncs[:14] for done in (0, 1)] + chance.sample(range(len(records)), CUTS)
    for turn, upto in enumerate([*points, len(records)]):
        cut = tmp_path / f"cut{turn}"
        rebuild(records, upto, cut, MODES[turn % len(MODES)], chance, base)
        with closing(sqlite3.connect(shutil.copytree(cut, tmp_path / f"copy{turn}") / DATABASE)) as db:
            schema, min_reader = versions(db)
            compressed = any(is_compressed(row) for (row,) in db.execute("SELECT records FROM segment"))
        assert min_reader == 5 or not (compressed or (cut / (DATABASE + JOURNAL)).exists())
        seen.add((schema, min_reader))
        with closing(Opened(cut / DATABASE, durability="os")) as store:
            assert not store.snapshot.damage, (SEED, turn)
            assert [one.message.payload for one in waiting(cut / DATABASE, "old")] == backlog
    assert seen == {*((schema, release) for schema in range(release, 6)), (5, 5)}
    verify(traffic, records, cut)


@pytest.mark.parametrize("mutant", ["mutant_no_sync.py", "mutant_early_ack.py"])
def test_a_broker_that_acknowledges_too_early_is_caught(shim: Path, tmp_path: Path, mutant: str) -> None:
    traffic, records = record(shim, tmp_path, 2, (str(MUTANTS / mutant),))
    early = early_answers(traffic, records)
    assert len(early) > 10
    first = int(early[0].split()[1].rstrip(":"))
    rebuild(records, first + 1, tmp_path / "cut", "drop", random.Random(1))
    with pytest.raises((AssertionError, RuntimeError)):
        verify(traffic, records[: first + 1], tmp_path / "cut")


def publish_all(broker: Broker, count: int) -> None:
    """Publish until everything is acknowledged, reconnecting after any failure."""
    acknowledged: set[int] = set()
    for _ in range(20):
        if not broker.running():
            broker.env = {}
            broker.preload = []
            broker.start()
        try:
            with join(broker.port, "p") as wire:
                for pid in range(1, count + 1):
                    if pid not in acknowledged:
                        wire.publish("t/p", payload("p", pid), 1, dup=True, pid=pid)
                while len(acknowledged) < count:
                    packet = wire.recv_packet()
                    assert packet.type == mqtt.PUBACK and packet["code"] < 0x80, packet
                    acknowledged.add(packet["pid"])
                return
        except WireError, OSError:
            time.sleep(0.1)
    raise AssertionError(f"only {sorted(acknowledged)} of {count} acknowledged")


@pytest.mark.timeout(120 + 30 * FAILS)
@pytest.mark.parametrize("half", range(2))
def test_failure_of_any_disk_call_loses_no_acknowledged_message(shim: Path, tmp_path: Path, half: int) -> None:
    """Each disk call fails in turn. Either the start is refused, or nothing is lost."""
    chance = random.Random(SEED)
    numbers = range(1, 201) if FAILS >= 200 else sorted(chance.sample(range(1, 201), FAILS))
    for number in numbers[half::2]:
        data = tmp_path / f"fail{number}"
        errno = "EIO" if number % 2 else "ENOSPC"
        log = tmp_path / f"fail{number}.shim"
        broker = Broker(data, WITH_HISTORY, env=shim_env(data, fail_at=number, errno=errno, log=log), preload=[shim])
        try:
            broker.start()
        except RuntimeError:
            assert len([line for line in broker.log().splitlines() if "Traceback" in line]) == 0, broker.log()
            broker.env, broker.preload = {}, []
            broker.start()
        with broker:
            with join(broker.port, "away") as wire:
                wire.subscribe("t/#", qos=1)
            for part in range(1, 6):
                publish_all(broker, 8 * part)
            broker.kill9()
            broker.env, broker.preload = {}, []
            broker.start()
            seen = deliveries(broker, "away")
            lost = [pid for pid in range(1, 41) if payload("p", pid) not in seen]
            assert not lost, f"call {number} ({errno}): {lost} lost\n{broker.log()[-2000:]}"


def test_full_disk_delays_acknowledgements_until_it_recovers(shim: Path, tmp_path: Path) -> None:
    data, full = tmp_path / "data", tmp_path / "full"
    env = shim_env(data, fail_while=full, errno="ENOSPC", fail_op="write")
    with Broker(data, env=env, preload=[shim]) as broker, join(broker.port, "away") as away:
        away.subscribe("t/#", qos=1)
        with Wire.connect(broker.port, "live") as live, join(broker.port, "p") as publisher:
            live.subscribe("live")
            away.close()
            publisher.publish_done("t/p", b"before")
            full.touch()
            pid = publisher.publish("t/p", b"during", 1)
            publisher.expect_nothing(1)
            with Wire.connect(broker.port, "other") as other:
                other.publish("live", b"QoS 0 goes on")
                live.expect(mqtt.PUBLISH, payload=b"QoS 0 goes on")
            full.unlink()
            publisher.expect(mqtt.PUBACK, pid=pid)
            publisher.publish_done("t/p", b"after")
        broker.kill9()
        broker.env, broker.preload = {}, []
        broker.start()
        assert deliveries(broker, "away") == [b"before", b"during", b"after"]
