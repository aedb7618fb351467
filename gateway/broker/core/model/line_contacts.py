"""What a central gateway has heard from the logins whose times it trusts. Times are monotonic ms."""

from typing import Final, final

from gateway.broker.core.model.session import Connection
from gateway.common.base.uplink_config import COMPLETE_SUFFIX, FACTS, RELAYED_PREFIX, SUMMARY, SUMMARY_BYTES_MAX
from gateway.common.status.line_gateways import FACTS_MISSING, FACTS_TOO_LARGE
from gateway.mqtt.packets import Publish
from gateway.mqtt.user_properties import encode_pair

_ENTRY_BYTES: Final = 64  # of RAM for a message, besides its content
_RELAYED_BYTES: Final = 1024  # likewise for a line behind the line
_LENGTH_BYTES: Final = 2  # of a property's value
_VALUE_BYTES_MAX: Final = 1024  # of the property of facts
_SUMMARY_START: Final = encode_pair(SUMMARY, b"")[:-_LENGTH_BYTES]
_FACTS_START: Final = encode_pair(FACTS, b"")[:-_LENGTH_BYTES]
VALUES_ASKED_KEY: Final = "lines.values_asked_at"  # in meta; all else is only in RAM
FACTS_BYTES_MAX: Final = 2_097_152  # of one line's round; beyond it, the line is not called complete


@final
class LineFacts:
    """The messages of a line's present round, which begins with all its facts (``services/facts/to_central.py``)."""

    def __init__(self) -> None:
        self.messages: list[bytes] = []  # another list for each round
        self.complete: bytes = b""  # the latest message that says up to when the line has delivered everything
        self.complete_at: int = 0  # its arrival, in UTC ms
        self.relayed: dict[str, LineFacts] = {}  # of the lines behind this line, by their names there
        self.fault: str = ""  # why the rest of the round is left out
        self._sender: str = ""  # the client id of the uplink that has begun the round
        self._next_number: int = 0
        self._bytes: int = 0

    def add(self, sender: str, number: int, is_complete: bool, message: bytes, utc_ms: int, relayed: str = "") -> None:
        """After a message that is missing, the rest of the round is left out, since a gap may be untold."""
        if number == 0:
            self.messages, self.complete, self._next_number, self._bytes = [], b"", 0, 0
            self._sender, self.fault, self.relayed = sender, "", {}
        if self.fault:
            return
        if sender != self._sender or number != self._next_number:
            self.fault = FACTS_MISSING
            return
        if self._bytes + len(message) > FACTS_BYTES_MAX:
            self.fault = FACTS_TOO_LARGE
            return
        self._next_number += 1
        if relayed and relayed not in self.relayed:
            self.relayed[relayed] = LineFacts()
            self._bytes += len(relayed) + _RELAYED_BYTES
        owner = self.relayed[relayed] if relayed else self
        if is_complete:
            self._bytes += len(message) - len(owner.complete)
            owner.complete, owner.complete_at = message, utc_ms
        else:
            owner.messages.append(message)
            self._bytes += len(message) + _ENTRY_BYTES

    def withdraw_completeness(self) -> None:
        for facts in [self, *self.relayed.values()]:
            self._bytes -= len(facts.complete)
            facts.complete = b""


@final
class LineContact:
    """One login. Its connections overlap while an uplink replaces its connection."""

    def __init__(self) -> None:
        self.is_gateway: bool = False  # as opposed to a program that dates its own messages
        self.summary: bytes = b""  # the latest of this connection
        self.facts = LineFacts()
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

    def client_ids(self) -> list[str]:
        """List the clients that are connected with this login as uplinks."""
        records = [connection.client_record for connection in self._connections if not connection.closing]
        return sorted({record.client_id for record in records if record is not None and record.is_gateway})

    def heard_at(self) -> int:
        return max([int(connection.last_packet_at) for connection in self._connections])

    def takes_facts(self, client_id: str, packet: Publish, utc_ms: int) -> bool:
        """Keep a message of facts, if the packet is one."""
        if packet.qos or not packet.props.startswith(_FACTS_START):
            return False
        value = packet.props[len(_FACTS_START) + _LENGTH_BYTES :]
        numbered, _, relayed = value.partition(RELAYED_PREFIX)
        digits, name = numbered.removesuffix(COMPLETE_SUFFIX), relayed.decode(errors="replace")
        if not digits.isdigit() or len(digits) > 9 or len(value) > _VALUE_BYTES_MAX:
            return False
        if packet.props != encode_pair(FACTS, value):  # a message that the line forwards has further properties
            return False
        self.facts.add(client_id, int(digits), digits != numbered, packet.payload, utc_ms, name)
        if len(self.client_ids()) > 1:  # no uplink knows the gaps of the others
            self.facts.withdraw_completeness()
        return True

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
        self.values_asked_at: str = "0"  # the UTC ms at which a destination last needed the lines' current values

    def connected(self, login: str, connection: Connection) -> LineContact:
        contact = self.by_login.setdefault(login, LineContact())
        contact.connected(connection)
        return contact
