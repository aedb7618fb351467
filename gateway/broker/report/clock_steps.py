"""Correct the report's times when a clock that was not synchronised jumps, as on a board without a battery.

The core corrects the arrival times of queued messages, so the records must move with them. Only the times that this
clock has shown move: those since ``State.unsynchronised``. ``records.Step`` does the arithmetic.
"""

from typing import Final, final

from gateway.broker.core.model.message import PROVISIONAL
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.records import RecordedStep, Records
from gateway.broker.report.state import SAVE_MS

STEP_MIN_MS: Final = 500  # smaller steps of the clock add up first
_MARGIN_MS: Final = 1000  # added at both ends of the times that the unsynchronised clock has shown


@final
class ClockSteps:
    """The recorder calls ``detect``, ``apply`` and ``follow_synchronisation`` once a second, in that order: the last
    one forgets the unsynchronised period.

    ``missed`` is a step that was made while the broker was down; ``recovery`` sets it. Until its first tick, the
    recorder applies it to the times that the Sparkplug bridge reports, since those were stored before the step.
    """

    def __init__(self, ledger: Ledger) -> None:
        self.missed = RecordedStep(ms=0, first=0, last=0, earlier_first=0, earlier_last=0)
        self._ledger = ledger
        self._port = ledger.port
        self._state = ledger.state

    def detect(self) -> RecordedStep | None:
        """Return the step that the records have yet to follow."""
        state = self._state
        step_ms = self._port.offset_ms() - state.offset_ms  # the records are dated by ``state.offset_ms``
        if state.unsynchronised is None or abs(step_ms) < STEP_MIN_MS:
            return None
        # The present, by the clock before its step.
        last = self._ledger.now() + state.offset_ms + _MARGIN_MS
        # Earlier boots have recorded from ``began`` to their last clock stamp, ``earlier``, and perhaps until the next
        # stamp was due.
        return RecordedStep(step_ms, state.unsynchronised, last, state.began, state.earlier + SAVE_MS)

    def apply(self, step: RecordedStep) -> None:
        """Move all stored and pending times that the stepped clock has given."""
        ledger, state, outcomes = self._ledger, self._state, self._port.state
        ledger.archive.fold(ledger.pending, ledger.now())  # only folded records are moved
        ledger.pending = Records()
        ledger.archive.step(step)
        ledger.destinations.step(step)
        ledger.traffic.step(step)
        state.step(step, self._port.offset_ms())
        ledger.marks.step(step)
        self._port.presences.step(step.time)
        # The arrival times of messages that were queued long after they arrived: cover the old and the new ones.
        outcomes.backdated = {
            sid: (min(first, first + step.ms), max(last, last + step.ms))
            for sid, (first, last) in outcomes.backdated.items()
        }

    def follow_synchronisation(self) -> None:
        """Note since when the clock is unsynchronised, or that it no longer is."""
        state = self._state
        if self._port.clock_state() != PROVISIONAL:  # it is synchronised, so no step will follow
            state.note_synchronised()
            state.settle_downtimes(self._ledger.pending, keep=0)
        elif state.unsynchronised is None:
            state.note_unsynchronised(self._ledger.utc() - _MARGIN_MS, self._port.offset_ms())
