"""The Sparkplug bridge on a broker in memory."""

from typing import Any

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.bridge import Bridge
from gateway.common.settings.table import Settings
from tests.support.core.core_rig import connect
from tests.support.sparkplug.memory_plant import SparkplugRig


class Bridged(SparkplugRig):
    """A broker with a bridge that is driven as in the gateway."""

    def __init__(self, **limits: Any) -> None:
        super().__init__(**limits)
        self.bridge = self.made()

    def made(self) -> Bridge:
        bridge = Bridge(self.broker.router.port(BridgePort), list(self.broker.store.bridge.items()))
        bridge.configure(Settings(), self.broker.now)
        return bridge

    def pass_on(self, seconds: float = 0) -> None:
        for _ in range(max(1, round(seconds))):
            self.bridge.tick(self.broker.now)
            self.broker.pump()
            self.broker.advance(1000 if seconds else 0)
        self.bridge.run(self.broker.now)

    def restart(self) -> None:
        self.broker.crash()
        self.bridge = self.made()
        self.collector = connect(self.broker, "collector")
        self.collector.take_all()

    def rows(self) -> list[str]:
        return sorted(key for key in self.broker.store.bridge if key.startswith("node "))
