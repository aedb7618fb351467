"""Human-readable numbers."""

import math
from typing import Final

from gateway.common.base.wording import plural

UNITS_MS: Final = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
_YEAR_S: Final = 365 * 86_400
# each unit with its seconds, and the least number of them for which it is used
_ESTIMATES: Final = (("year", _YEAR_S, 2), ("month", _YEAR_S // 12, 3), ("day", 86_400, 2), ("hour", 3600, 0))


def size(count: int) -> str:
    """Format bytes: 12.3 MiB."""
    value = float(count)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if value < 1024:
            return f"{count} B" if unit == "B" else f"{value:.1f} {unit}"
        value /= 1024
    return f"{value:.1f} TiB"


def span(millis: float) -> str:
    """Format a duration: 3.2 s, 5 min, 2 h 10 min, 4 d 3 h."""
    if millis < 60_000:
        return f"{millis / 1000:.1f} s"
    minutes = int(millis // 60_000)
    if minutes < 60:
        return f"{minutes} min"
    hours, minutes = divmod(minutes, 60)
    return f"{hours} h {minutes} min" if hours < 24 else f"{hours // 24} d {hours % 24} h"


def in_one_unit(seconds: float) -> str:
    """Format a duration for a sentence: 90 s, 45 min, 2.5 h."""
    for unit, shown in (("d", "d"), ("h", "h"), ("m", "min")):
        amount = seconds * 1000 / UNITS_MS[unit]
        if amount >= 2:
            return f"{figure(amount)} {shown}"
    return f"{figure(seconds)} s"


def about(seconds: float) -> str:
    """Format an estimate as people say it: 12 minutes, 1.5 hours, 52 days, 8 months, over 20 years."""
    if seconds > 20 * _YEAR_S:
        return "over 20 years"
    if seconds < 3600:
        return _with_unit(str(int(seconds // 60)), "minute") if seconds >= 60 else "less than a minute"
    unit, unit_s = next((unit, unit_s) for unit, unit_s, least in _ESTIMATES if seconds >= least * unit_s)
    return _with_unit(figure(seconds / unit_s, 1 if unit in ("day", "month") else 2), unit)


def years(number: float) -> str:
    return about(number * _YEAR_S)


def _with_unit(amount: str, unit: str) -> str:
    return f"{amount} {plural(float(amount.replace(',', '')), unit)}"


def figure(number: float, digits: int = 3) -> str:
    """Format a number with that many significant digits, or with all before the point, and never with an exponent."""
    if not number or not math.isfinite(number):
        return f"{number:g}"
    decimals = max(digits - 1 - math.floor(math.log10(abs(number))), 0)
    text = f"{number:,.{decimals}f}"
    return text.rstrip("0").removesuffix(".") if decimals else text


def count(number: float) -> str:
    """Format a count: 999, 12,345, 1.23 M."""
    if number < 100_000:
        return f"{number:,.0f}"
    for factor, unit in ((1e6, "k"), (1e9, "M"), (1e12, "G")):
        if number < factor * 0.9995:
            return f"{number * 1000 / factor:.3g} {unit}"
    return f"{number / 1e12:,.0f} T"


def rate(per_second: float) -> str:
    """Format a rate per second: 0, 0.4, 12, 3,456."""
    if 0 < per_second < 0.05:
        return "< 0.1"
    return f"{per_second:.1f}" if 0 < per_second < 9.95 else count(per_second)


def ahead_or_behind(ahead_ms: int) -> str:
    """Compare a clock with another one, which the sentence names next."""
    return f"{span(abs(ahead_ms))} {'ahead of' if ahead_ms > 0 else 'behind'}"
