"""Power cuts and failing disk calls, while the history of release 0.5.0 is moved and new messages are written.

FOREBAY_CUTS and FOREBAY_FAILS are the numbers of trials, and FOREBAY_SEED chooses them.
"""

import os
import random
import shutil
import time
from unittest import mock

import pytest

from gateway.broker.history.reader import Reading, Selection
from tests.campaigns.crash.powercut import MODES, rebuild
from tests.campaigns.crash.shimlog import build_shim, read_log, shim_env
from tests.compat.release import extract
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.full_history import ARCHIVE, TOPIC, declaring, history_of
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.needs("cc")

CUTS = int(os.environ.get("FOREBAY_CUTS", "5"))
FAILS = int(os.environ.get("FOREBAY_FAILS", "4"))
SEED = int(os.environ.get("FOREBAY_SEED", "1"))
OLD, NEW = 40, 20
SETTINGS = declaring() | {"store.max_bytes": "4MiB"}


def payload(number):
    return b"%04d" % number + random.Random(number).randbytes(16_000)


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    """The data folder of 0.5.0, with a history."""
    folder = tmp_path_factory.mktemp("history")
    with Broker(folder / "base", SETTINGS, root=extract(tmp_path_factory.mktemp("release"), "0.5.0")) as broker:
        with Wire.connect(broker.port, ARCHIVE, clean=False) as archive, Wire.connect(broker.port, "plc") as plc:
            archive.subscribe(TOPIC, qos=1)
            for number in range(OLD):
                plc.publish_done(TOPIC, payload(number))
                archive.take(1)
            archive.ping()
        assert broker.sigterm() == 0
    return folder / "base"


def virtual_gateway(folder):
    (folder / "forebay.toml").write_text(f"""\
data_dir = "{folder / "data"}"
store = {{ max_bytes = "4MiB" }}
collector = {declaring()["collector"]}
""")
    return VirtualGateway(folder, time.time_ns() // 10**6 + 100_000)


def kept_after_a_restart(folder):
    with virtual_gateway(folder) as gateway:
        gateway.collector(ARCHIVE, TOPIC)
        time.sleep(10)
        assert not gateway.ask("history")["moving"]
    reading = Reading(folder / "data", Selection())
    payloads = [stored.message.payload for stored in reading]
    assert reading.unread() == []
    assert payloads == [payload(number) for number in range(len(payloads))]
    return len(payloads)


@pytest.mark.timeout(120 + 15 * CUTS)
def test_power_cuts_lose_neither_the_old_history_nor_a_backlog(base, tmp_path):
    data, log = shutil.copytree(base, tmp_path / "data"), tmp_path / "shim.log"
    with Broker(data, SETTINGS, env=shim_env(data, log=log), preload=[build_shim(tmp_path)]) as broker:
        with Wire.connect(broker.port, "plc") as plc:
            for number in range(OLD, OLD + NEW):
                plc.publish_done(TOPIC, payload(number))
        wait_for(lambda: not history_of(broker)["moving"], "the history is moved")
        assert broker.sigterm() == 0
    records, chance = read_log(log), random.Random(SEED)
    points = [at + 1 for at, record in enumerate(records) if record.path.startswith("history")]
    for turn, upto in enumerate(chance.sample(points, min(CUTS, len(points)))):
        rebuild(records, upto, tmp_path / f"cut{turn}/data", MODES[turn % len(MODES)], chance, base)
        acknowledged = sum(record.kind == "A" and record.number == mqtt.PUBACK for record in records[:upto])
        assert kept_after_a_restart(tmp_path / f"cut{turn}") >= OLD + acknowledged, (turn, records[upto - 1][:3])


def failing_call(name, number):
    """Make one call of a function of ``os`` on the history's files fail."""
    real, calls = getattr(os, name), iter(range(10**6))

    def call(target, *more, **options):
        path = os.readlink(f"/proc/self/fd/{target}") if isinstance(target, int) else str(target)
        if "/data/history" in path and next(calls) == number:
            raise OSError(5, "Input/output error")
        return real(target, *more, **options)

    return mock.patch.object(os, name, call)


@pytest.mark.timeout(120 + 15 * FAILS)
def test_no_failing_call_loses_history(base, tmp_path):
    calls = [(name, number) for name in ("open", "pwrite", "fdatasync", "fsync", "replace") for number in range(16)]
    for name, number in random.Random(SEED).sample(calls, min(FAILS, len(calls))):
        folder = shutil.copytree(base, tmp_path / f"{name}{number}/data").parent
        with failing_call(name, number), virtual_gateway(folder) as gateway:
            gateway.collector(ARCHIVE, TOPIC)
            plc = gateway.wire("plc")
            for new in range(OLD, OLD + NEW):
                plc.publish_done(TOPIC, payload(new))
            time.sleep(2)
            gateway.machine.skip(60)
            time.sleep(8)
        assert kept_after_a_restart(folder) == OLD + NEW, (name, number)


def test_move_needs_no_room_for_a_second_copy(base, tmp_path):
    shutil.copytree(base, tmp_path / "data")
    limit = (base / "forebay.db").stat().st_size * 11 // 10
    with mock.patch.dict(os.environ, FOREBAY_STORE_MAX_BYTES=str(limit)):
        assert kept_after_a_restart(tmp_path) == OLD
