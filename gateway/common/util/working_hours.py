"""When a machine is expected to run, such as ``mon-fri 06:00-22:00, sat 06:00-14:00 Europe/Berlin``."""

import functools
import os
import re
from collections.abc import Iterator
from datetime import datetime, time, timedelta, tzinfo
from typing import Final, NamedTuple
lazy import zoneinfo

from gateway.common.util.periods import joined
from gateway.common.util.times import utc_ms, zone_text

ALWAYS: Final = "always"
IRREGULAR: Final = "irregular"  # it may be off whenever it likes
DAYS: Final = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
DAY_MINUTES: Final = 1440
DAYS_MAX: Final = 400  # of a period; earlier ones are not looked at
_DAY: Final = "|".join(DAYS)
_SHIFT: Final = re.compile(rf"({_DAY})(?:-({_DAY}))? +(\d\d?):([0-5]\d)-(\d\d?):([0-5]\d)", re.IGNORECASE)


class Shift(NamedTuple):
    weekday: int
    start: int  # minutes after that day's midnight
    end: int  # may be on the next day


class WorkingHours(NamedTuple):
    shifts: tuple[Shift, ...]  # none, if it is irregular
    zone: tzinfo | None = None  # None = the gateway's

    def within(self, first: int, last: int) -> list[tuple[int, int]]:
        """Return the parts of a period that are working hours. All times are UTC ms."""
        parts = joined(self._around(max(first, last - DAYS_MAX * 86_400_000), last))
        return [(max(start, first), min(end, last)) for start, end in parts if start <= last and end > first]

    def expected_ms(self, since: int, now: int) -> int | None:
        """Return for how long the machine has been expected without a break, from ``since`` on; None = it is not."""
        parts = self.within(since, now + 1)
        return max(now - parts[-1][0], 0) if parts and parts[-1][1] > now else None

    def _around(self, first: int, last: int) -> Iterator[tuple[int, int]]:
        day = datetime.fromtimestamp(first / 1000, self.zone).date() - timedelta(days=1)
        last_day = datetime.fromtimestamp(last / 1000, self.zone).date()
        while self.shifts and day <= last_day:
            midnight = datetime.combine(day, time(), self.zone)
            for shift in self.shifts:
                if shift.weekday == day.weekday():
                    yield _utc_ms(midnight, shift.start), _utc_ms(midnight, shift.end)
            day += timedelta(days=1)


def _utc_ms(midnight: datetime, minutes: int) -> int:
    return int((midnight + timedelta(minutes=minutes)).timestamp()) * 1000


@functools.lru_cache(maxsize=256)
def working_hours(text: str) -> WorkingHours | None:
    """Return None for a machine that always runs. Raises ValueError."""
    if text == ALWAYS:
        return None
    if text == IRREGULAR:
        return WorkingHours(())
    shifts, _, last_word = text.strip().rpartition(" ")
    zone = None
    if last_word[:1].isalpha():
        try:
            zone = zoneinfo.ZoneInfo(last_word)
        except zoneinfo.ZoneInfoNotFoundError, OSError:
            raise ValueError(last_word) from None
    else:
        shifts = text
    return WorkingHours(tuple(shift for part in shifts.split(",") for shift in _shifts(part.strip())), zone)


def lacks_zone(text: str) -> bool:
    """Tell whether these are valid shifts without a zone, which are in the gateway's."""
    try:
        hours = working_hours(text)
    except ValueError:
        return False
    return hours is not None and bool(hours.shifts) and hours.zone is None


def with_gateway_zone(text: str) -> str:
    """Spell out the zone of hours that have none. Call it only on the gateway."""
    return f"{text} {gateway_zone()}" if lacks_zone(text) else text


def gateway_zone() -> str:
    """Name this machine's zone, such as Europe/Berlin. If it has no name, return its abbreviation."""
    place = os.environ.get("TZ", "").removeprefix(":") or os.path.realpath("/etc/localtime")
    name = place.rpartition("zoneinfo/")[2]
    try:
        zoneinfo.ZoneInfo(name)
    except zoneinfo.ZoneInfoNotFoundError, OSError, ValueError:
        return zone_text(datetime.fromtimestamp(utc_ms() / 1000).astimezone())
    return "UTC" if name == "Etc/UTC" else name


def _shifts(text: str) -> Iterator[Shift]:
    found = _SHIFT.fullmatch(text)
    if found is None:
        raise ValueError(text)
    first, last = DAYS.index(found[1].lower()), DAYS.index((found[2] or found[1]).lower())
    start, end = 60 * int(found[3]) + int(found[4]), 60 * int(found[5]) + int(found[6])
    if start >= DAY_MINUTES or end > DAY_MINUTES:
        raise ValueError(text)
    for day in range(first, first + (last - first) % 7 + 1):
        yield Shift(day % 7, start, end if end > start else end + DAY_MINUTES)
