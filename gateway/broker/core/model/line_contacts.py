"""What a central gateway has heard from the logins whose times it trusts. It is only in RAM. Times are monotonic ms."""

from typing import Final, final

from gateway.broker.core.model.session import Connection
from gateway.common.base.uplink_config import SUMMARY, SUMMARY_BYTES_MAX
from gateway.mqtt.packets import Publish
from gateway.mqtt.user_properties import encode_pair

_LENGTH_BYTES: Final = 2  # of a property's value
_SUMMARY_START: Final = encode_pair(SUMMARY, b"")[:-_LENGTH_BYTES]


@final
class LineContact:
    """One login. Its connections overlap while an uplink replaces its connection."""

    def __init__(self) -> None:
        self.is_gateway: bool = False  # as opposed to a program that dates its own messages
        self.summary: bytes = b""  # the latest of this connection
        self._connections: list[Connection] = []

    def connected(self, connection: Connection) -> None:
        self._connections = [other for other in self._connections if not other.closing]
        self._connections.append(connection)
        record = connection.client_record
        if record is not None and record.is_gateway:
            self.is_gateway = True
            self.summary = b""

    def is_connected(self) -> bool:
        return any(not connection.closing for connection in self._connections)

    def heard_at(self) -> int:
        return max([int(connection.last_packet_at) for connection in self._connections])

    def takes_summary(self, packet: Publish) -> bool:
        """Keep the line's summary, if the packet is one. A message that the line forwards has further properties."""
        if packet.qos or not packet.props.startswith(_SUMMARY_START) or len(packet.payload) > 0:
            return False
        summary = packet.props[len(_SUMMARY_START) + _LENGTH_BYTES :]
        if packet.props != encode_pair(SUMMARY, summary[:SUMMARY_BYTES_MAX]):
            return False
        self.summary = summary
        return True


@final
class LineContacts:
    def __init__(self) -> None:
        self.by_login: dict[str, LineContact] = {}

    def connected(self, login: str, connection: Connection) -> LineContact:
        contact = self.by_login.setdefault(login, LineContact())
        contact.connected(connection)
        return contact
