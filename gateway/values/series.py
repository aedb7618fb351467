"""Read the two standard formats for series of values: SenML (RFC 8428) and the InfluxDB line protocol."""

import re
from collections.abc import Iterator
from typing import Final

from gateway.values.model import GOOD, TOO_MANY, VALUES_MAX, Result, TooLargeError, joined
from gateway.values.scalars import value_of
from gateway.values.times import Clock

SENML_VALUES: Final = ("v", "vs", "vb", "vd", "sv", "bv")
_SENML_BASES: Final = frozenset({"bn", "bt", "bu"})
_SENML_KEYS: Final = frozenset("bn bt bu bv bs bver n u v vs vb vd s t ut".split())
_SAMPLED: Final = 2000  # records that show whether a longer list is SenML, since that is not done in steps
_RELATIVE_S: Final = 1 << 28  # a smaller SenML time is relative to the present

_WORD: Final = r"(?:[^ ,=\\\n]|\\.)++"
_FIELD_VALUE: Final = (
    r'"(?:[^"\\]|\\[\s\S])*+"'
    r"|[+-]?+[\d.]{1,400}+(?:[eE][+-]?+\d{1,4}+)?[iu]?+"
    r"|[tTfF](?i:rue|alse)?+"
    r"|[+-]?+(?:(?i:nan)|[iI]nf(?:inity)?)"  # not in the standard, but devices print these for a failed sensor
)
_PAIR: Final = rf"{_WORD}=(?:{_FIELD_VALUE})"
_LINE: Final = re.compile(
    rf"(?:\s|#.*+)*+({_WORD})((?:,{_WORD}={_WORD})*+) ({_PAIR}(?:,{_PAIR})*+)"
    r"(?: (-?\d{1,20}))?[ \r]*+(?:\n|\Z)",
    re.ASCII,
)
_TAG: Final = re.compile(rf",({_WORD})=({_WORD})")
_FIELD: Final = re.compile(rf"({_WORD})=({_FIELD_VALUE}),?", re.ASCII)
_ESCAPED: Final = re.compile(r'\\([ ,="\\])')
_ESCAPED_IN_STRING: Final = re.compile(r'\\(["\\])')
_COMMENTS: Final = re.compile(r"(?:\s|#.*+)*+")


def senml_records(document: object) -> list[dict[str, object]]:
    """Return the records of a SenML pack, or none if the document is something else."""
    if isinstance(document, tuple):  # the form of the drafts: base values beside a list "e"
        entries = [inner for key, inner in document if key == "e"]
        if not entries or not isinstance(entries[0], list):
            return []
        document = [tuple([pair for pair in document if pair[0] != "e"]), *entries[0]]
    if not isinstance(document, list) or len(document) > VALUES_MAX + 1:
        return []
    if not all(isinstance(item, tuple) for item in document):
        return []
    if len(document) > _SAMPLED and not senml_records(document[:_SAMPLED]):
        return []
    records = [dict(item) for item in document]
    is_senml = any(
        not _SENML_BASES.isdisjoint(record) or ("n" in record and ("vs" in record or "vb" in record))
        for record in records
    )
    if not is_senml and all(_SENML_KEYS.issuperset(record) for record in records):
        is_senml = any(_needs_senml(record) for record in records)
    return records if is_senml and any(key in record for record in records for key in (*SENML_VALUES, "s")) else []


def _needs_senml(record: dict[str, object]) -> bool:
    """Tell whether a record without a base name, time or unit means more than the same fields of any tag."""
    if any(key in record for key in ("bv", "bs", "bver", "vd", "ut")) or _number(record.get("t")) < 0:
        return "n" in record
    return "n" in record and type(record.get("s")) in (int, float) and "v" not in record


def read_senml(records: list[dict[str, object]], bare: str, clock: Clock, result: Result) -> Iterator[None]:
    """Yields before each record."""
    base: dict[str, object] = {}
    for record in records:
        yield None
        result.work += 2
        base.update({key: record[key] for key in ("bn", "bt", "bu", "bv", "bs") if key in record})
        if isinstance(record.get("bv"), bool):  # the drafts' boolean value
            del base["bv"]
        name = joined("", f"{base.get('bn', '')}{record.get('n', '')}") or bare
        seconds = _number(base.get("bt")) + _number(record.get("t"))
        if abs(seconds) < _RELATIVE_S:
            time = clock.time_for(clock.arrived + round(seconds * 1000)) if seconds else 0
            result.has_relative_times = result.has_relative_times or seconds != 0
        else:
            time = clock.time_for(clock.instant(seconds))
        unit = str(record.get("u", base.get("bu", "")))
        keys = [key for key in SENML_VALUES if key in record and (key != "bv" or isinstance(record[key], bool))]
        if keys:
            given = record[keys[0]]
            if keys[0] == "v" and "bv" in base:
                given = _number(given) + _number(base["bv"])
            result.add(value_of(name, given, time, GOOD, unit))
        if "s" in record:
            total = _number(record["s"]) + _number(base.get("bs"))
            result.add(value_of(joined(name, "sum") if keys else name, total, time, GOOD, ""))


def _number(given: object) -> float:
    if isinstance(given, int):  # compiled code cannot compare a huge integer with a float
        return float(given) if abs(given) < 1 << 990 else 0.0
    return given if isinstance(given, float) and abs(given) < 1e300 else 0.0


def read_lines(text: str, clock: Clock, result: Result) -> Iterator[None]:
    """Read line protocol, and yield before each line and field. Adds no value if the text is something else."""
    lines: list[re.Match[str]] = []
    at = 0
    while at < len(text):
        yield None
        line = _LINE.match(text, at)
        if line is None:
            if _COMMENTS.fullmatch(text, at) is None:
                return
            break
        if len(lines) == VALUES_MAX:
            raise TooLargeError(TOO_MANY)
        lines.append(line)
        at = line.end()
        result.work += 1
    for entry in lines:
        tags = [(_unescaped(key), _unescaped(value)) for key, value in _TAG.findall(entry[2])]
        folder = series_name(_unescaped(entry[1]), tags)
        time = clock.time_for(clock.instant(int(entry[4]))) if entry[4] else 0
        result.work += 1 + len(tags)
        for field in _FIELD.finditer(entry[3]):
            yield None
            result.add(value_of(joined(folder, _unescaped(field[1])), _field_value(field[2]), time, GOOD, ""))


def series_name(measurement: str, tags: list[tuple[str, str]]) -> str:
    for key, value in sorted(tags):
        measurement = joined(measurement, f"{key}={value}")
    return measurement


def _unescaped(text: str) -> str:
    return _ESCAPED.sub(r"\1", text) if "\\" in text else text


def _field_value(text: str) -> object:
    if text[0] == '"':
        return _ESCAPED_IN_STRING.sub(r"\1", text[1:-1])
    if text[0] in "tTfF":
        return text[0] in "tT"
    try:
        return int(text[:-1]) if text[-1] in "iu" else float(text)
    except ValueError:
        return text
