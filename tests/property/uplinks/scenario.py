"""A scenario generated from a seed: the topology, the uplink's settings and two or three overlapping faults."""

import random
from typing import Any, NamedTuple

TOPOLOGIES = ("one broker", "two routes", "two brokers", "balancer", "second Forebay")
MISHAPS = ("cut", "cut", "silence", "hang", "down", "slow", "poison", "refusals", "lost session", "edit", "kill")
CUT_AT = ("CONNECT", "CONNACK", "SUBSCRIBE", "SUBACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP", "UNSUBACK")
CLIENT_ID = "edge"
FULL_SPEED = {"catch_up": "full_speed", "max_inflight": "as for clients"}
OFFLINE_AFTER_S = 8
COMMAND_EXPIRY_S = 4
KEEP_ALIVE_S = 4
UP_COMMAND, DOWN_COMMAND = "spBv1.0/up/NCMD/node", "spBv1.0/down/NCMD/node"


class Mishap(NamedTuple):
    kind: str
    start_s: float
    lasts_s: float
    routes: tuple[int, ...]  # that it affects
    packet: str  # at which a cut happens
    variant: int


class Scenario:
    def __init__(self, seed: int, topologies: tuple[str, ...] = TOPOLOGIES) -> None:
        rng = random.Random(seed)
        self.seed = seed
        self.topology = rng.choice(topologies)
        self.version = rng.choice(("5", "3.1.1"))
        self.qos = rng.choice((1, 2, 2))
        self.out, self.into = rng.choice(((True, False), (False, True), (True, True), (True, True)))
        self.heartbeat_s = rng.choice((0, 2, 2))
        self.clean = rng.random() < 0.1
        self.routes = 2 if self.topology in ("two routes", "two brokers") else 1
        self.brokers = 2 if self.topology in ("two brokers", "balancer") else 1
        packets = [name for name in CUT_AT if name != "PUBACK"] + ["PUBREL"] * 3 if self.qos == 2 else CUT_AT[:6]
        self.mishaps = [
            Mishap(
                rng.choice(MISHAPS),
                rng.uniform(0, 5),
                rng.choice((1, 3, 6, 22)),
                rng.choice(((0,), (0,), (self.routes - 1,), tuple(range(self.routes)))),
                rng.choice(packets),
                rng.randrange(12),
            )
            for _ in range(rng.choice((2, 3)))
        ]
        self.is_new = rng.random() < 0.5  # it has the defaults of ``uplink add``, and must find out the MQTT version

    def has(self, *kinds: str) -> bool:
        return any(mishap.kind in kinds for mishap in self.mishaps)

    def exactly_once(self) -> bool:
        """Tell whether the uplink can always recognize its remote session."""
        hears_itself = self.heartbeat_s > 0 and (self.version == "5" or not self.into)
        return self.routes == self.brokers == 1 and hears_itself and not self.clean

    def uplink(self, ports: list[int]) -> dict[str, Any]:
        filters = [("out", "line/#"), ("out", UP_COMMAND)] if self.out else []
        filters += [("in", "order/#"), ("in", DOWN_COMMAND)] if self.into else []
        return {
            "name": "up",
            "addresses": [f"mqtt://127.0.0.1:{port}" for port in ports],
            "client_id": CLIENT_ID,
            "rules": [{"direction": way, "filter": filter, "qos": self.qos} for way, filter in filters],
            **({} if self.is_new else {"version": self.version, **FULL_SPEED}),
            "heartbeat": self.heartbeat_s,
            "keep_alive": KEEP_ALIVE_S,
            "ack_timeout": 3,
            "hold_off": 4,
            "connack_timeout": 2,
            "clean_session": self.clean,
            "status_topics": "local",
        }

    def __str__(self) -> str:
        ways = "+".join(name for name, used in (("out", self.out), ("in", self.into)) if used)
        head = f"seed {self.seed}: {self.topology}, MQTT {self.version}, QoS {self.qos}, {ways}, new {self.is_new}"
        return "\n  ".join([f"{head}, heartbeat {self.heartbeat_s}, clean {self.clean}", *map(str, self.mishaps)])
