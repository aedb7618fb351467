"""Learn the silence that the units of a serial line need between an answer and the next request.

If a request is lost right after an answer, the link repeats it as a trial, now that the line has been silent. An answer
to the trial doubles the pause. Noise can look the same, so a request that usually works gets no trial, and a shorter
pause is tried again from time to time.
"""

from typing import Final, final

from gateway.common.settings.plc.modbus_tags import RegisterSpan

FIRST_S, LONGEST_S = 0.025, 0.4
RELIABLE_AFTER: Final = 3  # answers in a row to one request
HOLD_ANSWERS, HOLD_ANSWERS_MAX = 500, 500_000  # until a shorter pause is tried
_PROOF_ANSWERS: Final = 100  # after which a shorter pause has proved sufficient


@final
class Pause:
    """It is told only about the requests that closely follow an answer."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._answers_in_a_row: dict[RegisterSpan, int] = {}
        self._tried: set[RegisterSpan] = set()  # in vain, so the unit is off or ignores them
        self._answers = 0  # since the pause has changed
        self._hold_answers = HOLD_ANSWERS
        self._was_shortened = False

    def note_answer(self, span: RegisterSpan) -> None:
        self._answers_in_a_row[span] = self._answers_in_a_row.get(span, 0) + 1
        self._tried.discard(span)
        self._answers += 1
        if self.seconds and self._answers >= self._hold_answers:
            self.seconds = self.seconds / 2 if self.seconds > FIRST_S else 0
            self._answers, self._was_shortened = 0, True
            self._answers_in_a_row.clear()

    def note_loss(self, span: RegisterSpan) -> bool:
        """Return whether the request deserves a trial."""
        was_reliable = self._answers_in_a_row.pop(span, 0) >= RELIABLE_AFTER
        if was_reliable or span in self._tried or self.seconds >= LONGEST_S:
            return False
        self._tried.add(span)
        return True

    def note_answered_trial(self, span: RegisterSpan) -> None:
        self._tried.discard(span)
        if self._was_shortened and self._answers < _PROOF_ANSWERS:
            self._hold_answers = min(10 * self._hold_answers, HOLD_ANSWERS_MAX)
        self.seconds = max(2 * self.seconds, FIRST_S)
        self._answers, self._was_shortened = 0, False
