"""Ask the one question that settles a doubt which the gateway cannot settle itself.

No answer is filled in, since only a person can know it. A wrong guess would turn uncertain rows into wrong good ones.
"""

from typing import Final, NamedTuple

from gateway.common.base.hints import unpack_hints
from gateway.values.failures import IMPOSSIBLE_REMARK, MARKER_REMARK
from gateway.values.model import UNCERTAIN, Result

LASTING_MS: Final = 600_000
_NAME_CHARS_MAX: Final = 200


class Question(NamedTuple):
    text: str
    answers: str  # the options that answer it


def question_about(result: Result, packed_hints: bytes) -> Question | None:
    """``result`` was read without the hints. A word in place of a number has a problem of its own."""
    hints = unpack_hints(packed_hints)
    if hints.is_time_unsure and result.unplaced_times:
        return Question(
            "in which time zone is the device's clock?",
            "`--time-zone ZONE`; or `--arrival-time` if the device never sends old readings",
        )
    if hints.is_time_unsure:
        return Question(
            "are the device's times meant to differ from the present, as in a forecast?",
            "`--own-times` if they are; or `--arrival-time` if its clock is wrong",
        )
    for value in result.values:
        if value.quality == UNCERTAIN and value.remark in (MARKER_REMARK, IMPOSSIBLE_REMARK):
            return Question(
                f"is {value.value} a true reading of {value.name[:_NAME_CHARS_MAX]}?",
                f"`--no-value={value.value}` if it is not; or `--no-value none` if all such numbers are true",
            )
    return None
