"""Announce dropped messages. The alarm counts all drops since it was raised, and names the period of their arrival."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final, final

from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, Key
from gateway.common.status.drop_reasons import drop_reason
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.times import parse_time

KEY: Final = Key(catalogue.MESSAGES_DROPPED.alarm, "")
_PERIOD_IN_TEXT: Final = re.compile(r"; the gaps are between (\S+Z) and (\S+Z) ")


@final
class DropWatch:
    """``counts`` has the totals by reason that were seen at the last check; None before the very first."""

    def __init__(self, counts: dict[str, int] | None) -> None:
        self.counts = counts

    def check(self, totals: Mapping[str, int], arrived: tuple[int, int] | None, alarm: Found | None) -> Iterator[Found]:
        """``arrived`` is the period of the new drops in UTC ms, and ``alarm`` the active one."""
        before = self.counts
        self.counts = {reason: count for reason, count in totals.items() if drop_reason(reason).alarm}
        dropped = Counter(self.counts) - Counter(self.counts if before is None else before)
        if not dropped:
            return
        times = list(arrived or ())
        if alarm is not None:
            dropped.update(alarm.fields.get("counts", {}))
            times += _times_of(alarm)
        times = [min(times), max(times)] if times else []
        text = ", ".join(f"{count} {reason}" for reason, count in sorted(dropped.items()))
        yield catalogue.MESSAGES_DROPPED.found(dropped=text, period=_period(times), counts=dict(dropped), times=times)


def period_of(alarm: Found) -> str:
    """Return the clause that names the period of all drops, or ""."""
    return _period(_times_of(alarm))


def _period(times: list[int]) -> str:
    if not times:
        return ""
    return f"; the gaps are between {utc_text(times[0])} and {utc_text(times[-1])} (see forebay report)"


def _times_of(alarm: Found) -> list[int]:
    if "times" in alarm.fields:
        return list(alarm.fields["times"])
    stored = _PERIOD_IN_TEXT.search(alarm.text)  # an old record has only the text
    try:
        return [] if stored is None else [parse_time(stored[1], 0), parse_time(stored[2], 0)]
    except ValueError:
        return []
