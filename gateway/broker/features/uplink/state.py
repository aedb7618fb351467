"""The state of all uplinks: connections, events, counters and their sessions at remote brokers.

This package changes it, and the uplink service takes the ``events``. Only ``RemoteSessions`` is stored, by
``remote_session.save`` and ``load``, which must list any new field that has to survive a restart.
"""

from typing import Final, final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink.peer import remote_of
from gateway.broker.features.uplink.progress import UplinkProgress
from gateway.common.base.uplink_config import BEAT, Event, Login, Uplink

ADDRESSES_MAX: Final = 16
OPEN_IDS_MAX: Final = 1024  # per address


@final
class RemoteSessions:
    """An uplink's sessions at remote brokers, by address. The record is kept across connections and restarts.

    An address consists of the client id, host and port.
    """

    def __init__(self) -> None:
        self.last_address: str = ""  # the address of the last CONNACK
        self.last_ip: str = ""  # IP address of the last CONNACK, "" = unknown
        self.doubted: bool = False  # since then there was a takeover, or a CONNECT without an answer
        self.pending_connects: list[str] = []  # addresses whose last CONNECT has no outcome on record
        self.possibly_empty: list[
            str
        ] = []  # addresses at which an unanswered CONNECT may have created an empty session
        # Connections in a row that ended during the probe for it; not stored.
        self.failed_probes: int = 0  # the remote broker closed them
        self.abandoned_probes: int = 0  # the gateway closed them, usually for lack of an answer
        self.open_ids: dict[str, list[int]] = {}  # by address: QoS 2 packet ids that the remote broker may still hold
        self.ambiguous: list[str] = []  # addresses that may have several sessions, as a load balancer's may
        self.duplicates: int = 0  # QoS 2 messages that were repeated although they may have arrived

    def continues(self, address: str) -> bool:
        """Tell whether Session Present 1 from this address refers to the session that the previous connection used."""
        return address == self.last_address and not self.doubted and address not in self.ambiguous

    def mark_ambiguous(self, address: str) -> None:
        """Mark an address as one that may lead to several sessions."""
        self.leave_open(address, [])
        if address not in self.ambiguous:
            self.ambiguous.append(address)

    def leave_open(self, address: str, packet_ids: list[int]) -> None:
        """Add packet ids that the broker at this address may still hold, and make it the most recent address."""
        self.open_ids[address] = list(dict.fromkeys(self.open_ids.pop(address, []) + packet_ids))[-OPEN_IDS_MAX:]
        if len(self.open_ids) > ADDRESSES_MAX:
            del self.open_ids[next(iter(self.open_ids))]
            self.ambiguous = [known for known in self.ambiguous if known in self.open_ids]


@final
class Uplinks:
    def __init__(self) -> None:
        self.configured: dict[int, Uplink] = {}  # by sid; the queue of a removed uplink has no entry
        self.connections: dict[str, Connection] = {}  # by uplink name, including handshakes in progress
        self.standby: dict[str, Connection] = {}  # connections that are to replace those in ``connections``
        self.events: list[Event] = []
        self.refused: dict[str, dict[int, int]] = {}  # by client id of the session: reason code -> how often

        self.too_large: dict[str, int] = {}  # by name: inbound messages above our packet size limit
        self.progress: dict[str, UplinkProgress] = {}  # by client id of the session
        self.sessions: dict[int, RemoteSessions] = {}  # by sid

    def of(self, session: Session) -> Uplink | None:
        return self.configured.get(session.sid)

    def progress_of(self, session: Session) -> UplinkProgress:
        found = self.progress.get(session.client_id)
        if found is None:
            found = UplinkProgress()
            self.progress[session.client_id] = found
        return found

    def heartbeat_returned(self, login: Login, data: bytes) -> None:
        event = Event(login, BEAT)
        event.data = data
        self.events.append(event)

    def dials_as(self, client_id: str) -> bool:
        """Tell whether an uplink awaits its CONNACK under this client id, which shows that the gateway has connected to
        itself.

        MQTT 5 detects the loop by the origin property; with 3.1.1, messages would loop forever.
        """
        for connection in [*self.connections.values(), *self.standby.values()]:
            remote = remote_of(connection)
            if connection.session is None and remote is not None and remote.login.client_id == client_id:
                return True
        return False

    def count(self, session: Session, reason: int) -> None:
        """Count a refusal by the remote broker."""
        counts = self.refused.setdefault(session.client_id, {})
        counts[reason] = counts.get(reason, 0) + 1


def uplinks_of(core: Core) -> Uplinks:
    return core.state(Uplinks)
