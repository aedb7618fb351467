"""Parse JSON as devices write it. An object becomes a tuple of pairs, so that a repeated key is not lost."""

import json
import re
from typing import Any, Final

from gateway.common.base.value_options import DEFAULTS, Options
from gateway.values.model import CONTAINERS_MAX, FIELDS_MAX, TOO_MANY, TooLargeError, UnreadableError
from gateway.values.scalars import COMMA_ERROR

_DECODER: Final = json.JSONDecoder(object_pairs_hook=tuple, strict=False)
# Strings come first in these patterns, so that nothing within one is changed.
_STRING: Final = r'"(?:[^"\\]|\\[\s\S])*+"?'
_SLIPS: Final = re.compile(rf"({_STRING})|(-?\b(?:nan|inf|infinity|ovf)\b)|,(?=\s*+[}}\]])", re.IGNORECASE)
_COMMAS: Final = re.compile(rf"({_STRING})|(:\s*+-?\d++),(?=\d)")
_SURROGATES: Final = re.compile(r"(\\\\|\\ud[89ab]..\\ud[c-f]..)|\\ud[89a-f]..", re.IGNORECASE)
_SPACE: Final = re.compile(r"\s*")


def parsed(text: str, options: Options) -> Any:
    """Raises UnreadableError and RecursionError."""
    if len(text) > 4 * FIELDS_MAX and text.count("{") == 1 and min(text.count('":'), text.count(",")) > FIELDS_MAX:
        raise TooLargeError(TOO_MANY)  # parsing cannot be done in steps, and so many different keys make it slow
    if len(text) > 2 * CONTAINERS_MAX and text.count("{") > CONTAINERS_MAX:
        raise TooLargeError(f"it has more than {CONTAINERS_MAX} objects, lists or items")
    if "\\u" in text:  # half of a surrogate pair could not be encoded again
        text = _SURROGATES.sub(lambda found: found[1] or "\ufffd", text)
    try:
        return _documents(text)
    except json.JSONDecodeError:
        text = _SLIPS.sub(lambda found: found[1] or ("NaN" if found[2] else ""), text)
    pointed = _COMMAS.sub(lambda found: found[1] or found[2] + ".", text)
    try:
        document = _documents(pointed)
    except json.JSONDecodeError as error:
        raise UnreadableError(f"the payload is not valid JSON: {error}") from None
    if pointed != text and not options.decimal_comma:
        raise UnreadableError(COMMA_ERROR)
    return document


def _documents(text: str) -> Any:
    """Parse one JSON document, or several in a row as a list. Raises JSONDecodeError and UnreadableError."""
    found: list[Any] = []
    at = 0
    while at < len(text):
        if len(found) == CONTAINERS_MAX:
            raise TooLargeError(f"it has more than {CONTAINERS_MAX} documents")
        try:
            document, at = _DECODER.raw_decode(text, at)
        except json.JSONDecodeError:
            raise
        except ValueError:  # Python's limit for converting digits
            raise UnreadableError("a number has thousands of digits") from None
        found.append(document)
        if at < len(text) and (space := _SPACE.match(text, at)) is not None:
            at = space.end()
    return found[0] if len(found) == 1 else found


def embedded(text: str) -> Any:
    """Return the object or list that a text holds as JSON, or else the text."""
    inner = text.strip()
    if not inner.startswith(("{", "[")):
        return text
    try:
        return parsed(inner, DEFAULTS) or text
    except UnreadableError:
        return text
