"""Read a point in time from a command line or a request."""

import re
import time
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final
lazy import zoneinfo

from gateway.common.util.units import UNITS_MS

EXPECTED: Final = "a duration such as 90m, 12h or 7d, a time such as 2026-01-31T06:00, or UTC milliseconds"
_AGO: Final = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?)(s|m|h|d|w)")
_MILLISECONDS: Final = re.compile(r"0|[0-9]{11,14}")
# A date with minutes or seconds. As milliseconds, it would be a time in 1976 or after 2600.
_COMPACT: Final = re.compile(r"20[0-9]{2}(0[1-9]|1[0-2])[0-3][0-9][0-2][0-9]([0-5][0-9]){1,2}")
_TIME_OF_DAY: Final = re.compile(r"([01]?[0-9]|2[0-3]):([0-5][0-9])(?::([0-5][0-9]))?")


def is_relative(text: str) -> bool:
    return text == "now" or _AGO.fullmatch(text) is not None


def with_dates(since: str, until: str, now_ms: int) -> tuple[str, str]:
    """Give a date to the ends of a period that are local times of day, such as 22:00. Raises ValueError.

    The start is the last such time, and the end is the first one after the start.
    """
    now = datetime.fromtimestamp(now_ms / 1000)
    if start := _on_day_of(now, since):
        since = (start if start <= now else start - timedelta(days=1)).isoformat()
    if _TIME_OF_DAY.fullmatch(until):
        after = now - timedelta(days=1)  # with a duration as the start, it is the last such time
        if since and not is_relative(since):
            after = datetime.fromtimestamp(parse_time(since, now_ms, local=True) / 1000)
        if end := _on_day_of(after, until):
            until = (end if end > after else end + timedelta(days=1)).isoformat()
    return since, until


def _on_day_of(day: datetime, text: str) -> datetime | None:
    if (found := _TIME_OF_DAY.fullmatch(text)) is None:
        return None
    hour, minute, second = map(int, found.groups("0"))
    return day.replace(hour=hour, minute=minute, second=second, microsecond=0)


def parse_time(text: str, now_ms: int, local: bool = False) -> int:
    """Return UTC ms. A duration counts back from ``now_ms``. A time without a zone is in UTC, or with ``local`` in this
    computer's zone. Raises ValueError.
    """
    if text == "now":
        return now_ms
    if found := _AGO.fullmatch(text):
        return max(0, now_ms - round(float(found[1]) * UNITS_MS[found[2]]))
    if _COMPACT.fullmatch(text):
        text = f"{text[:8]}T{text[8:]}"
    elif _MILLISECONDS.fullmatch(text):
        return int(text)
    try:
        moment = datetime.fromisoformat(text)
        if moment.tzinfo is None and not local:
            moment = moment.replace(tzinfo=UTC)
        return max(0, round(moment.timestamp() * 1000))
    except ValueError, OverflowError, OSError:
        raise ValueError(f"{text}: expected {EXPECTED}") from None


def parse_future_time(text: str, now_ms: int) -> int:
    """Like ``parse_time``, but a duration counts on from ``now_ms``."""
    if found := _AGO.fullmatch(text):
        return now_ms + round(float(found[1]) * UNITS_MS[found[2]])
    return parse_time(text, now_ms)


def zone_named(name: str) -> tzinfo:
    """Read a zone such as Europe/Berlin or UTC+01:00. Raises ValueError."""
    try:
        if name.startswith("UTC"):
            return datetime.strptime(name.removeprefix("UTC") or "Z", "%z").tzinfo or UTC
        return zoneinfo.ZoneInfo(name)
    except zoneinfo.ZoneInfoNotFoundError, OSError, ValueError:
        raise ValueError(f"zone {name}: expected a time zone such as Europe/Berlin or UTC+01:00") from None


def zone_text(moment: datetime) -> str:
    """Name the zone of a time: "CET", or "UTC+03" for a zone whose abbreviation is a number."""
    name = moment.strftime("%Z")
    return name if name[:1].isalpha() else f"UTC{name}"


def utc_ms() -> int:
    return time.time_ns() // 1_000_000
