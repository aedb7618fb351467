"""Third-party Sparkplug nodes publish while collectors are offline and the gateway is killed.

One collector stays online. The others (paho and mqtt.js, on MQTT 5.0 and 3.1.1) must get the same messages in the same
order, births first.
"""

import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final, final

import pytest

from gateway.broker_access.control_client import ask
from tests.campaigns.drill.outage.drill import Collecting
from tests.campaigns.drill.outage.record import digest, first, read
from tests.support.peers.required import require
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.system import drivers, peers

PLAN: Final[dict[str, Any]] = {
    "birth": {"count": ["Int64", 0], "state": ["String", "on"]},
    "data": {"count": ["Int64", 1], "state": ["String", "off"]},
    "pause_s": 0.02,
}
OWN_CLIENTS: Final = ("wrapper",)  # its device is a client of its own, so there is no order between node and device
KINDS: Final = [(kind, version) for kind in ("paho", "mqttjs") for version in (4, 5)]


@final
class Collector:
    """A third-party client as a process. ``got`` has each message's ingest id, topic and hex payload."""

    def __init__(self, kind: str, version: int, port: int) -> None:
        self.name, self.version = f"{kind}-{version}", version
        program = str(drivers.HERE / "clients" / f"{kind}_collector.{'mjs' if kind == 'mqttjs' else 'py'}")
        self._line = ["node" if kind == "mqttjs" else sys.executable, program, str(port), self.name, str(version)]
        self.got: list[tuple[int, str, str]] = []

    def start(self) -> None:
        self._ready = threading.Event()
        self.process = subprocess.Popen(self._line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._thread = threading.Thread(target=self._follow, args=(self.process,))
        self._thread.start()
        assert self._ready.wait(60), f"{self.name} is not connected"

    def _follow(self, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None
        for line in process.stdout:
            words = line.split()
            if words[0] == "READY":
                self._ready.set()
            else:
                self.got.append((int(words[1]), words[2], words[3]))

    def stop(self) -> None:
        with self.process as process:
            assert process.stdin is not None
            process.stdin.close()
            try:
                process.wait(30)
            except subprocess.TimeoutExpired:
                process.kill()
        self._thread.join()


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Broker]:
    """With ``bridge.elide``, only the connected collector might get what was within the crash window."""
    with Broker(tmp_path / "data", {"bridge.elide": "false"}) as running:
        yield running


def speaking(broker: Broker) -> list[str]:
    """Return the nodes from which 20 data messages have arrived."""
    rows = ask(broker.data_dir / "control.sock", {"cmd": "sparkplug_nodes"})
    return [row["node"] for row in rows if sum(row["qos"].get("NDATA", ())) >= 20]


def published(collectors: list[Collector], broker: Broker) -> None:
    """Let the peers publish, and kill the gateway midway."""
    for collector in collectors:
        collector.start()
        collector.stop()
    streams = [peers.start(peer, broker.port, PLAN | {"rounds": 100_000}) for peer in peers.PEERS]
    try:
        wait_for(lambda: len(speaking(broker)) == len(streams), lambda: str(speaking(broker)))
        broker.kill9()
    finally:
        for process in streams:
            with process:
                process.kill()
    broker.start()
    with ThreadPoolExecutor() as pool:
        runs = [pool.submit(peers.run, peer, broker.port, PLAN | {"rounds": 20}) for peer in peers.PEERS]
    for run in runs:
        run.result()


def quiet(there: Collecting, broker: Broker) -> None:
    """Wait until the collector has taken its queue, and no message has arrived for a second."""

    def has_caught_up() -> bool:
        session = ask(broker.data_dir / "control.sock", {"cmd": "session", "client_id": "there"})
        return session["connected"] and not session["queue_messages"] + session["inflight"]

    count, since = -1, time.monotonic()
    while time.monotonic() < since + 1:
        if there.count != count or not has_caught_up():
            count, since = there.count, time.monotonic()
        time.sleep(0.05)


def births_first(topics: list[str]) -> list[str]:
    """List the data messages that precede their birth."""
    born: set[str] = set()
    found = []
    for topic in topics:
        _, _, kind, who = topic.split("/", 3)
        if kind in ("NBIRTH", "DBIRTH"):
            born.add(who)
        elif kind in ("NDATA", "DDATA") and who not in born:
            found.append(topic)
        elif kind == "NDEATH" and who in OWN_CLIENTS:
            born.discard(who)
        elif kind == "NDEATH":
            born = {one for one in born if one.split("/")[0] != who}
        elif kind == "DDEATH":
            born.discard(who)
    return found


@pytest.mark.timeout(400)
def test_offline_collectors_get_all_messages_in_order_with_births_first(broker: Broker, tmp_path: Path) -> None:
    for why in [*map(peers.missing, peers.PEERS), drivers.missing("mqttjs")]:
        require(missing=why)
    collectors = [Collector(kind, version, broker.port) for kind, version in KINDS]
    there = Collecting("there", broker.port, tmp_path)
    with ExitStack() as stack:
        stack.callback(there.stop)
        there.ready()
        published(collectors, broker)
        quiet(there, broker)
        broker.restart()
        quiet(there, broker)
        seen = [(one.id, one.digest) for one in first(read(there.file))]
        for collector in collectors:
            collector.start()
            stack.callback(collector.stop)
        wait_for(
            lambda: all(len(one.got) >= len(seen) for one in collectors),
            lambda: str([len(one.got) for one in collectors]),
        )
    topics = [topic for _, topic, _ in collectors[0].got]
    assert births_first(topics) == []
    for peer in peers.PEERS:
        kinds = {topic.split("/")[2] for topic in topics if topic.split("/")[3] == peer.node}
        assert kinds == {"NBIRTH", "DBIRTH", "NDATA", "DDATA", "DDEATH", "NDEATH"}, peer.node
        births = [topic for topic in topics if topic == f"spBv1.0/peers/NBIRTH/{peer.node}"]
        assert len(births) >= 2, f"{peer.node} was not there before and after the kill"
    for collector in collectors:
        assert [digest(topic, bytes.fromhex(payload)) for _, topic, payload in collector.got] == [
            one for _, one in seen
        ]
        ids = [id for id, _, _ in collector.got]
        assert ids == ([id for id, _ in seen] if collector.version == 5 else [0] * len(seen)), collector.name
        assert collector.version == 4 or ids == sorted(set(ids))
