"""Count queued messages as people are shown them: a message is queued until its receiver has acknowledged it.

The broker reports the waiting messages apart from those in flight. An output without its database has thousands in
flight, and may have none waiting.
"""

from collections.abc import Mapping
from typing import Final

from gateway.common.status.broker import Status
from gateway.common.status.drop_reasons import drop_reason
from gateway.common.status.sessions import SessionRow
from gateway.common.util.units import size

WAITED_MS: Final = 2000  # younger messages are merely under way


def in_session(row: SessionRow) -> int:
    return row["queue_messages"] + row["inflight"]


def in_gateway(status: Status) -> int:
    return status["queue"]["messages"] + status["inflight"]


def has_backlog(status: Status) -> bool:
    """Tell whether any message is queued, apart from those that were sent a moment ago."""
    queue = status["queue"]
    return queue["messages"] > 0 or (status["inflight"] > 0 and queue["oldest_ms"] >= WAITED_MS)


def size_text(waiting_bytes: int, inflight: int) -> str:
    """Describe the size of a queue. The broker does not report that of the messages in flight."""
    return f"{size(waiting_bytes)} waiting, {inflight:,} in flight" if inflight else size(waiting_bytes)


def losses(drops: Mapping[str, int]) -> int:
    return sum(n for reason, n in drops.items() if not drop_reason(reason).best_effort)
