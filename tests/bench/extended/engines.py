"""Compare the APPLICATION log engines for publishing and draining."""

import os
import tempfile
from pathlib import Path
from typing import Final

from gateway.broker_access.control_client import ask
from tests.bench.extended.applications import APPLICATIONS, GROUP, PAYLOAD_BYTES, WINDOW
from tests.bench.measuring import Bench, Figures
from tests.bench.workloads import FOREBAY
from tests.support.peers.engines import KINDS, EngineRig, engine_rig
from tests.support.peers.kafka import Kafka
from tests.support.process.harness import Broker, Server, process_cpu_s
from tests.support.process.waiting import wait_for

START_S: Final = 60
TRICKLE: Final = {
    "publishers": 1,
    "first": 100,
    "rate": 10,
    "calm": 1,
}  # beside the drain, so that the load has a publisher


def measure(bench: Bench, count: int) -> Figures:
    """Return for each engine its messages/s and, per message, the CPU microseconds of gateway and engine and the bytes
    written. For an unavailable engine, "why" has the reason.
    """
    found: Figures = {}
    for kind in KINDS:
        with tempfile.TemporaryDirectory(dir=bench.directory, ignore_cleanup_errors=True) as folder:
            rig, why = engine_rig(kind, Path(folder))
            if rig is None:
                found[kind] = {"why": why}
                continue
            for server in servers(rig):
                if isinstance(server, Kafka):
                    server.quick = False  # as one that serves for long
            rig.start()
            try:
                found[kind] = one(bench, rig, count)
            finally:
                rig.kill9()
                rig.close()
    return found


def one(bench: Bench, rig: EngineRig, count: int) -> Figures:
    with bench.serving(FOREBAY, {**rig.settings(), **APPLICATIONS}, WINDOW) as broker:
        wait_up(broker)
        before = used(rig)
        put = bench.run_load(
            broker,
            {"qos": 1, "payload": PAYLOAD_BYTES, **GROUP, "away": 1, "messages": count, "warm_ms": 0, "order": 1},
        )
        between = used(rig)
        got = bench.run_load(
            broker,
            {
                "qos": 1,
                "payload": PAYLOAD_BYTES,
                "collectors": 1,
                "resume": 1,
                "messages": count,
                "warm_ms": 0,
                **TRICKLE,
            },
        )
        after = used(rig)
        return {
            "publish_rate": put["messages"] / put["seconds"],
            "publish_cpu_us": 1e6 * put["cpu_s"] / count,
            "publish_engine_cpu_us": 1e6 * (between[0] - before[0]) / count,
            "publish_written": (put["written"] + between[1] - before[1]) / count,
            "drain_rate": got["messages"] / got["seconds"],
            "drain_cpu_us": 1e6 * got["cpu_s"] / count,
            "drain_engine_cpu_us": 1e6 * (after[0] - between[0]) / count,
            "rss": broker.rss_bytes(),
            "engine_rss": sum(server.rss_bytes() for server in servers(rig)),
        }


def wait_up(broker: Server) -> None:
    """Wait until the engine is connected, since earlier messages are queued locally. Raises TimeoutError."""
    assert isinstance(broker, Broker)
    path = broker.data_dir / "control.sock"
    wait_for(lambda: ask(path, {"cmd": "status"})["engine"].get("state", "up") == "up", timeout_s=START_S)


def servers(rig: EngineRig) -> list[Server]:
    return list(rig.servers)


def used(rig: EngineRig) -> tuple[float, int]:
    """Return the CPU seconds and disk bytes written by the engine's servers so far."""
    return sum(process_cpu_s(one.pid) for one in servers(rig)), sum(written(one.pid) for one in servers(rig))


def written(pid: int) -> int:
    if not os.access(f"/proc/{pid}/io", os.R_OK):
        return 0
    lines = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(lines["write_bytes"])
