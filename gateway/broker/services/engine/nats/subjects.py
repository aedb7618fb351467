"""Convert MQTT topics to NATS subjects and back, and filters to non-overlapping consumer subjects."""

import hashlib
import re
from collections.abc import Collection, Sequence
from typing import Final

# characters that are special in a subject or would end the protocol line
_SPECIAL: Final = re.compile(r"[%.*>\x00-\x20\x7f\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000\ufeff\x80-\x9f]")
_ESCAPED: Final = re.compile(r"%([0-9A-F]{2,6});")
_EMPTY: Final = "%"  # an empty level
_LONG: Final = "%long"  # replaces the levels of a topic that is too long
SUBJECT_BYTES_MAX: Final = 1500  # a 4096-byte protocol line also holds a second subject, sizes and a prefix


def token(level: str, first: bool) -> str:
    """Convert one MQTT topic level to a NATS subject token."""
    if not level:
        return _EMPTY
    escaped = _SPECIAL.sub(_escape, level)
    return f"%24;{escaped[1:]}" if first and escaped[0] == "$" else escaped


def _escape(found: re.Match[str]) -> str:
    return f"%{ord(found[0]):02X};"


def level(token: str) -> str:
    """Convert a NATS subject token back to an MQTT topic level."""
    return "" if token == _EMPTY else _ESCAPED.sub(_unescape, token)


def _unescape(found: re.Match[str]) -> str:
    return chr(int(found[1], 16))


def subject(prefix: str, topic: str) -> str:
    """Convert a topic to a subject. An overlong topic gets a hash in place of its levels: see ``is_long``."""
    levels = topic.split("/")
    made = ".".join([prefix, *(token(level, at == 0) for at, level in enumerate(levels))])
    if len(made.encode()) <= SUBJECT_BYTES_MAX:
        return made
    return f"{prefix}.{_LONG}.{hashlib.sha256(topic.encode()).hexdigest()}"


def is_long(prefix: str, subject: str) -> bool:
    """Return whether the subject is hashed, so that the message must carry its topic."""
    return subject.startswith(f"{prefix}.{_LONG}.")


def topic(prefix: str, subject: str) -> str:
    """Convert a subject that is not hashed back to its topic."""
    return "/".join(level(part) for part in subject[len(prefix) + 1 :].split("."))


def of_filter(prefix: str, filter: str) -> list[str]:
    """Return the subjects for a topic filter: a/# becomes a and a.> (``a/#`` matches ``a``, too)."""
    levels = filter.split("/")
    tokens = [prefix]
    for at, level in enumerate(levels):
        if level == "#":
            deep = ".".join([*tokens, ">"])
            return [deep] if at == 0 else [".".join(tokens), deep]
        tokens.append("*" if level == "+" else token(level, at == 0))
    made = ".".join(tokens)
    return [made] if len(made.encode()) <= SUBJECT_BYTES_MAX else []


def collide(first: str, second: str) -> bool:
    """Return whether some subject matches both patterns."""
    a, b = first.split("."), second.split(".")
    for x, y in zip(a, b, strict=False):
        if ">" in (x, y):
            return True
        if x != y and "*" not in (x, y):
            return False
    return len(a) == len(b)


def join(first: str, second: str) -> str:
    """Return a wildcard subject that matches everything that either pattern matches."""
    a, b = first.split("."), second.split(".")
    out: list[str] = []
    for x, y in zip(a, b, strict=False):
        if ">" in (x, y):
            return ".".join([*out, ">"])
        out.append(x if x == y else "*")
    return ".".join(out)


def purgeable_parts(subject: str, consumed: Collection[str]) -> list[str]:
    """Return the parts of a subject that a purge can name, given the subjects of all consumers.

    If a purge names one of a consumer's subjects whole, the server skips that consumer's other unread messages too.
    """
    if not subject.endswith(".>"):
        return []
    head = subject.removesuffix(".>")
    parts = [f"{head}.*", f"{head}.*.>"]
    return [part for part in parts if not any(_contains(part, other) for other in consumed)]


def _contains(wider: str, other: str) -> bool:
    return collide(wider, other) and join(wider, other) == wider


def cover(prefix: str, filters: Sequence[str]) -> list[str]:
    """Return non-overlapping subjects that cover the filters and all hashed topics; [] for no filters."""
    if not filters:
        return []
    waiting = [f"{prefix}.{_LONG}.>", *(subject for filter in filters for subject in of_filter(prefix, filter))]
    out: list[str] = []
    while waiting:
        subject = waiting.pop()
        rival = next((other for other in out if collide(subject, other)), None)
        if rival is None:
            out.append(subject)
        else:
            out.remove(rival)
            waiting.append(join(subject, rival))
    return sorted(out)
