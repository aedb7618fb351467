"""Continue the records of the previous run at start-up, and add the gaps that its end has left."""

from typing import Final

from gateway.broker.core.model.message import PROVISIONAL
from gateway.broker.core.model.outcomes import UNCERTAIN
from gateway.broker.machines.sources import ANY
from gateway.broker.report.clock_steps import ClockSteps
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.records import ALL
from gateway.broker.report.state import DOWNTIME, SAVE_MS, Previous, since_last_run
from gateway.common.base.store_batch import FROM_BACKUP
from gateway.common.status.report import RESTORE

DOWNTIMES_MAX: Final = 20  # that wait for a correction of the clock
STALE_CLOCK_MS: Final = 3_600_000  # how long the gap of a stale store waits for one


def recover(ledger: Ledger, clock: ClockSteps, previous: Previous, era: str) -> int:
    """Return the UTC time up to which the previous run has recorded.

    ``era`` identifies the system boot and the database file.
    """
    state, utc = ledger.state, ledger.utc()
    found = state if ledger.has_stored_state else None
    alive = utc if previous.alive is None else previous.alive
    same_boot = bool(era) and era == state.era
    stored_archive, mark, witness = ledger.archive.rows[:], ledger.marks.mark, previous.witness
    is_new = found is None and previous.never_recorded
    # When this gateway first recorded: the earliest time that the database or the witness knows.
    firsts = [mark.first or state.began, witness.first if witness else 0]
    ledger.marks.mark = mark._replace(
        first=min(filter(None, firsts), default=utc if is_new else 0),
        inherited=mark.inherited or (is_new and previous.alive is not None),
    )
    if same_boot and (step := clock.detect()) is not None:  # the clock was stepped while the broker was down
        alive, clock.missed = step.time(alive), step
        clock.apply(step)
        if witness is not None:
            witness = witness._replace(alive=step.time(witness.alive), saved=step.time(witness.saved))
    ledger.marks.resume(witness, alive)
    recorded_to = min(alive, utc)
    state.note_inputs_stopped(recorded_to)
    state.settle_downtimes(ledger.pending, DOWNTIMES_MAX if same_boot else 0)
    if not is_new:
        previous = _compared_with_era(ledger, previous._replace(witness=witness), era, utc < alive)
        missed = since_last_run(found, mark, stored_archive, previous, alive, utc)
        # The downtime is kept out of the records while a step of the clock may yet move its ends.
        if down := missed.intervals.pop(DOWNTIME, None):
            ended = down[0].first if down[0].first < utc else down[-1].last  # the clock may have gone back
            state.note_downtime(ended, utc, same_boot)
        ledger.pending.update(missed)
        state.earlier_gaps.clear()
        _follow_stale_start(ledger, previous, alive, same_boot)
    if previous.meta.get(FROM_BACKUP):
        state.note_restore(max(utc, alive))
    if not same_boot:
        state.begin_era(era, previous.alive or 0, recorded_to)
    # Since when a session that the records do not know may have existed; 0 = since before the records.
    if is_new and previous.alive is None:
        unknown_since = utc
    elif found is not None and not previous.unrecorded and not previous.damaged:
        unknown_since = alive
    else:
        unknown_since = 0
    ledger.destinations.resume(ledger.port.state.ended, alive, unknown_since, previous.damaged)
    if previous.clock_lost:
        ledger.destinations.clock_restarted(alive + SAVE_MS, utc)
    _restore_outcomes(ledger)
    clock.follow_synchronisation()
    return recorded_to


def _follow_stale_start(ledger: Ledger, previous: Previous, alive: int, same_boot: bool) -> None:
    """Prolong the gap of a stale store if the machine was restarted before its clock could show that gap's end."""
    state = ledger.state
    if state.unsynchronised is None or alive - state.stale_since > STALE_CLOCK_MS:
        state.end_stale_gap()
    if state.stale_since and not same_boot:
        ledger.pending.add((ALL, ANY, RESTORE, UNCERTAIN), state.stale_since, ledger.utc())
    if previous.witness is not None and previous.witness.is_stale:
        state.begin_stale_gap(alive)


def _compared_with_era(ledger: Ledger, previous: Previous, era: str, clock_is_behind: bool) -> Previous:
    """Add whether the database file was replaced, and what a reboot has cost.

    The first word of an era identifies the boot, and the last one the file.
    """
    stored_era = ledger.state.era
    replaced = bool(era and stored_era) and era.split()[-1] != stored_era.split()[-1]
    rebooted = not era or era.split()[:1] != stored_era.split()[:1]
    clock_lost = rebooted and ledger.port.clock_state() == PROVISIONAL and (previous.crashed or clock_is_behind)
    return previous._replace(replaced=replaced, unsynced=previous.unsynced and rebooted, clock_lost=clock_lost)


def _restore_outcomes(ledger: Ledger) -> None:
    """Give the core back its notes that were stored with the state."""
    outcomes = ledger.port.state
    for id, first, last in ledger.state.backdated:
        destination = ledger.destinations.by_id.get(id)
        if destination is not None and destination.sid:
            early, late = outcomes.backdated.get(destination.sid, (first, last))
            outcomes.backdated[destination.sid] = (min(first, early), max(last, late))
