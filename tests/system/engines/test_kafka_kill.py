"""Kafka and the gateway are killed at random under load: no acknowledged message is lost, order is kept, and only
inflight messages are duplicated.

FOREBAY_KAFKA_S sets the duration (default 5 s), FOREBAY_SEED the random seed.
"""

import os
import random
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import pytest

from gateway.broker.services.engine.kafka.engine import CHUNK
from gateway.broker_access.control_client import ask
from tests.support.peers.kafka import Kafka, missing, shared
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.system.flow import WINDOW, Sink, Source

SECONDS = float(os.environ.get("FOREBAY_KAFKA_S", "5"))
SEED = int(os.environ.get("FOREBAY_SEED", "1"))
RATE: Final = 800
PACK: Final = 50
LOOSE: Final = 4 * CHUNK  # on their way from the store here to Kafka, and there but not said to be on the disk here
PATIENCE_S: Final = 90.0
WHY: Final = missing()

pytestmark = pytest.mark.needs(missing=WHY)


def settings(kafka: Kafka) -> dict[str, object]:
    return {
        "client_type": "sink=application",
        "application_log.engine": "kafka",
        "application_log.engine_timeout": "2s",
        "application_log.kafka.servers": kafka.address,
        "application_log.kafka.pack": PACK,
        "application_log.kafka.prefix": "kill.",
    }


@pytest.mark.timeout(10 * PATIENCE_S + 2 * SECONDS)
def test_no_message_is_lost_when_kafka_and_the_gateway_are_killed(tmp_path: Path) -> None:
    print("seed", SEED)
    chance = random.Random(SEED)
    with ExitStack() as stack:
        kafka = shared()
        kafka.kill9()
        gateway = stack.enter_context(Broker(tmp_path / "data", settings(kafka)))
        sink = stack.enter_context(Sink("127.0.0.1", gateway.port, "line/#"))
        source = stack.enter_context(Source(gateway.port, "line/7/data", RATE))
        wait_for(lambda: source.acknowledged > 100, "nothing is taken while there is no Kafka yet", PATIENCE_S)
        kafka.start()
        wait_for(lambda: sink.numbers, "nothing comes out of Kafka", PATIENCE_S)
        told = hammer(chance, kafka, gateway)
        count = source.finish(PATIENCE_S)
        wait_for_all(sink, count)
        wait_for(lambda: waiting(gateway) == 0, "something waits for ever", PATIENCE_S)
        numbers = list(sink.numbers)
        text = f"seed {SEED}, {told}\n{gateway.log()[-3000:]}"
        assert list(dict.fromkeys(numbers)) == list(range(count)), text
        kills = told.count("gateway")
        assert len(numbers) - count <= source.repeated + kills * (PACK + WINDOW + LOOSE), text
        print({"messages": count, "twice": len(numbers) - count, "sent again": source.repeated, "told": told})


def wait_for_all(sink: Sink, count: int) -> None:
    """Wait as long as messages keep coming. On a slow machine, the restarts leave a larger backlog."""
    for wanted in [*range(0, count, 5000), count]:
        wait_for(lambda wanted=wanted: len(set(sink.numbers)) >= wanted, f"not all of {count} have come", PATIENCE_S)


def hammer(chance: random.Random, kafka: Kafka, gateway: Broker) -> list[str]:
    """Inject each fault once, then random ones until the time is up."""
    victims: dict[str, Kafka | Broker] = {"kafka": kafka, "gateway": gateway}
    due = chance.sample(list(victims), 2)
    told: list[str] = []
    end = time.monotonic() + SECONDS
    while due or time.monotonic() < end:
        time.sleep(chance.uniform(0.2, 1.5))
        name = due.pop() if due else chance.choice(list(victims))
        told.append(name)
        victims[name].kill9()
        time.sleep(chance.choice([0, 0.5, 3]))  # longer than the engine may take to answer, too
        victims[name].start()
    return told


def waiting(gateway: Broker) -> int:
    """Count the messages in the local store that Kafka has not received."""
    status: dict[str, dict[str, int]] = ask(gateway.data_dir / "control.sock", {"cmd": "status"})
    return status["engine"]["waiting"]
