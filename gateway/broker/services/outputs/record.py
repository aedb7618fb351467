"""What the broker stores for an output, in a row of the state table.

It changes with each write to the database, but is saved only at a stop, at a failure, and around a resend.
"""

import json
from dataclasses import asdict, dataclass, field
from typing import Any, Final, final

from gateway.common.status.outputs import Assurance

ROW_PREFIX: Final = "output "


@final
@dataclass
class Loss:
    """Messages that the database lacks, and that are being resent. Times are in UTC ms."""

    offset: int  # of the first message that is yet to be copied; 0 = select by time
    first: int
    last: int
    is_certain: bool  # otherwise it opens no gap: a crash has only left it unknown, or the output was removed
    resend_id: int = 0
    copies: int = 0
    copies_end: int = 0  # the log offset after them, once all are queued
    lacking: list[tuple[int, int]] = field(default_factory=list)  # the periods that the history does not have


@final
@dataclass
class OutputRecord:
    place: str  # where the expected rows are
    expected: dict[str, Any] = field(default_factory=dict)  # only the output's process reads it
    assurance: Assurance | None = None
    crashed_at: int = 0  # UTC ms of a crash of the gateway, until the database has been compared again
    is_failing: bool = False
    was_failing: bool = False  # at that crash
    loss: Loss | None = None

    def pack(self) -> bytes:
        return json.dumps(asdict(self), separators=(",", ":")).encode()


def unpack_record(data: bytes) -> OutputRecord | None:
    try:
        document = json.loads(data)
        loss = document.pop("loss")
        return OutputRecord(**document, loss=Loss(**loss) if loss else None)
    except ValueError, TypeError, LookupError, AttributeError:
        return None
