"""The grammar of the line protocol in which the broker hands values to outputs and collectors.

A *point* is one line. In the layout "values", it has one value:

    values,topic=plant/press,metric=force value=12.5,quality=192i,unit="kN" 1799157600000000000

In the layout "fields", it has the values of one message and time, each under its name with a suffix:

    values,topic=plant/press force=12.5,force:unit="kN",running:bool=true 1799157600000000000

``gateway.values`` writes points, and ``gateway.connectors.outputs`` reads them. Both take their words from here.
"""

import re
from typing import Final
from zlib import crc32

MEASUREMENT: Final = "values"
TOPIC_CHARS_MAX: Final = 1024  # in a tag

# The tags, in this order. Only a point of an admitted line has the first, and only a part of a long text the last.
GATEWAY_TAG: Final = ",gateway="
TOPIC_TAG: Final = ",topic="
METRIC_TAG: Final = ",metric="
PART_TAG: Final = ",part="
SUPERSEDED_TAG: Final = ",superseded=1"  # before all others: an output is to delete this point, and not to store it

# The fields of the layout "values". The reading comes first, and the notes on it follow.
NUMBER: Final = "value"
DIGITS: Final = "digits"  # of a whole number, which a float may not hold
BOOLEAN: Final = "value_bool"
TEXT: Final = "value_string"  # a text that spells a number is followed by that NUMBER
QUALITY: Final = "quality"
UNIT: Final = "unit"
GOOD_QUALITY: Final = "quality=192i"

# The fields of a payload that could not be read, in both layouts
PAYLOAD: Final = "payload"
PAYLOAD_BASE64: Final = "payload_base64"
ERROR: Final = "error"

# The layout "fields" adds these to a value's name. A number has a suffix only if its name is reserved.
NUMBER_SUFFIX: Final = ":number"
BOOLEAN_SUFFIX: Final = ":bool"
TEXT_SUFFIX: Final = ":text"
DIGITS_SUFFIX: Final = ":digits"
QUALITY_SUFFIX: Final = ":quality"
UNIT_SUFFIX: Final = ":unit"
SUFFIXES: Final = (NUMBER_SUFFIX, BOOLEAN_SUFFIX, TEXT_SUFFIX, DIGITS_SUFFIX, QUALITY_SUFFIX, UNIT_SUFFIX)

# Regular expressions, for the flag DOTALL
TAGS_PATTERN: Final = r"(?:[^ \\]++|\\.)*+"
TEXT_PATTERN: Final = r'"(?:[^"\\]++|\\.)*+"'  # may contain line breaks
POINT_PATTERN: Final = rf'(,{TAGS_PATTERN} (?:[^"\n]++|{TEXT_PATTERN})*+\n)'  # without its measurement
VALUE_POINT_PATTERN: Final = (
    rf"(?P<tags>{TAGS_PATTERN}) "
    rf'(?:{NUMBER}=(?P<number>[^,]++),(?:{DIGITS}="(?P<digits>[^"]++)",)?'
    rf"|{BOOLEAN}=(?P<boolean>\w++),"
    rf"|(?:{TEXT}|{PAYLOAD}|{PAYLOAD_BASE64})=(?P<text>{TEXT_PATTERN}),(?:{NUMBER}=(?P<twin>[^,]++),)?)?"
    rf"(?:{QUALITY}=(?P<quality>-?\d++)i(?:,{UNIT}=(?P<unit>{TEXT_PATTERN}))?|{ERROR}=(?P<error>{TEXT_PATTERN}))"
    r"(?: (?P<nanoseconds>\d++))?\n"
)

_TAGS: Final = re.compile(TAGS_PATTERN.encode(), re.DOTALL)
_SPECIAL: Final = re.compile(r"[ ,=\\\x00-\x1f]|%(?=[0-9A-F]{2})")
_ESCAPE: Final = re.compile(r"\\(.)|%([0-9A-F]{2})")


def key_of(point: bytes) -> bytes:
    """Return a point's tags and time, which identify its row."""
    tags = _TAGS.match(point)
    assert tags is not None
    return tags[0] + point[point.rfind(b" ") :]


def stored_topic(topic: str) -> str:
    """Return the text under which a database has the values of a topic."""
    if len(topic) <= TOPIC_CHARS_MAX:
        return topic
    return f"{topic[:TOPIC_CHARS_MAX]}~{crc32(topic.encode()):08x}"


def escaped(text: str) -> str:
    """Escape a tag's value. No escape works for a backslash or a control character, so those are percent-encoded."""
    return text if text.isidentifier() or text.isalnum() else _SPECIAL.sub(_escape, text)


def _escape(found: re.Match[str]) -> str:
    return "\\" + found[0] if found[0] in " ,=" else f"%{ord(found[0]):02X}"


def unescaped(text: str) -> str:
    """Return the topic or the name that a tag's value or a field's key stands for."""
    return _ESCAPE.sub(lambda escape: escape[1] or chr(int(escape[2], 16)), text)


def quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
