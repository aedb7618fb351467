"""The verdict of ``forebay doctor`` is correct for each message flow of a generated plant.

The plant runs, the doctor reports, and then every subscriber and uplink is offline for the outage in question. What
the receivers miss afterwards must be exactly what the doctor has predicted.
"""

import json
import random
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from gateway.broker.server.diagnostics import collect
from gateway.broker.server.snapshot import Ask
from gateway.broker_access.control_client import ask
from gateway.common.base.uplink_config import OUT, Rule, Uplink
from gateway.common.problems.findings import ALWAYS, AWAY_TOO_LONG, COLLECTOR_AWAY, GATEWAY_KILLED
from gateway.common.settings.table import SettingsOrigins, load
from gateway.manage.doctor.finding import YES
from gateway.manage.doctor.report import report
from tests.support.core.memory import MemoryBroker, MemoryLink
from tests.support.mqtt import wire_format as mqtt
from tests.support.process.harness import Broker
from tests.support.uplink.uplink_rig import configure, dial

pytestmark = pytest.mark.slow

PLANTS = 400
OUTAGE_S, SHORT, LONG = 120, 30, 100_000
TOPICS = ("a/1", "a/2", "b/1", "b/2")
FILTERS = ("#", "a/#", "b/+", "+/1", "a/1", "b/2")
DEVICE = "mqtt.persistent-session.device.persisted-messages"
Flow = tuple[str, str, str]  # publisher, topic, receiver


def rarely(rng: random.Random, usual: Any, *others: Any) -> Any:
    return rng.choice(others) if rng.random() < 0.2 else usual


@dataclass
class Subscriber:
    name: str
    version: int
    clean: bool
    expiry_s: int
    filters: dict[str, int]
    publishes: bool

    def connect(self, b: MemoryBroker) -> MemoryLink:
        link = b.open()
        props = [(mqtt.SESSION_EXPIRY, self.expiry_s)] if self.version == 5 else []
        link.send(mqtt.connect(self.name, self.version, clean=self.clean, props=props))
        link.send(mqtt.subscribe(list(self.filters.items()), 1, self.version))
        return link

    def receiver(self) -> str:
        """Return the name under which ``forebay doctor`` lists this receiver. A shared subscription is named by its
        filter.
        """
        (shared,) = [name for name in self.filters if name.startswith("$share/")] or [self.name]
        return shared


class RandomPlant:
    """Publishers, subscribers and uplinks whose settings are drawn from a seed."""

    def __init__(self, seed: int) -> None:
        rng = random.Random(seed)
        self.subscribers = [self._subscriber(rng, f"sub{number}") for number in range(rng.randint(1, 3))]
        self.uplinks = [self._uplink(rng, f"up{number}") for number in range(rng.randint(0, 2))]
        self.publishers = {
            f"plc{number}": {
                topic: (rarely(rng, rng.choice((1, 2)), 0), rarely(rng, 0, SHORT, LONG))  # QoS, expiry
                for topic in rng.sample(TOPICS, rng.randint(1, 3))
            }
            for number in range(rng.randint(1, 2))
        }
        declared = [one for one in self.subscribers if rng.random() < 0.4]
        rows = [f'{{ name = "{one.name}", topics = {json.dumps(list(one.filters))} }}' for one in declared]
        applications = [one.name for one in self.subscribers if rng.random() < 0.4]
        self.settings = {
            "collector": f"[{', '.join(rows)}]",
            "client_type": ",".join(f"{name}=application;max_age={rarely(rng, LONG, SHORT)}" for name in applications),
            "mqtt.upgrade_qos": rarely(rng, "false", "true"),
            "mqtt.mqueue_store_qos0_persistent": rarely(rng, "false", "true"),
            "mqtt.message_expiry_interval": rarely(rng, "never", SHORT, LONG),
            "mqtt.session_expiry_interval": rarely(rng, "never", SHORT, LONG),
            "mqtt.max_session_expiry_interval": rarely(rng, "never", SHORT, LONG),
            f"{DEVICE}.ttl": rarely(rng, LONG, SHORT),
        }
        self.crashes = rng.random() < 0.5
        self.b = MemoryBroker(self.settings)
        configure(self.b, *self.uplinks)
        self.links: list[tuple[MemoryLink, int, Subscriber | Uplink]] = []

    def _subscriber(self, rng: random.Random, name: str) -> Subscriber:
        filters = {one: rarely(rng, rng.choice((1, 2)), 0) for one in rng.sample(FILTERS, rng.randint(1, 2))}
        if rng.random() < 0.15:
            filters = {f"$share/{name}/{rng.choice(FILTERS)}": rarely(rng, 1, 0)}
        expiry_s = rarely(rng, LONG, 0, SHORT)
        return Subscriber(name, rng.choice((4, 5)), rarely(rng, False, True), expiry_s, filters, rng.random() < 0.2)

    def _uplink(self, rng: random.Random, name: str) -> Uplink:
        rules = [Rule(OUT, one, qos=rarely(rng, 1, 0, 2)) for one in rng.sample(FILTERS, rng.randint(1, 2))]
        made = Uplink(name, rules)
        made.max_age_s = rarely(rng, 0, SHORT, LONG)
        return made

    def connect(self) -> None:
        self.links = []
        for one in self.subscribers:
            link = one.connect(self.b)
            if one.publishes:
                link.send(mqtt.publish(f"state/{one.name}", b"", 0, version=one.version))
            self.links.append((link, one.version, one))
        for uplink in self.uplinks:
            peer = dial(self.b, uplink.name)
            peer.accept(True)
            self.links.append((peer.link, 5, uplink))

    def publish(self, phase: str) -> None:
        for name, topics in self.publishers.items():
            link = self.b.open()
            link.send(mqtt.connect(name, 5, clean=False, props=[(mqtt.SESSION_EXPIRY, LONG)]))
            for pid, (topic, (qos, expiry_s)) in enumerate(topics.items(), 1):
                props = [(mqtt.MESSAGE_EXPIRY, expiry_s)] if expiry_s else []
                link.send(mqtt.publish(topic, f"{phase} {name}".encode(), qos, pid=pid, version=5, props=props))
                self.b.advance(200)
                if qos == 2:
                    link.send(mqtt.ack(mqtt.PUBREL, pid, 5))
            link.send(mqtt.disconnect(5))
            link.close()

    def received(self, phase: str) -> set[Flow]:
        found = set()
        for _ in range(5):
            for link, version, owner in self.links:
                for packet in _acknowledged(link, version):
                    topic, (when, _, publisher) = packet["topic"], packet["payload"].decode().partition(" ")
                    if when == phase:
                        name = owner.client_id if isinstance(owner, Uplink) else owner.receiver()
                        found.add((publisher, topic, name))
            self.b.advance(200)
        return found

    def outage(self) -> None:
        for link, _, _ in self.links:
            link.close()
        self.publish("during")
        self.b.advance(2000)
        if self.crashes:
            self.b.crash()
            configure(self.b, *self.uplinks)
        self.b.advance(1000 * (OUTAGE_S - 10))
        self.connect()


def _acknowledged(link: MemoryLink, version: int) -> Iterator[mqtt.Packet]:
    while link.inbox:
        raw = bytes(link.inbox[: mqtt.frame_size(link.inbox)])
        del link.inbox[: len(raw)]
        if raw[0] >> 4 == mqtt.PUBREL:
            link.send(mqtt.ack(mqtt.PUBCOMP, mqtt.parse(raw, version)["pid"], version))
        elif raw[0] >> 4 == mqtt.PUBLISH:
            packet = mqtt.parse(raw, version)
            if packet["qos"]:
                link.send(mqtt.ack(mqtt.PUBACK if packet["qos"] == 1 else mqtt.PUBREC, packet["pid"], version))
            yield packet


@pytest.fixture(scope="module")
def status(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    """Return a healthy gateway's status for the components that the in-memory broker lacks."""
    folder: Path = tmp_path_factory.mktemp("status") / "data"
    with Broker(folder):
        found = ask(folder / "control.sock", {"cmd": "status"})
    found["store"] |= {"max_bytes": 1 << 40, "free_bytes": 1 << 41}
    return found


def verdicts(plant: RandomPlant, status: dict[str, Any]) -> dict[Flow, dict[str, Any]]:
    settings = load(SettingsOrigins(sets=tuple(f"{name}={value}" for name, value in plant.settings.items())), {})
    answer = json.loads(json.dumps(collect(plant.b.router.facts(plant.b.now), status, settings, ()), default=list))
    flows = report(answer, Ask(outage_s=OUTAGE_S)).as_dict()["flows"]
    return {(flow["publisher"], topic, flow["collector"]): flow for flow in flows for topic in flow["topics"]}


@pytest.mark.parametrize("first", range(0, PLANTS, 100))
def test_losses_match_the_doctors_prediction(status: dict[str, Any], first: int) -> None:
    wrong, outcomes = [], set()
    for seed in range(first, first + 100):
        plant = RandomPlant(seed)
        plant.connect()
        plant.publish("before")
        flows = plant.received("before")
        predicted = {flow: row for flow, row in verdicts(plant, status).items() if flow[0] in plant.publishers}
        plant.outage()
        arrived = plant.received("during")
        causes = {ALWAYS, COLLECTOR_AWAY, AWAY_TOO_LONG} | ({GATEWAY_KILLED} if plant.crashes else set())
        for flow in sorted(flows | set(predicted)):
            row, lost = predicted.get(flow), flow not in arrived
            outcomes.add((flow[2][:3], lost))
            if row is None or flow not in flows or lost != bool(causes & set(row["loses"])):
                wrong.append(f"{seed}: {flow} {'is lost' if lost else 'arrives'}: {row and row['findings']}")
            else:
                assert not (lost and row["buffered"] == YES)
    assert not wrong, f"{len(wrong)} verdicts are wrong:\n" + "\n".join(wrong[:40])
    assert outcomes == {(kind, lost) for kind in ("sub", "$up", "$sh") for lost in (True, False)}
