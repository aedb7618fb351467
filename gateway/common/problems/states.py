"""The words that the rows of the catalogue give to a source or destination as its state.

A source or destination with several problems has the state that stands first here. Its cause and next step are those of
the same problem. Without a problem, its state only says what it is doing, such as "sending" or "connected".
"""

from typing import Final

REFUSED: Final = "refused"
OFFLINE: Final = "offline"
UNCOLLECTED: Final = "not collected"
SILENT: Final = "silent"
PAUSED: Final = "paused"
AT_RISK: Final = "at risk"  # for any other problem of a destination, which would cost values in an outage

OF_SOURCES: Final = (
    *(REFUSED, OFFLINE, UNCOLLECTED, SILENT, "tags failing", "values missing", "unreadable", "wrong values"),
    *("partly collected", "wrong clock", AT_RISK),
)
OF_DESTINATIONS: Final = (
    *(PAUSED, "orphaned", REFUSED, "failing", "never connected", "not fetching", "taken over", OFFLINE, "stalled"),
    *("not subscribed", "falling behind", "refuses values", "has a gap", "may have a gap", "has wrong times"),
)


def rank(state: str, order: tuple[str, ...]) -> int:
    """A problem without a state comes last."""
    return order.index(state) if state in order else len(order)
