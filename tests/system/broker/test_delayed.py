"""Delayed messages across kill -9 at random moments, and across wall clock jumps.

FOREBAY_KILL_ROUNDS sets the number of kills (3), FOREBAY_SEED the random seed.
"""

import os
import random
import threading
import time
from pathlib import Path

import pytest

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker

ROUNDS = int(os.environ.get("FOREBAY_KILL_ROUNDS", "3"))
SEED = int(os.environ.get("FOREBAY_SEED", "1"))
WINDOW = 10
AWAY = [(mqtt.SESSION_EXPIRY, 3600)]


def subscribe_and_leave(broker: Broker) -> None:
    with Wire.connect(broker.port, "away", 5, clean=False, props=AWAY) as away:
        away.subscribe("t/#", qos=2)
        away.disconnect()


def publish_until_killed(broker: Broker, chance: random.Random, first: int) -> tuple[int, set[int]]:
    """Publish until the broker is killed; return the next number and the acknowledged numbers."""
    acknowledged: set[int] = set()
    flight: dict[int, int] = {}
    number = first
    killer = threading.Timer(chance.uniform(0.3, 1.5), broker.kill9)
    with Wire.connect(broker.port, "p", 5) as publisher:
        killer.start()
        try:
            while True:
                while len(flight) < WINDOW:
                    topic = f"$delayed/{chance.choice([0, 1, 2])}/t/x"
                    flight[publisher.publish(topic, b"%d" % number, chance.choice([1, 2]))] = number
                    number += 1
                packet = publisher.read_packet(30)
                if packet is None:
                    break
                if packet.type == mqtt.PUBCOMP:
                    del flight[packet["pid"]]
                elif packet.type == mqtt.PUBREC:
                    acknowledged.add(flight[packet["pid"]])
                    publisher.pubrel(packet["pid"])
                else:
                    acknowledged.add(flight.pop(packet["pid"]))
        except OSError:
            pass
        finally:
            killer.join()
    return number, acknowledged


def test_acknowledged_delayed_message_arrives_once_despite_kills(tmp_path: Path) -> None:
    chance = random.Random(SEED)
    number, acknowledged = 0, set[int]()
    with Broker(tmp_path / "data") as broker:
        subscribe_and_leave(broker)
        for _ in range(ROUNDS):
            number, more = publish_until_killed(broker, chance, number)
            acknowledged |= more
            time.sleep(chance.choice([0, 1]))
            broker.start()
        assert acknowledged, f"seed {SEED}"
        came: list[int] = []
        with Wire.connect(broker.port, "away", 5, clean=False, props=AWAY) as away:
            give_up = time.monotonic() + 90
            while acknowledged - set(came) and time.monotonic() < give_up:
                for packet in away.until_quiet(0.5):
                    if packet.type == mqtt.PUBLISH:
                        came.append(int(packet["payload"]))
                        away.ack(mqtt.PUBACK if packet["qos"] == 1 else mqtt.PUBREC, packet["pid"])
                    elif packet.type == mqtt.PUBREL:
                        away.pubcomp(packet["pid"])
        assert not acknowledged - set(came), f"lost, seed {SEED}"
        # QoS 1 that was sent when the kill came would come again, but here nobody was there to send it to
        assert len(came) == len(set(came)), f"twice, seed {SEED}"


def test_status_shows_delayed_messages(tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker:
        with Wire.connect(broker.port, "p", 5) as publisher:
            publisher.publish_done("$delayed/600/t", b"x")
        broker.restart()
        shown = ask(broker.data_dir / "control.sock", {"cmd": "status"})["delayed"]
        assert shown["messages"] == 1
        assert 0 < shown["next_ms"] <= 600_000


@pytest.mark.needs("faketime")
def test_wall_clock_jump_does_not_change_when_delayed_messages_are_due(tmp_path: Path) -> None:
    with Broker(tmp_path / "data", faketime="+0") as broker:
        with Wire.connect(broker.port, "s", 5) as client:
            client.subscribe("t", qos=1)
            since = time.monotonic()
            client.publish_done("$delayed/4/t", b"x")
            broker.set_faketime("+14d")
            client.expect(mqtt.PUBLISH, 30, payload=b"x")
            assert time.monotonic() - since > 3.9
