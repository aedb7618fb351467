"""Patterns for names of clients and users."""

import re
from fnmatch import fnmatchcase, translate


def matches(text: str, pattern: str) -> bool:
    """Match the whole text; only ``*`` and ``?`` are wildcards."""
    start = pattern.removesuffix("*")
    if is_plain(start):  # nearly every pattern; and much faster than fnmatch
        return text == pattern if start == pattern else text.startswith(start)
    return fnmatchcase(text, pattern.replace("[", "[[]"))


def any_of(patterns: list[str]) -> re.Pattern[str]:
    """Combine patterns, so that one ``match`` tests a text against all of them."""
    return re.compile("|".join([translate(pattern.replace("[", "[[]")) for pattern in patterns]) or "(?!)")


def is_plain(pattern: str) -> bool:
    return "*" not in pattern and "?" not in pattern
