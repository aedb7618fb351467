"""Phrases that many messages share."""

from collections.abc import Sequence


def first_few(names: Sequence[str], most: int) -> str:
    """List at most so many names, and count the rest: "a, b and 3 more"."""
    listed = ", ".join(names[:most])
    return f"{listed} and {len(names) - most} more" if len(names) > most else listed
