"""Plant traffic through the broker alone, beside mosquitto or nats-server. Broker and load have a core each."""

import dataclasses
import functools
import subprocess
import tempfile
import time
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

from gateway.broker_access.control_client import ask
from gateway.common.auth.passwords import Passwords
from gateway.common.system.boards import board
from gateway.common.system.commit_pacer import earned_per_s
from gateway.manage.commission import sizing
from gateway.manage.commission.queued_load import ENTRY_BYTES
from tests.bench.comparison import PEER, Benchmark, Figure, Values, in_turns
from tests.bench.measuring import cores, pinned
from tests.bench.plant.load import COLLECTOR, Load, Shape
from tests.bench.workloads import FOREBAY, MOSQUITTO
from tests.support.peers.engines import NatsServer, nats_binary
from tests.support.process.harness import Broker, Mosquitto, Server, free_port

PI: Final = "pi-4"
SPENT: Final = "pi-4, spent"
NATS: Final = "nats-server"
INTERVAL: Final = "pi-4, retained interval"
_BOARDS: Final = {
    FOREBAY: {},
    PI: {"board": "pi-4"},
    SPENT: {"board": "pi-4", "store.wear_allowance": 0},
    INTERVAL: {"board": "pi-4", "store.retained_interval": "10s"},
}


class Row(NamedTuple):
    name: str
    shape: Shape
    figures: tuple[Figure, ...] = ()
    seconds: float = 0
    peer: str = ""
    board: str = FOREBAY
    rounds: int = 1  # rows that count bytes run once, and long enough to include checkpoints
    warm_s: float = 1


def _cpu(over_peer: float | None = None) -> Figure:
    return Figure("cpu_us", "CPU µs per message", over_peer, PEER)


def _rate(over_peer: float | None = None) -> Figure:
    return Figure("rate", "Messages/s", over_peer, PEER, is_rate=True)


def _written(most: float) -> Figure:
    return Figure("written", "Bytes written per message", most, noise=50)


def _day_gb(most: float) -> Figure:
    return Figure("day_gb", "GB written a day", most, noise=0.1)


_STORED: Final = Figure("stored", "Bytes stored per message", 350)
_DELAY: Final = Figure("delay_ms", "Mean ms from device to collector", noise=10)
_DRAIN: Final = Figure("drain", "Messages/s out of a backlog", is_rate=True)
_SIZE_ERROR: Final = Figure("size_error", "Error of `forebay size`, %", 25, noise=25)
_ALLOWANCE_GB: Final = earned_per_s(board(PI)) * 86_400 / 1e9

_JSON: Final = Shape(100, 2000, 20)
_SPARKPLUG: Final = Shape(50, 500, sparkplug=True)
_BATCHING: Final = Shape(10, 100, declared=True, batch_s=10)
# Its journal is flushed only every five minutes, so a short run would miss what the history writes.
_QOS0_BATCHING: Final = _BATCHING._replace(topics=20, qos0=True, history=False)
ROWS: Final = (
    Row("spb", _SPARKPLUG, (_cpu(1.25),), 4, MOSQUITTO, rounds=3),
    Row("spb-declared", _SPARKPLUG._replace(declared=True), (_cpu(1.45), _DELAY), 4, MOSQUITTO, rounds=3),
    Row("spb-away", _SPARKPLUG._replace(away=True), (_cpu(), _STORED, _written(1259)), 20, MOSQUITTO),
    Row("json", _JSON, (_cpu(1.15),), 4, MOSQUITTO, rounds=3),
    Row("tls", _JSON._replace(tls=True), (_cpu(),), 4, MOSQUITTO, rounds=3),
    Row("away-1", Shape(1, away=True), (_rate(), _written(5500)), 2, NATS, rounds=3, warm_s=0.3),
    Row("away-50", Shape(50, away=True), (_rate(13),), 2, NATS, rounds=3, warm_s=0.3),
    Row("drain", Shape(50, away=True), (_DRAIN,), 2, MOSQUITTO, rounds=3, warm_s=0.3),
)
# These count the writes of rare events, so they take minutes, and run only when they are named.
LONG_ROWS: Final = (
    Row("spb-slow", Shape(20, 10, sparkplug=True), (_day_gb(0.5),), 62, board=PI, warm_s=4),
    # The next two start once a new store has made its first dictionaries. spb-batch fills the journal twice.
    Row("qos0-batch", _QOS0_BATCHING, (_day_gb(_ALLOWANCE_GB), _SIZE_ERROR), 62, board=PI, warm_s=80),
    Row("spb-batch", _BATCHING._replace(sparkplug=True), (_SIZE_ERROR,), 160, board=PI, warm_s=30),
    Row("retained", Shape(100, 1000, 20, retain=True), (_cpu(), _written(600)), 30, MOSQUITTO, SPENT, warm_s=3),
    Row("retained-1", Shape(1, topics=2000, retain=True), (_written(5500),), 5),
    Row("retained-100", Shape(100, 100, 20, retain=True), (_day_gb(1),), 60, board=INTERVAL, warm_s=3),
)


def certificate(folder: Path) -> tuple[Path, Path]:
    cert, key = folder / "cert.pem", folder / "key.pem"
    line = ["openssl", "req", "-x509", "-nodes", "-days", "365", "-subj", "/CN=bench", "-newkey", "rsa:2048"]
    subprocess.run([*line, "-out", cert, "-keyout", key], check=True, capture_output=True)
    return cert, key


def server(name: str, folder: Path, shape: Shape) -> tuple[Server, int]:
    """Return a broker that is not started yet, and its port for the load."""
    port, tls = free_port(), shape.tls
    cert, key = certificate(folder) if tls else (None, None)
    if name == NATS:
        return NatsServer(folder / "data", lines=f'mqtt {{ listen: "127.0.0.1:{port}" }}'), port
    if name == MOSQUITTO:
        lines = {"persistence": True, "queue_qos0_messages": True, "max_inflight_messages": 32, "log_type": "error"}
        lines["max_queued_messages"] = 0
        return Mosquitto(folder / "data", lines | ({"certfile": cert, "keyfile": key} if tls else {}), port=port), port
    secure = {"listeners.tls": f"127.0.0.1:{port}", "tls.cert": cert, "tls.key": key} if tls else {}
    declared = declare(folder / "data", shape) if shape.declared else {}
    if shape.declared and not shape.history:
        declared["application_log.history"] = "off"
    return Broker(folder / "data", _BOARDS[name] | secure | declared, port=None if tls else port), port


def declare(data: Path, shape: Shape) -> dict[str, str]:
    """Create the collector's user, and return the settings of a new declaration."""
    data.mkdir()
    Passwords(data / "passwd").add(COLLECTOR, COLLECTOR.encode())
    keys = "queue_qos0 = true, keep_queue = true"
    return {
        "collector": f'[{{ name = "{COLLECTOR}", topics = ["{shape.filter}"], {keys} }}]',
        "client_type": f"{COLLECTOR}=application",
    }


def predicted_bytes_s(broker: Server, shape: Shape, payload: float) -> float:
    """Return the writes that ``forebay size --batching`` predicts, with the compression that the store reports."""
    share = ask(broker.data_dir / "control.sock", {"cmd": "status"})["store"]["stored_share"] or 1
    load = sizing.Load(rate=shape.rate, payload=payload, prompt=False, sparkplug=shape.sparkplug, qos0=shape.qos0)
    compression = sizing.measured_compression(load, board(PI), share * (payload + load.topic + ENTRY_BYTES))
    sized = sizing.size(dataclasses.replace(load, compression=compression), board(PI))
    return sized.written_s_online + (sized.history_written_s if shape.history else 0)


def usage(pid: int) -> tuple[float, int]:
    """Return the CPU seconds of a process with its threads, and the bytes that it has sent to the disk."""
    io = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return time.clock_gettime(~pid << 3 | 2), int(io["write_bytes"])  # the id that clock_getcpuclockid() returns


def stored_bytes(folder: Path) -> int:
    """Return the space of a data folder, without Forebay's fixed reserve for a full disk."""
    return sum(one.stat().st_blocks * 512 for one in folder.rglob("*") if one.is_file() and one.suffix != ".spare")


def connected(port: int, broker: Server, shape: Shape, seconds: float) -> Load:
    """Connect, with brief retries because nats-server opens its MQTT port last."""
    for _ in range(100):
        try:
            return Load(port, shape, seconds)
        except ConnectionRefusedError:
            time.sleep(0.05)
    raise RuntimeError(f"the broker does not listen:\n{broker.log()}")


def measure(row: Row, name: str, build: Path | None = None) -> Values:
    """Run a row once against a fresh broker; the figures are per message."""
    seconds = row.seconds
    with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder:
        broker, port = server(name, Path(folder), row.shape)
        if build is not None:
            broker.root, broker.cli = build, True
        with pinned(cores()[0]):
            broker.start()
        warm_s = min(row.warm_s, 2 * seconds)
        with broker, closing(connected(port, broker, row.shape, warm_s + seconds)) as load, pinned(cores()[1]):
            load.run(warm_s)
            load.confirm()
            warm, (cpu_s, written), began = load.sent, usage(broker.pid), time.monotonic()
            load.run(seconds)
            passed, (cpu_end_s, written_end) = time.monotonic() - began, usage(broker.pid)
            load.confirm()
            predicted = predicted_bytes_s(broker, row.shape, load.payload_bytes) if row.shape.batch_s else 0
            drain = load.drain() if _DRAIN in row.figures else 0
            load.close()
            broker.sigterm()
        count = load.sent - warm
        return {
            "rate": count / passed,
            "cpu_us": (cpu_end_s - cpu_s) / count * 1e6,
            "written": (written_end - written) / count,
            "day_gb": (written_end - written) / passed * 86_400 / 1e9,
            "size_error": 100 * abs(predicted * passed / max(written_end - written, 1) - 1),
            "stored": stored_bytes(broker.data_dir) / load.sent,
            "delay_ms": 1000 * load.delay_s / load.sent,
            "drain": drain,
        }


def measure_peer(row: Row) -> Values:
    """Return no figures if nats-server is the peer, and cannot be built here."""
    return {} if row.peer == NATS and not nats_binary()[0] else measure(row, row.peer)


def benchmark_of(row: Row) -> Benchmark:
    peer = functools.partial(measure_peer, row) if row.peer else None
    play = in_turns(functools.partial(measure, row, row.board), peer)
    return Benchmark(row.name, play, row.figures, row.peer, row.rounds)


BENCHMARKS: Final = [benchmark_of(row) for row in ROWS]
LONG_BENCHMARKS: Final = [benchmark_of(row) for row in LONG_ROWS]
