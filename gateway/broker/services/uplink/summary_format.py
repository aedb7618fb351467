"""A line's summary on the link to its central gateway: JSON of a limited size."""

import json
from typing import Final

from gateway.common.base.uplink_config import SUMMARY_BYTES_MAX
from gateway.common.status.health import VERDICTS
from gateway.common.status.line_gateways import Summary

PROBLEMS_MAX: Final = 3
TEXT_CHARS_MAX: Final = 120
_COUNT_MAX: Final = 1 << 50


def encoded(summary: Summary) -> bytes:
    """Return at most SUMMARY_BYTES_MAX of JSON. The problems that do not fit are only counted."""
    problems = [_short(text) for text in summary["problems"][:PROBLEMS_MAX]]
    while True:
        data = json.dumps({**summary, "problems": problems}, ensure_ascii=False, separators=(",", ":")).encode()
        if len(data) <= SUMMARY_BYTES_MAX or not problems:
            return data
        problems.pop()


def decoded(data: bytes) -> Summary | None:
    """Return None if the data is no summary. Further fields are ignored, since the line may be a later release."""
    try:
        given = json.loads(data)
        summary: Summary = {
            "name": _short(given["name"]),
            "version": _short(given["version"]),
            "health": given["health"],
            "problems": [_short(text) for text in given["problems"][:PROBLEMS_MAX]],
            "problem_count": _count(given["problem_count"]),
            "queued": _count(given["queued"]),
        }
    except ValueError, TypeError, KeyError, OverflowError, RecursionError:
        return None
    return summary if summary["health"] in VERDICTS else None


def _short(text: str) -> str:
    shortened = text if len(text) <= TEXT_CHARS_MAX else text[: TEXT_CHARS_MAX - 3] + "..."
    return "".join(character if character.isprintable() else " " for character in str(shortened))


def _count(number: int) -> int:
    return min(max(int(number), 0), _COUNT_MAX)
