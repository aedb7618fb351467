"""Follow what each series holds: numbers, codes or qualities. A value that does not fit them is no good reading."""

import re
from typing import Final

from gateway.common.base.hints import Hints
from gateway.common.base.value_options import DEFAULTS
from gateway.values.failures import DA_CODES, DA_GOOD, code_in
from gateway.values.hinted import is_named_by
from gateway.values.model import BAD, Value
from gateway.values.quoted_numbers import IDENTIFIER, is_hex_code, kind_of_texts
from gateway.values.scalars import is_marker, is_number, is_placeholder, quality_of
from gateway.values.watch.label_names import NO_LABEL
from gateway.values.watch.memory import ERROR_ENDING, HEX_CODES, NUMBERS, TEXTS, Memory, Series
from gateway.values.watch.view import View

NAMES_MAX: Final = 200  # in one hint
ACCEPTED_MS: Final = 7 * 86_400_000  # after so long without a number, a series is one of texts
_CODE_CHARS_MAX: Final = 200
_CODE_FIELDS_MAX: Final = 256
_ADDED_MAX: Final = 256  # series by one message, so that a large one holds up no other client

_FAILED_READING: Final = re.compile(r"range|time.?out|read|sensor|open|connect|collect|invalid", re.IGNORECASE)
_LOST: Final = re.compile(r"lost|dead|(?:connection|link)[ _-]?(?:lost|down|closed)", re.IGNORECASE)
_PART_CODE: Final = re.compile(r"(?=(?:\D*\d){5})[\w./-]+")  # a scanner reads these between its plain numbers


def follow_contents(memory: Memory, view: View, hints: Hints, login: str, arrived: int) -> None:
    added = 0
    memory.knows_all_series = True
    for value in view.notable:
        series = memory.series.get(value.name)
        if series is None and value.value is not None:
            memory.knows_all_series = added < _ADDED_MAX
            series = memory.add_series(value.name) if memory.knows_all_series else None
            if series is not None:
                series.holds = NUMBERS if _has_number(value) else TEXTS
                series.address_at = len(value.name) - len(value.address())
                series.has_device_in_name = any(is_named_by(value, device) for device in view.outline.devices)
                added += 1
        if series is None or value.value is None:
            continue
        if not series.login:
            series.login = login
        if value.element_at and not series.element_at:
            series.element_at, memory.is_unsaved = value.element_at, True
        if series.traits.may_hold_codes:
            _see_rating(memory, value, hints)
        elif _has_number(value) or value.is_code_of_digits():
            _see_number(memory, series, value, hints)
        elif isinstance(value.value, str):
            _see_text(memory, series, value, value.value, hints, arrived)
            if value.name.endswith(ERROR_ENDING):
                _see_error(memory, view, value.name[: -len(ERROR_ENDING)], value.value, hints)
    if view.is_whole and len(view.notable) == 1 and len(memory.series) > 1 and _is_farewell(view.notable[0], hints):
        hints.ended = [name for name in _series_of_numbers(memory) if name != view.first_name]


def ended_by_empty_payload(memory: Memory, is_retained: bool) -> list[str]:
    """Return the series that it stands for. On a topic of several numbers, it may only clear the retained message."""
    if len(memory.series) == 1 and not memory.is_split():
        return list(memory.series)
    names = _series_of_numbers(memory)
    return names if len(names) == 1 or not is_retained else []


def _series_of_numbers(memory: Memory) -> list[str]:
    """Return none if several devices send, since the message does not say whose series have ended."""
    if memory.is_split():
        return []
    return [name for name, series in memory.series.items() if series.holds == NUMBERS][:NAMES_MAX]


def _has_number(value: Value) -> bool:
    return type(value.value) is float or type(value.value) is int or value.number != ""


def _is_farewell(value: Value, hints: Hints) -> bool:
    """Tell whether the whole payload is a word such as "offline". In a will, any text means that."""
    word = value.bare_text
    if not word or not isinstance(value.value, str):
        return False
    if hints.is_will or _LOST.fullmatch(word):
        return True
    return is_marker(word) or is_placeholder(word) or quality_of("quality", word, DEFAULTS) == BAD


def _see_rating(memory: Memory, value: Value, hints: Hints) -> None:
    """A rating holds OPC DA codes once it has shown a good one, until it shows a number that is no such code."""
    if not is_number(value.value):
        return
    key, code = value.name.rpartition("/")[2], code_in(value.value)
    has_codes = memory.codes.get(key)
    if has_codes is None and len(memory.codes) >= _CODE_FIELDS_MAX:
        return
    if code not in DA_CODES:
        if has_codes is not False:
            memory.codes[key], memory.is_unsaved = False, True
    elif code in DA_GOOD:
        if has_codes is None:
            memory.codes[key], memory.is_unsaved = True, True
    elif has_codes and key not in hints.code_fields:
        hints.code_fields = [*hints.code_fields, key]


def _see_number(memory: Memory, series: Series, value: Value, hints: Hints) -> None:
    if series.holds == HEX_CODES and value.is_code_of_digits():
        if value.name not in hints.hex_codes and len(hints.hex_codes) < NAMES_MAX:
            hints.hex_codes = [*hints.hex_codes, value.name]
    elif series.holds != NUMBERS and _has_number(value):
        series.holds, memory.is_unsaved, memory.edition = NUMBERS, True, object()
    if len(memory.words_since) > 0:
        memory.words_since.pop(value.name, 0)


def _is_word(name: str, text: str) -> bool:
    """A series of codes has both numbers and texts, such as 0 and "E17"."""
    is_code = name.lower().endswith("code") or _PART_CODE.fullmatch(text[:_CODE_CHARS_MAX]) is not None
    return not is_code and not is_number(text)


def _see_error(memory: Memory, view: View, name: str, text: str, hints: Hints) -> None:
    """A field such as "temp_error" may come in place of "temp"."""
    series = memory.series.get(name)
    if series is not None and series.holds == NUMBERS and _FAILED_READING.search(text[:_CODE_CHARS_MAX]):
        if len(hints.ended) < NAMES_MAX and all(value.name != name for value in view.values()):
            hints.ended = [*hints.ended, name]


def _see_text(memory: Memory, series: Series, value: Value, text: str, hints: Hints, arrived: int) -> None:
    if series.holds == HEX_CODES or series.traits.number_kind != NO_LABEL or kind_of_texts(value.name) == IDENTIFIER:
        return
    if is_hex_code(text):
        series.holds, memory.has_hex_codes, memory.is_unsaved = HEX_CODES, True, True
    elif series.holds == NUMBERS and _is_word(value.name, text):
        since = memory.words_since.setdefault(value.name, arrived)
        if arrived - since > ACCEPTED_MS:
            del memory.words_since[value.name]
            series.holds, memory.is_unsaved = TEXTS, True
        elif value.name not in hints.words and len(hints.words) < NAMES_MAX:
            hints.words = [*hints.words, value.name]
