"""Tell whether a confirmation still covers a queue that is deleted with its destination.

Such a queue cannot keep the messages that came after the count. It grows with every message of the plant, so a demand
for the exact number could never be met.
"""

from typing import Final

from gateway.common.util.units import count

_GROWTH_MAX: Final = 0.1  # of the counted messages


def growth_fault(counted: int | None, queued: int) -> str:
    """Say why the visitor must confirm again, or return "". ``counted`` is None if the page had no number."""
    if counted is None or queued <= counted * (1 + _GROWTH_MAX):
        return ""
    return (
        f"Nothing was deleted: the queue now has {count(queued)} messages, and you have confirmed {count(counted)}. "
        "Confirm again to delete them all."
    )
