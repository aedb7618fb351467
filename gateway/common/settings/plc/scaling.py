"""What turns a raw number into a tag's value: its scale, offset, clamp and "no value" markers. Also its deadband."""

import re
from decimal import Decimal
from typing import Final, NamedTuple

from gateway.common.settings.plc.intervals import interval_of
from gateway.common.settings.plc.tag_table import Tag, TagError

_NUMBER: Final = re.compile(r"[+-]?([0-9]{1,20}[.,]?[0-9]{0,20}|[.,][0-9]{1,20})([eE][+-]?[0-9]{1,2})?")
_THOUSANDS: Final = re.compile(r"[+-]?[1-9][0-9]{0,2},[0-9]{3}")
_HEXADECIMAL: Final = re.compile(r"0x[0-9a-f]{1,16}")


class Clamp(NamedTuple):
    """The range to which a scaled value is limited. None leaves that end open."""

    low: Decimal | None = None
    high: Decimal | None = None

    def apply(self, value: Decimal) -> Decimal:
        if self.low is not None and value < self.low:
            return self.low
        return self.high if self.high is not None and value > self.high else value

    def as_cell(self) -> str:
        ends = ["" if end is None else f"{float(end) or 0:.15g}" for end in self]
        return "..".join(ends) if any(ends) else ""


class Scaling(NamedTuple):
    scale: Decimal = Decimal(1)
    offset: Decimal = Decimal(0)
    marker_numbers: tuple[Decimal, ...] = ()
    marker_bits: tuple[int, ...] = ()  # the markers that were given in hexadecimal, which ignore the sign
    clamp: Clamp | None = None

    @property
    def has_markers(self) -> bool:
        return bool(self.marker_numbers or self.marker_bits)

    def is_marker(self, raw: float, data: bytes) -> bool:
        """Tell whether the device has no value. ``data`` has the number's bytes, with the highest first."""
        return int.from_bytes(data) in self.marker_bits or Decimal(repr(raw)) in self.marker_numbers

    def apply(self, raw: float) -> float:
        value = Decimal(repr(raw)) * self.scale + self.offset
        return float(value if self.clamp is None or value.is_nan() else self.clamp.apply(value))


def linear_scaling_of(tag: Tag) -> Scaling:
    """Return only the scale and the offset. Raises TagError."""
    return Scaling(number_of("scale", tag.scale or "1"), number_of("offset", tag.offset or "0"))


def clamp_of(text: str) -> Clamp | None:
    """Read a cell such as 0..100, 0.. or ..100, which may be empty. Raises TagError."""
    if not text:
        return None
    ends = [end.strip() for end in text.split("..")]
    if len(ends) != 2 or not any(ends) or "..." in text:
        raise TagError(f"clamp {text}: expected a range such as 0..100, 0.. or ..100")
    low, high = (number_of("clamp", end) if end else None for end in ends)
    if low is not None and high is not None and low >= high:
        raise TagError(f"clamp {text}: expected the lower end first")
    return Clamp(low, high)


def deadband_of(text: str) -> float:
    """Raises TagError."""
    if text.endswith("%") or text.startswith("-"):
        raise TagError(f"deadband {text}: expected a number of 0 or more in the tag's unit, such as 0.5")
    return float(number_of("deadband", text))


def scaling_of(tag: Tag, is_number: bool, size: int) -> Scaling:
    """``size`` is that of the tag's type, in bytes. Raises TagError."""
    scale, offset, *_ = linear_scaling_of(tag)
    if tag.deadband:
        deadband_of(tag.deadband)
    if tag.interval:
        interval_of(tag.interval)
    if not scale or (not is_number and (scale != 1 or offset)):
        raise TagError("only a number can have a scale, which must not be 0, or an offset")
    if not is_number and (tag.no_value or tag.scale_register or tag.clamp):
        raise TagError("only a number can have a clamp, a no_value or a scale_register")
    markers = tag.no_value.lower().split()
    bits = tuple(int(marker, 16) for marker in markers if _HEXADECIMAL.fullmatch(marker))
    if any(marker >> 8 * size for marker in bits):
        raise TagError(f"no_value {tag.no_value}: the tag's type has only {8 * size} bits")
    numbers = tuple(number_of("no_value", marker) for marker in markers if not _HEXADECIMAL.fullmatch(marker))
    return Scaling(scale, offset, numbers, bits, clamp_of(tag.clamp))


def number_of(column: str, text: str) -> Decimal:
    """Read a cell, which may have a decimal comma. Raises TagError."""
    if not _NUMBER.fullmatch(text) or _THOUSANDS.fullmatch(text):
        raise TagError(
            f"{column} {text}: expected a number such as 0.1 (not 1/10), with no unit or thousands separator"
        )
    return Decimal(text.replace(",", "."))
