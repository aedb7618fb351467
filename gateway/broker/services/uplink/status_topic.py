"""Publish locally whether an uplink is connected, on the topic that mosquitto's bridges use."""

from typing import final

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.net.connection import Turn
from gateway.broker.services.uplink.core_config import status_topic_of
from gateway.common.settings.groups.uplink import UplinkRow


@final
class StatusTopic:
    def __init__(self, turn: Turn) -> None:
        self.connected = False  # as last published
        self._topic: str | None = None
        self._turn = turn

    def show(self, row: UplinkRow, client_id: str, connected: bool) -> None:
        """Publish the state, unless it is there already."""
        topic = status_topic_of(row, client_id)
        if (topic, connected) != (self._topic, self.connected) and row.status_topics != "off":
            self._topic, self.connected = topic, connected
            self._turn.router.port(BridgePort).publish(topic, b"1" if connected else b"0", 1, True, self._turn.now())
