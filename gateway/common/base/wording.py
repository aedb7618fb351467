"""Phrases that many messages share."""

import re
from collections.abc import Sequence


def first_few(names: Sequence[str], most: int) -> str:
    """List at most so many names, and count the rest: "a, b and 3 more"."""
    listed = ", ".join(names[:most])
    return f"{listed} and {len(names) - most} more" if len(names) > most else listed


def plural(count: float, one: str, several: str = "") -> str:
    """Return the words that follow a count, such as "row" or "rows". By default, ``several`` adds an s."""
    return one if count == 1 else several or f"{one}s"


def natural_order(name: str) -> str:
    """Return a key by which "Press 2" sorts before "press 10"."""
    return re.sub(r"[0-9]+", lambda number: number[0].zfill(20), name.casefold())
