"""Times as the visitor reads them: in the browser's zone, which ``app.js`` sends in a cookie, and with its name."""

import contextlib
import re
import zoneinfo
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Final

from gateway.common.util.times import utc_ms, zone_text
from gateway.common.util.units import span
from gateway.common.util.working_hours import gateway_zone

ZONE_COOKIE: Final = "forebay_zone"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_COOKIE: Final = re.compile(r"([A-Za-z0-9_+/-]{0,64}):(-?[0-9]{1,3})")  # the name, and the minutes ahead of UTC
_UTC_TEXT: Final = re.compile(r"\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z")
_zone: Final[ContextVar[tzinfo | None]] = ContextVar("zone", default=None)


def use_zone(cookie: str) -> None:
    """Set the zone for the rest of this request. An unknown name gives way to the offset."""
    found: tzinfo | None = None
    if given := _COOKIE.fullmatch(cookie):
        found = timezone(timedelta(minutes=int(given[2])))
        with contextlib.suppress(zoneinfo.ZoneInfoNotFoundError, OSError, ValueError):
            found = zoneinfo.ZoneInfo(given[1])
    _zone.set(found)


def zone() -> tzinfo | None:
    """Return the visitor's zone. None stands for the gateway's, as it does in ``datetime``."""
    return _zone.get()


def zone_name() -> str:
    """Name the zone of the page's times as an operation takes it, such as Europe/Berlin or UTC+01:00."""
    if (own := zone()) is not None:
        return str(own)
    name = gateway_zone()
    is_abbreviation = "/" not in name
    return str(timezone(local(utc_ms()).utcoffset() or timedelta())) if is_abbreviation else name


def local(ms: int) -> datetime:
    """Raises OverflowError, ValueError or OSError for a time that is out of range."""
    return (_EPOCH + timedelta(milliseconds=ms)).astimezone(zone())


def zone_at(ms: int) -> str:
    return zone_text(local(ms))


def clock_of(ms: int) -> str:
    """Format a timestamp, or show the number if it is out of range."""
    try:
        return f"{local(ms):%Y-%m-%d %H:%M:%S} {zone_at(ms)}"
    except OverflowError, ValueError, OSError:
        return str(ms)


def minute_of(ms: int) -> str:
    return f"{local(ms):%Y-%m-%d %H:%M} {zone_at(ms)}"


def short_time(ms: int, now: int) -> str:
    """Format a recent time for a line of a list: 07:38, or with its day if that is not today."""
    moment = local(ms)
    return f"{moment:%H:%M}" if moment.date() == local(now).date() else f"{moment.day} {moment:%b %H:%M}"


def duration(ms: int) -> str:
    return f"{max(ms, 0) // 1000} s" if ms < 60_000 else span(ms)


def range_of(first: int, last: int) -> str:
    """Format a period, naming a common day and zone once."""
    begin, end = clock_of(first), clock_of(last)
    match begin.split(" "), end.split(" "):
        case [day, time, zone_name], [end_day, end_time, end_zone_name] if zone_name == end_zone_name:
            begin = f"{day} {time}"
            if day == end_day:
                end = f"{end_time} {zone_name}"
    return f"{begin} to {end}"


def localized(text: str) -> str:
    """Convert the UTC times within a text of the broker."""

    def converted(found: re.Match[str]) -> str:
        try:
            return clock_of(round(datetime.fromisoformat(found[0]).timestamp() * 1000))
        except ValueError:
            return found[0]

    return _UTC_TEXT.sub(converted, text)
