"""One connection of an uplink to a remote broker."""

import dataclasses
from typing import Final, final

from gateway.broker.services.uplink import state_machine
from gateway.broker.services.uplink.connect import OpenConnection, why
from gateway.common.base.uplink_config import (
    Event,
    Login,
)
from gateway.common.settings.uplink_kinds import Remote
from gateway.common.status import failures
from gateway.common.status.failures import Failure
from gateway.common.util.connection_errors import cause_of_error
from gateway.mqtt.reasons import KEEP_ALIVE_TIMEOUT, NOT_AUTHORIZED, QUOTA_EXCEEDED, SERVER_SHUTTING_DOWN, reason_name

_CAUSES: Final = {  # by DISCONNECT code
    NOT_AUTHORIZED: failures.LACKS_RIGHT,
    QUOTA_EXCEEDED: failures.AT_LIMIT,
    SERVER_SHUTTING_DOWN: failures.UNREACHABLE,
    KEEP_ALIVE_TIMEOUT: failures.UNREACHABLE,
}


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

    def why_ended(self, event: Event) -> Failure:
        """Describe why the connection ended."""
        text = event.text or "connection lost"
        if event.code:
            text = f"disconnected by the broker: {reason_name(event.code)} (0x{event.code:02x})"
        elif self.held.error is not None:
            text = why(self.held.error)
        if event.unanswered and not event.moved:
            text += f", before it answered the SUBSCRIBE to {', '.join(event.unanswered[:3])}"
        return Failure(text, _CAUSES.get(event.code) or cause_of_error(self.held.error))
