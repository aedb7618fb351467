"""The state shared by all uplinks: connections, events and counters."""

from typing import final

from gateway.core.base.uplink_config import BEAT, Event, Login, Uplink
from gateway.core.model.session import Channel, Session
from gateway.core.model.uplink.progress import Progress
from gateway.core.model.uplink.sessions import RemoteSessions


@final
class Uplinks:
    def __init__(self) -> None:
        self.configured: dict[int, Uplink] = {}  # by sid; the queue of a removed uplink has no entry
        self.calls: dict[str, Channel] = {}  # by uplink name, including handshakes in progress
        self.standby: dict[str, Channel] = {}  # connections that are to replace those in ``calls``
        self.events: list[Event] = []
        self.refused: dict[str, dict[int, int]] = {}  # by client id of the session: reason code -> how often

        self.too_large: dict[str, int] = {}  # by name: inbound messages above our packet size limit
        self.progress: dict[str, Progress] = {}  # by client id of the session
        self.sessions: dict[int, RemoteSessions] = {}  # by sid

    def of(self, s: Session) -> Uplink | None:
        return self.configured.get(s.sid)

    def progress_of(self, s: Session) -> Progress:
        found = self.progress.get(s.client_id)
        if found is None:
            found = Progress()
            self.progress[s.client_id] = found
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
        for c in [*self.calls.values(), *self.standby.values()]:
            if c.session is None and c.remote is not None and c.remote.login.client_id == client_id:
                return True
        return False

    def count(self, s: Session, reason: int) -> None:
        """Count a refusal by the remote broker."""
        counts = self.refused.setdefault(s.client_id, {})
        counts[reason] = counts.get(reason, 0) + 1
