"""Arithmetic on periods. A period is its first and its last time."""

from collections.abc import Iterable
from heapq import nlargest
from itertools import pairwise

type Period = tuple[int, int]


def joined(periods: Iterable[Period], distance: int = 0, most: int = 0) -> list[Period]:
    """Sort periods, and join those that are at most ``distance`` apart.

    Beyond ``most`` periods, the shortest pauses between them are given up too.
    """
    found: list[Period] = []
    for first, last in sorted(periods):
        if found and first - found[-1][1] <= distance:
            found[-1] = (found[-1][0], max(last, found[-1][1]))
        else:
            found.append((first, last))
    if not most or len(found) <= most:
        return found
    longest = nlargest(most - 1, range(1, len(found)), key=lambda at: found[at][0] - found[at - 1][1])
    return [(found[start][0], found[end - 1][1]) for start, end in pairwise([0, *sorted(longest), len(found)])]


def divided(period: Period, by: Iterable[Period]) -> tuple[list[Period], list[Period]]:
    """Return the parts of a period that lie within any of ``by``, and the parts that lie outside all of them."""
    first, last = period
    touching = joined((start, end) for start, end in by if start <= last and end >= first)
    inside = [(max(first, start), min(last, end)) for start, end in touching]
    if not inside:
        return [], [period]
    between = pairwise([(first, first), *inside, (last, last)])
    return inside, [(before[1], after[0]) for before, after in between if before[1] < after[0]]
