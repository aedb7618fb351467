"""Measure how a Sparkplug uplink catches up after an outage, with live_first, while its nodes keep publishing.

The backlog is published at full speed, and max_rate is unlimited. The central broker is mosquitto, and the host only
counts what it receives.
"""

import json
import socket
import threading
import time
from pathlib import Path
from typing import Final, final

from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode_publish
from gateway.mqtt.packets import Publish
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.bench.measuring import Bench, Figures, cores, pinned
from tests.bench.workloads import FOREBAY
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Mosquitto, Server, free_port
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.spb_bytes import number, varint

NODES: Final = 200
METRICS: Final = 30
RATE: Final = 1000  # messages/s of all nodes
TIMEOUT_S: Final = 900
STALL_S: Final = 60  # without progress: mosquitto has dropped messages, and this host requests no rebirth
_PLACEHOLDER: Final = 1_700_000_000_000  # a timestamp that takes as many bytes as the real ones


@final
class Nodes:
    """Simulated edge nodes. Each message has its number as the value of its first metric."""

    def __init__(self, port: int, count: int) -> None:
        self.published = 0
        self._wires = [Wire.connect(port, f"n{n}", keepalive=0) for n in range(count)]
        self._seqs = [2] * count
        rest = [Pb.Metric(alias=n, timestamp=_PLACEHOLDER, double_value=n / 7) for n in range(2, METRICS + 1)]
        self._rest = Pb(timestamp=_PLACEHOLDER, metrics=rest).SerializeToString()
        for n, wire in enumerate(self._wires):
            now = utc_ms()
            own = [Pb.Metric(name="bdSeq", datatype=4, long_value=0)]
            born = [
                Pb.Metric(name=f"Line/Tag {n}", alias=n, datatype=10, double_value=0) for n in range(1, METRICS + 1)
            ]
            wire.publish(f"spBv1.0/Plant/NBIRTH/n{n}", Pb(timestamp=now, seq=0, metrics=own).SerializeToString())
            wire.publish(f"spBv1.0/Plant/DBIRTH/n{n}/plc", Pb(timestamp=now, seq=1, metrics=born).SerializeToString())

    def publish(self, count: int) -> None:
        now = utc_ms()
        rest = self._rest.replace(varint(_PLACEHOLDER), varint(now))
        for _ in range(count):
            n = self.published % len(self._wires)
            first = Pb(metrics=[Pb.Metric(alias=1, timestamp=now, double_value=self.published)]).SerializeToString()
            topic, payload = b"spBv1.0/Plant/DDATA/n%d/plc" % n, first + rest + number(3, self._seqs[n])
            self._wires[n].sock.sendall(encode_publish(4, topic, payload, 0, False, False, 0, b""))
            self._seqs[n] = (self._seqs[n] + 1) % 256
            self.published += 1

    def wait_stored(self) -> None:
        """Wait for a PINGRESP, which confirms the messages sent before it."""
        for wire in self._wires:
            wire.ping()

    def close(self) -> None:
        for wire in self._wires:
            wire.close()


@final
class Host(threading.Thread):
    """A host that counts the messages numbered below ``backlog``, and measures the age of the live ones."""

    def __init__(self, port: int, backlog: int) -> None:
        super().__init__(daemon=True)
        self.missing = backlog
        self.ages_ms: list[int] = []
        self.first_at = self.done_at = self.born_at = 0.0
        self.progress_at = time.monotonic()
        self.old_as_live = 0
        self._seen = bytearray(backlog)
        self._wire = Wire.connect(port, "host", keepalive=0)
        self._wire.subscribe("spBv1.0/Plant/#")
        self._wire.publish("spBv1.0/STATE/host", b'{"online":true,"timestamp":%d}' % utc_ms(), retain=True)
        self._wire.sock.settimeout(None)

    def run(self) -> None:
        decoder = Decoder(0, 4)
        while data := self._receive():
            decoder.feed(data)
            now, missing = utc_ms(), self.missing
            while (packet := decoder.next()) is not None:
                assert isinstance(packet, Publish)
                if b"/DDATA/" in packet.topic:
                    self._count(Pb.FromString(packet.payload).metrics[0], now)
                elif b"BIRTH/" in packet.topic:
                    self.born_at = time.monotonic()
                    self.first_at = self.first_at or self.born_at
            if self.missing < missing:
                self.progress_at = time.monotonic()

    def close(self) -> None:
        self._wire.sock.shutdown(socket.SHUT_RDWR)
        self.join()
        self._wire.close()

    def _receive(self) -> bytes:
        try:
            return self._wire.sock.recv(1 << 20)
        except ConnectionError:  # after close()
            return b""

    def _count(self, metric: Pb.Metric, now: int) -> None:
        at = int(metric.double_value)
        if at < len(self._seen):
            self.old_as_live += not metric.is_historical
            self.missing -= not self._seen[at]
            self._seen[at] = 1
            if not self.missing and not self.done_at:
                self.done_at = time.monotonic()
        elif not metric.is_historical:
            self.ages_ms.append(now - metric.timestamp)


def catch_up(bench: Bench, outage_s: int, nodes: int = NODES) -> Figures:
    """Measure the time from the first birth at the host until the host has the whole backlog."""
    port, backlog = free_port(), RATE * outage_s
    uplink = {"name": "wan", "addresses": [f"mqtt://127.0.0.1:{port}"], "sparkplug": {"primary_host": "host"}}
    uplink["max_rate"] = "unlimited"
    settings = {"uplink": json.dumps([uplink]), "store.max_bytes": "4GiB", "log.level": "warning"}
    central = Mosquitto(bench.directory / "central", {"max_queued_messages": 0}, port=port)
    with bench.serving(FOREBAY, settings, 32) as gateway, pinned(cores()[1]), central:
        source = Nodes(gateway.port, nodes)
        while source.published < backlog:
            source.publish(min(5000, backlog - source.published))
            source.wait_stored()
        _wait_idle(gateway)
        host, cpu_s, began = Host(port, backlog), gateway.cpu_s(), time.monotonic()
        host.start()
        while host.missing:
            if time.monotonic() > min(began + TIMEOUT_S, host.progress_at + STALL_S):
                raise RuntimeError(f"{host.missing} of {backlog} messages did not arrive:\n{gateway.log()[-2000:]}")
            source.publish(int((time.monotonic() - began) * RATE) - (source.published - backlog))
            time.sleep(0.005)
        cpu_s, live = gateway.cpu_s() - cpu_s, source.published - backlog
        peak_rss = _peak_rss(gateway)
        host.close()
        source.close()
    if host.old_as_live:
        raise RuntimeError(f"{host.old_as_live} messages of the backlog arrived as live")
    ages = sorted(host.ages_ms) or [0]
    return {
        "nodes": nodes,
        "backlog": backlog,
        "rate": backlog / (host.done_at - host.first_at),
        "births_s": host.born_at - began,
        "live": live,
        "live_arrived": len(host.ages_ms),
        "live_p50_ms": ages[len(ages) // 2],
        "live_max_ms": ages[-1],
        "peak_rss": peak_rss,
        "cpu_us": 1e6 * cpu_s / (backlog + live),
    }


def _wait_idle(gateway: Server) -> None:
    """Wait until the live cursor has caught up, since the backlog was published faster than a real one."""
    while True:
        before = gateway.cpu_s()
        time.sleep(0.5)
        if gateway.cpu_s() - before < 0.05:
            return


def _peak_rss(gateway: Server) -> int:
    return 1024 * int(Path(f"/proc/{gateway.pid}/status").read_text().split("VmHWM:")[1].split()[0])
