"""The reasons why a connection is not being read."""

from typing import Final, final

from mypy_extensions import i64

CONNECTING: Final = 1  # between CONNECT and CONNACK
PUBLISHES_PAUSED: Final = 2  # see backpressure.py
OUTPUT_UNREAD: Final = 4  # the client does not read its responses
RESPONSES_PENDING: Final = 8

PENDING_MAX: Final = 2048  # responses of one connection that may wait for a commit


@final
class ReadGate:
    def __init__(self) -> None:
        self.reasons: i64 = 0  # bit set
        self._pending: i64 = 0

    def close(self, reason: i64) -> None:
        self.reasons |= reason

    def open(self, reason: i64) -> bool:
        """Clear one reason; return True if reading resumes as a result."""
        last = self.reasons == reason
        self.reasons &= ~reason
        return last

    def response_deferred(self) -> None:
        self._pending += 1
        if self._pending > PENDING_MAX:
            self.close(RESPONSES_PENDING)

    def response_sent(self) -> bool:
        """Record that a pending response was sent; return True if reading resumes as a result."""
        self._pending -= 1
        return self._pending <= PENDING_MAX // 2 and self.open(RESPONSES_PENDING)
