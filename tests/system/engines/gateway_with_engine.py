"""A real gateway whose application log is in a real engine."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import Packet
from tests.support.peers.engines import EngineRig
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for

WAIT_S = 120.0


class GatewayWithEngine:
    """A gateway and its engine, both running."""

    def __init__(self, kind: str, rig: EngineRig, folder: Path) -> None:
        self.kind, self.rig = kind, rig
        rig.start()
        self.gateway = Broker(folder / "gateway", rig.settings())
        self.gateway.start()
        if rig.outside:
            self.until(lambda: self.engine()["state"] == "up")

    def engine(self) -> dict[str, Any]:
        row: dict[str, Any] = self.status()["engine"]
        return row

    def status(self) -> dict[str, Any]:
        answer: dict[str, Any] = ask(self.gateway.data_dir / "control.sock", {"cmd": "status"})
        return answer

    def until(self, true: Callable[[], object]) -> None:
        wait_for(true, self.gateway.log)

    def application(self, name: str = "app-1", filter: str = "plant/#", present: int = 0) -> Wire:
        wire = Wire.connect(
            self.gateway.port,
            name,
            5,
            clean=False,
            keepalive=0,  # it may be silent while an engine restarts
            props=[(mqtt.SESSION_EXPIRY, 3600)],
            present=present,
            timeout=WAIT_S,
        )
        if not present:
            wire.subscribe(filter, qos=1)
        return wire

    def publish(self, first: int, last: int, topic: str = "plant/a", size: int = 0) -> None:
        """Publish one message at a time. The caller handles a lost connection."""
        with Wire.connect(self.gateway.port, "publisher", 5, timeout=WAIT_S) as wire:
            for n in range(first, last):
                assert wire.publish_done(topic, (b"%d" % n).ljust(size))["code"] < 0x80
            wire.disconnect()

    def stored(self) -> int:
        """Return the number of messages in the engine's log."""
        if self.rig.outside:
            return int(self.engine()["log"].get("messages", -1))
        return int(self.status()["store"]["segments"])


def numbers(packets: list[Packet]) -> list[int]:
    return [int(packet["payload"]) for packet in packets]
