"""Write line protocol from numbers and the prepared text around them, without an object for each value.

Plans use it (docs/design/plans.md). Every point gets the tie 0.
"""

from typing import Final, final

from librt.strings import StringWriter
from mypy_extensions import i64, mypyc_attr

_SPACE: Final = 0x20
_COMMA: Final = 0x2C
_MINUS: Final = 0x2D
_POINT: Final = 0x2E
_ZERO: Final = 0x30
_PLACES_MAX: Final = 8


@mypyc_attr(acyclic=True)
@final
class Frame:
    """The text around the number of one series: ``start``, a space, ``before``, the number and ``after``.

    A number in quotes is written twice, first as a text, with ``middle`` between the two.
    """

    def __init__(self, start: str, before: str, after: str, middle: str = "") -> None:
        self.start = start  # the measurement and the tags
        self.before = before
        self.middle = middle
        self.after = after
        self.tagged: object = None  # what a source's tags last made of it; see ``tags.py``


@final
class LineWriter:
    """Writes the points of one message. With ``as_fields``, consecutive values of one time share a point."""

    def __init__(self, as_fields: bool) -> None:
        self.as_fields = as_fields
        self.count: int = 0  # of values
        self.needs_clock: bool = False  # some value has the arrival time
        self._out = StringWriter()
        self._utc_ms: i64 = 0  # of the open line
        self._ending = ""  # of the open line

    def add_text(self, frame: Frame, number: str, utc_ms: i64) -> None:
        self._begin(frame, utc_ms)
        if len(frame.middle) > 0:
            self._out.write(number)
            self._out.write(frame.middle)
        self._out.write(number)
        self._out.write(frame.after)

    def add_quoted(self, frame: Frame, text: str, number: float, utc_ms: i64) -> None:
        """Write a number in quotes whose number is scaled."""
        self._begin(frame, utc_ms)
        self._out.write(f"{text}{frame.middle}{spelled(number)}{frame.after}")

    def add_number(self, frame: Frame, number: float, utc_ms: i64) -> None:
        """Like ``add_text`` with the ``spelled`` number, but without making that text."""
        self._begin(frame, utc_ms)
        if not _write_short(self._out, number):
            self._out.write(repr(number))
        self._out.write(frame.after)

    def finish(self) -> bytes:
        self._out.write(self._ending)
        return self._out.getvalue().encode()

    def _begin(self, frame: Frame, utc_ms: i64) -> None:
        out = self._out
        self.count += 1
        if self.as_fields and utc_ms == self._utc_ms:
            out.append(_COMMA)
        else:
            out.write(self._ending)
            out.write(frame.start)
            out.append(_SPACE)
        if utc_ms != self._utc_ms:
            self._utc_ms = utc_ms
            self._ending = f" {utc_ms}000000\n"
        out.write(frame.before)


def spelled(number: float) -> str:
    """Return ``repr(number)``. Compiled, this is many times faster for a number with few decimal places."""
    out = StringWriter()
    return out.getvalue() if _write_short(out, number) else repr(number)


def _write_short(out: StringWriter, number: float) -> bool:
    """Write a number that has few decimal places. For any other number, write nothing and return False.

    No two decimals of up to 15 digits are the same float, so a decimal that gives the number is the one of ``repr``.
    """
    size = abs(number)
    if size < 0.001:
        return False
    scale = 10.0
    places: i64 = 1
    while places <= _PLACES_MAX and size * scale < 1e15:
        digits: i64 = int(size * scale + 0.5)
        if float(digits) / scale == size:
            if number < 0.0:
                out.append(_MINUS)
            _write_digits(out, digits, places)
            return True
        scale *= 10.0
        places += 1
    return False


def _write_digits(out: StringWriter, digits: i64, places: i64) -> None:
    """Write the digits, with a point before the last ``places`` of them."""
    if digits >= 10 or places > 0:
        _write_digits(out, digits // 10, places - 1)
    if places == 1:
        out.append(_POINT)
    out.append(_ZERO + digits % 10)
