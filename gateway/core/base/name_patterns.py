"""Patterns for names of clients and users."""

from fnmatch import fnmatchcase


def matches(text: str, pattern: str) -> bool:
    """Match the whole text; only ``*`` and ``?`` are wildcards."""
    return fnmatchcase(text, pattern.replace("[", "[[]"))


def is_plain(pattern: str) -> bool:
    return "*" not in pattern and "?" not in pattern
