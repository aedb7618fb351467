"""The hints of a message: what its payload cannot tell, and the gateway has decided at its arrival.

``gateway.values.watch`` decides them, and ``gateway.values.hinted`` applies them. Most messages have none. The packed
form is a stored format: a JSON object with the keys of ``Hints._as_record``. Unknown keys and wrong types are skipped.
"""

import json
from json.encoder import encode_basestring_ascii
from typing import Final, final

from mypy_extensions import mypyc_attr

from gateway.common.base.clock_steps import NO_STEPS, Steps

NONE_NEEDED: Final = b"{}"  # tells a client that the gateway follows the topic, and has decided on no hint
SENDER: Final = "the sender"  # as ``unsure_label``: the topic belongs to another machine
_CACHED_MAX: Final = 1024
_CACHED_BYTES_MAX: Final = 1024
_LATE_MS_MAX: Final = 1_000_000_000_000
_TIME_MAX: Final = 100_000_000_000_000
_STEPS_MAX: Final = 16
_NO_NAMES: Final[list[str]] = []  # shared, and never changed


@mypyc_attr(acyclic=True)
@final
class Hints:
    """A list is replaced, and never changed in place. Unpacked hints are shared, and must not be changed at all."""

    def __init__(self) -> None:
        # Whose readings they are
        self.apart_by: str = ""  # the field whose content precedes the names
        self.login: str = ""  # precedes the names
        self.unsure_label: str = ""  # a field with a new content, which may or may not mean another device
        self.unsure_fields: list[str] = _NO_NAMES  # likewise, but each concerns only its own object
        # What they are worth
        self.code_fields: list[str] = _NO_NAMES  # quality fields whose numbers are OPC DA codes
        self.part: str = ""  # a field with the code of a new part, so that "quality": "NOK" is a verdict on the part
        self.words: list[str] = _NO_NAMES  # series of numbers that have a word in this message
        self.hex_codes: list[str] = _NO_NAMES  # series of hexadecimal codes, whose digits are no number
        self.counts: list[str] = _NO_NAMES  # values, without a prefix, that have counted up to a marker such as 32767
        self.ended: list[str] = _NO_NAMES  # series that get a bad null
        # When they were taken
        self.late: int | None = None  # the newest reading was taken so many ms before the arrival
        self.clock_steps: Steps = NO_STEPS  # correct the device's times
        self.is_clock_relative: bool = False  # they apply to times without a zone, unless an option gives the zone
        self.is_time_unsure: bool = False
        self.is_will: bool = False
        self.waited: int = 0  # ms in the queue of a gateway that is not admitted

    def doubt(self, field: str, is_nested: bool) -> None:
        if not is_nested:
            self.unsure_label = field
        elif field not in self.unsure_fields:
            self.unsure_fields = [*self.unsure_fields, field]

    def is_passing(self) -> bool:
        """Tell whether the topic's next message probably has other hints."""
        has_doubts = self.unsure_label != "" or len(self.unsure_fields) > 0 or self.is_time_unsure
        return has_doubts or self.is_will or self.part != "" or len(self.ended) + len(self.counts) > 0

    def pack(self) -> bytes:
        """Return b"" if there is no hint."""
        has_lists = len(self.code_fields) + len(self.words) + len(self.hex_codes) + len(self.clock_steps) > 0
        if self.is_passing() or has_lists or self.is_clock_relative or self.late is not None or self.waited > 0:
            return json.dumps(self._as_record(), separators=(",", ":")).encode()
        if self.login and not self.apart_by:  # logins take turns at each message, and ``json`` is slow
            return f'{{"login":{encode_basestring_ascii(self.login)}}}'.encode()
        return json.dumps(self._as_record(), separators=(",", ":")).encode() if self.apart_by else b""

    def naming(self) -> bytes:
        """Pack only the hints that change names."""
        naming = Hints()
        naming.apart_by, naming.login = self.apart_by, self.login
        return naming.pack()

    def _as_record(self) -> dict[str, object]:
        record: dict[str, object] = {
            "by": self.apart_by,
            "login": self.login,
            "whose": self.unsure_label,
            "within": self.unsure_fields,
            "part": self.part,
            "codes": self.code_fields,
            "words": self.words,
            "hex": self.hex_codes,
            "counts": self.counts,
            "ended": self.ended,
            "clock": self.clock_steps,
            "relative": self.is_clock_relative,
            "when": self.is_time_unsure,
            "will": self.is_will,
            "waited": self.waited,
        }
        record = {key: content for key, content in record.items() if content}
        if self.late is not None:
            record["late"] = self.late
        return record

    def is_same(self, other: Hints) -> bool:
        """Tell whether the other's packed form can stand for these hints. This is much faster than packing both."""
        if self.is_passing() or other.is_passing():
            return False
        has_same_names = self.apart_by == other.apart_by and self.login == other.login
        has_same_codes = self.code_fields == other.code_fields and self.hex_codes == other.hex_codes
        has_same_time = self.late == other.late and self.waited == other.waited
        has_same_clock = self.clock_steps == other.clock_steps and self.is_clock_relative == other.is_clock_relative
        return has_same_names and has_same_time and has_same_clock and has_same_codes and self.words == other.words


NO_HINTS: Final = Hints()
_unpacked: Final[dict[bytes, Hints]] = {}
_undated: Final[dict[bytes, bytes]] = {}


def unpack_hints(packed: bytes) -> Hints:
    """Anything invalid counts as no hint."""
    if len(packed) == 0:
        return NO_HINTS
    hints = _unpacked.get(packed)
    if hints is None:
        hints = _parsed(packed)
        if len(_unpacked) >= _CACHED_MAX:
            _unpacked.clear()
        if len(packed) <= _CACHED_BYTES_MAX:
            _unpacked[packed] = hints
    return hints


def without_times(packed: bytes) -> bytes:
    rest = _undated.get(packed)
    if rest is None:
        hints = _parsed(packed)
        hints.late, hints.clock_steps = None, NO_STEPS
        rest = hints.pack()
        if len(_undated) >= _CACHED_MAX:
            _undated.clear()
        if len(packed) <= _CACHED_BYTES_MAX:
            _undated[packed] = rest
    return rest


def with_waiting(packed: bytes, waited: int) -> bytes:
    hints = _parsed(packed)
    hints.waited = waited
    return hints.pack()


def _parsed(packed: bytes) -> Hints:
    hints = Hints()
    try:
        record = json.loads(packed)
    except ValueError, RecursionError:
        return hints
    if not isinstance(record, dict):
        return hints
    hints.apart_by = _text(record.get("by"))
    hints.login = _text(record.get("login"))
    hints.unsure_label = _text(record.get("whose"))
    hints.unsure_fields = _names(record.get("within"))
    hints.part = _text(record.get("part"))
    hints.code_fields = _names(record.get("codes"))
    hints.words = _names(record.get("words"))
    hints.hex_codes = _names(record.get("hex"))
    hints.counts = _names(record.get("counts"))
    hints.ended = _names(record.get("ended"))
    hints.clock_steps = _steps(record.get("clock"))
    hints.is_clock_relative = record.get("relative") is True
    hints.is_time_unsure = record.get("when") is True
    hints.is_will = record.get("will") is True
    waited = record.get("waited")
    if type(waited) is int and 0 < waited < _LATE_MS_MAX:
        hints.waited = waited
    late = record.get("late")
    if type(late) is int and 0 <= late < _LATE_MS_MAX:
        hints.late = late
    return hints


def _text(given: object) -> str:
    """JSON can spell half of a surrogate pair, which no row could hold."""
    return given.encode(errors="replace").decode() if isinstance(given, str) else ""


def _steps(given: object) -> Steps:
    pairs = [pair for pair in given if isinstance(pair, list) and len(pair) == 2] if isinstance(given, list) else []
    is_valid = all(type(number) is int and abs(number) < _TIME_MAX for pair in pairs for number in pair)
    return tuple([(pair[0], pair[1]) for pair in pairs[:_STEPS_MAX]]) if is_valid else NO_STEPS


def _names(given: object) -> list[str]:
    if not isinstance(given, list):
        return _NO_NAMES
    return [_text(name) for name in given if isinstance(name, str) and name]
