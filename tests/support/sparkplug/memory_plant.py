"""A Sparkplug node, a collector and the gateway between them, in memory."""

from typing import Any

from gateway.broker.core.model.sparkplug_nodes import Node
from gateway.broker.features.bridge_port import BridgePort
from tests.conformance.client import Client, Got
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.sparkplug.spb_bytes import nbirth, ndeath

TOPIC = "spBv1.0/g/{}/e"
T = 1_700_000_000_000


class SparkplugRig:
    """A broker with an online collector, and a node ``e`` of group ``g``."""

    def __init__(self, will_qos: int = 1, **limits: Any) -> None:
        self.broker = broker(**{"app_write_and_flush": True, **limits})  # so that a message takes no time
        self.collector = connect(self.broker, "collector")
        for kind in ("NBIRTH", "NDATA", "NDEATH"):
            self.collector.subscribe(TOPIC.format(kind), qos=1)
        self.will_qos = will_qos
        self.edge = self.come(0)

    def come(self, bd_seq: int, clean: bool = True, name: str = "edge") -> Client:
        will = (TOPIC.format("NDEATH"), ndeath(bd_seq), self.will_qos, False)
        self.edge = connect(self.broker, name, version=4, clean=clean, will=will)
        return self.edge

    def say(self, kind: str, body: bytes, qos: int = 0, client: Client | None = None) -> Got:
        """Publish, and return what the collector receives."""
        (client or self.edge).put(TOPIC.format(kind), body, qos)
        return self.collector.take(payload=body, qos=1)

    def quiet(self, kind: str, body: bytes, qos: int = 1) -> None:
        """Publish a message that the collector must not receive."""
        self.edge.put(TOPIC.format(kind), body, qos)
        self.collector.expect_nothing()

    def born(self, bd_seq: int = 0, time: int = T) -> None:
        assert late(self.say("NBIRTH", nbirth(bd_seq, 0, time))) == "0"
        self.events()

    @property
    def node(self) -> Node:
        return core_of(self.broker).nodes.by_key["g/e"]

    def events(self):
        """Take the events, each as its kind and the details that are set."""
        details = ("repeats_dead_bd_seq", "missing_messages", "is_clean_disconnect", "live_was_taken_for_late")
        return [
            (event.kind, {name: getattr(event, name) for name in details if getattr(event, name)})
            for event in self.broker.router.port(BridgePort).take_events()
        ]


def envelope(got: Got) -> dict[str, str]:
    return dict(got.props["user_property"])


def late(got: Got) -> str:
    return envelope(got)["forebay-late"]
