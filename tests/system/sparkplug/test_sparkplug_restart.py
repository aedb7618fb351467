"""The gateway is killed mid-stream. Alias-only data is still resolved to names, or a rebirth is requested once."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, final

import pytest

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.spb_bytes import chunk, data, metric, nbirth, ndeath, number, payload
from tests.system.sparkplug.device_processes import environment

T = 1_700_000_000_000
REBIRTH = chunk(1, b"Node Control/Rebirth") + number(4, 11) + number(14, 0)
NCMD = "spBv1.0/g/NCMD/e"


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Broker]:
    """Start a broker with an offline collector, so that births are on disk before their PUBACK."""
    with Broker(tmp_path / "data", {"bridge.reorder_timeout": "0.3s"}) as running:
        with Wire.connect(running.port, "collector", 4, clean=False) as collector:
            collector.subscribe("spBv1.0/#", qos=1)
        yield running


def edge(broker: Broker, bd_seq: int) -> Wire:
    """Connect as the edge node and subscribe to its commands."""
    will = mqtt.Will("spBv1.0/g/NDEATH/e", ndeath(bd_seq), 1)
    link = Wire.connect(broker.port, "edge", 4, clean=True, will=will)
    link.subscribe(NCMD, qos=1)
    return link


def say_births(link: Wire, bd_seq: int, time: int = T) -> None:
    """Publish the births and wait until they are stored."""
    link.publish_done("spBv1.0/g/NBIRTH/e", nbirth(bd_seq, 0, time, REBIRTH, metric("speed", 1, 1)), qos=1)
    link.publish_done("spBv1.0/g/DBIRTH/e/d", payload(metric("level", 1, 2), time=time, seq=1), qos=1)


@final
class Watch:
    """``forebay sparkplug watch`` as a process, with its captured output."""

    def __init__(self, broker: Broker, folder: Path) -> None:
        self._file = folder / "watch.out"
        line = [sys.executable, "-m", "gateway", "sparkplug", "watch", "-p", str(broker.port), "--json"]
        with self._file.open("ab") as out:
            self._process = subprocess.Popen(
                line, stdin=subprocess.DEVNULL, stdout=out, stderr=out, env=environment(), cwd=folder
            )

    def rows(self) -> list[tuple[str, str | None, list[Any]]]:
        """Return each message's type, device and metric names (aliases for metrics without a name)."""
        whole = self._file.read_text().rpartition("\n")[0]  # the last line may be half there
        lines = [json.loads(line) for line in whole.splitlines()]
        return [
            (row["type"], row["device"], [one.get("name", one.get("alias")) for one in row["metrics"]]) for row in lines
        ]

    def close(self) -> None:
        self._process.terminate()
        self._process.wait()


def watching(broker: Broker) -> bool:
    """Wait until both subscriptions of the watch command exist."""
    rows = ask(broker.data_dir / "control.sock", {"cmd": "sessions"})
    return any(len(row["subscriptions"]) == 2 for row in rows)


def facts(broker: Broker) -> Any:
    return ask(broker.data_dir / "control.sock", {"cmd": "sparkplug_nodes"})[0]


def take_command(link: Wire) -> None:
    """Receive the rebirth request."""
    command = link.wait_for(mqtt.PUBLISH)
    assert command["topic"] == NCMD
    assert b"Node Control/Rebirth" in command["payload"]


def talk(link: Wire, numbers: range) -> None:
    """Publish alias-only data for the node and its device."""
    for count in numbers:
        link.publish("spBv1.0/g/NDATA/e", data(2 * count % 256, count, T + 10 * count))
        device = payload(metric("", count, 2), time=T + 10 * count + 1, seq=(2 * count + 1) % 256)
        link.publish("spBv1.0/g/DDATA/e/d", device)


NAMED = [("NDATA", None, ["speed"]), ("DDATA", "d", ["level"])]


@pytest.mark.parametrize("born_again", [False, True])
def test_alias_only_data_is_resolved_to_names_after_a_kill(broker: Broker, tmp_path: Path, born_again: bool) -> None:
    with edge(broker, 0) as link:
        say_births(link, 0)
        talk(link, range(1, 20))
        broker.kill9()
    broker.start()
    with edge(broker, 1) as link, closing(Watch(broker, tmp_path)) as watch:
        wait_for(lambda: watching(broker), broker.log)
        if born_again:
            say_births(link, 1, T + 200)
        talk(link, range(20 - 19 * born_again, 40))
        births = [("NBIRTH", None), ("DBIRTH", "d")] if born_again else []
        wanted = len(births) + 2 * (39 if born_again else 20)
        wait_for(lambda: len(watch.rows()) == wanted, lambda: str(watch.rows()))
        rows = watch.rows()
        assert [row[:2] for row in rows[: len(births)]] == births
        assert rows[len(births) :] == NAMED * ((wanted - len(births)) // 2)
        if born_again:
            assert not [packet for packet in link.quiet(1) if packet.type == mqtt.PUBLISH]
            assert facts(broker)["rebirths_asked"] == 0
            return
        take_command(link)
        say_births(link, 1, T + 1000)
        wait_for(lambda: facts(broker)["rebirths_answered"] == 1, broker.log)
        link.publish("spBv1.0/g/NDATA/e", data(2, 7, T + 1010))
        assert not [packet for packet in link.quiet(1) if packet.type == mqtt.PUBLISH]
        assert facts(broker)["rebirths_asked"] == 1
        wait_for(
            lambda: (
                watch.rows()[-3:]
                == [
                    ("NBIRTH", None, ["bdSeq", "Node Control/Rebirth", "speed"]),
                    ("DBIRTH", "d", ["level"]),
                    NAMED[0],
                ]
            ),
            lambda: str(watch.rows()[-3:]),
        )


def test_rebirth_is_requested_without_a_stored_birth(broker: Broker, tmp_path: Path) -> None:
    """A new gateway cannot name a running node's data until the node answers the rebirth request."""
    with edge(broker, 3) as link, closing(Watch(broker, tmp_path)) as watch:
        wait_for(lambda: watching(broker), broker.log)
        talk(link, range(1, 3))
        wait_for(lambda: len(watch.rows()) == 4, lambda: str(watch.rows()))
        assert watch.rows() == [("NDATA", None, ["1"]), ("DDATA", "d", ["2"])] * 2
        take_command(link)
        say_births(link, 3, T + 50)
        link.publish("spBv1.0/g/NDATA/e", data(2, 7, T + 60))
        wait_for(lambda: watch.rows()[-1:] == NAMED[:1], lambda: str(watch.rows()))
        assert facts(broker)["rebirths_asked"] == 1
