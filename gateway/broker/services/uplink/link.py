"""One connection of an uplink to a remote broker."""

import dataclasses
from typing import final

from gateway.broker.services.uplink import state_machine
from gateway.broker.services.uplink.connect import OpenConnection, why
from gateway.common.base.uplink_config import (
    Event,
    Login,
)
from gateway.common.settings.uplink_kinds import Remote
from gateway.mqtt.reasons import reason_name


@final
@dataclasses.dataclass
class Link:
    """One connection, from its CONNECT on."""

    held: OpenConnection
    login: Login
    remote: Remote
    address: int  # index
    beat_at: int = state_machine.FAR  # when the next heartbeat is due
    repeat_at: int = state_machine.FAR  # when the first heartbeat is sent again, unless it has returned
    beat_missing: bool = False  # a heartbeat was sent, and its echo is awaited
    forwards: bool = False  # a heartbeat has returned

    @property
    def ip(self) -> str:
        return self.held.candidate.ip if self.held.candidate is not None else ""

    def why_ended(self, event: Event) -> str:
        """Describe why the connection ended."""
        text = event.text or "connection lost"
        if event.code:
            text = f"disconnected by the broker: {reason_name(event.code)} (0x{event.code:02x})"
        elif self.held.error is not None:
            text = why(self.held.error)
        if event.unanswered and not event.moved:
            text += f", before it answered the SUBSCRIBE to {', '.join(event.unanswered[:3])}"
        return text
