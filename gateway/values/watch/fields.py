"""End the series of a field that has stopped while its device goes on sending.

Many devices send only what changes, and a missing field then holds. Some of them also send everything while nothing
changes. So a field ends only if the device has been seen to repeat it unchanged, and still repeats another number that
came with it. A *run* is a topic's latest messages that have the same fields.
"""

from typing import Final

from gateway.values.watch.contents import NAMES_MAX
from gateway.values.watch.memory import Memory, Run
from gateway.values.watch.view import View

REGULAR_AFTER: Final = 10  # messages in a row that have a field
STOPPED_AFTER: Final = 5  # the last messages, which lack it
_LASTING_MS: Final = 60_000  # a shorter series of messages may be a burst
_REPEATS_MIN: Final = 3  # fewer may come from a device that sends everything now and then
_COMPARED: Final = 16  # messages in a row, at ever longer distances


def stopped_fields(memory: Memory, view: View, arrived: int) -> list[str]:
    """Learn from the next message, and return the series that it shows to have stopped."""
    run, shape = memory.run, view.shape()
    if shape != run.shape:
        _begin_run(memory, view, shape, arrived)
    run.messages += 1
    run.last = arrived
    if run.messages >= run.compared_from:
        _count_repeats(memory, view)
    if not run.is_regular and run.messages >= REGULAR_AFTER and arrived - run.first >= _LASTING_MS:
        _mark_regular(memory, view)
    return run.missing if len(run.missing) == 0 else _overdue(run, arrived)


def _begin_run(memory: Memory, view: View, shape: int, arrived: int) -> None:
    run = memory.run
    if run.is_regular:
        _expect_regular_fields(memory)
    if len(run.missing) > 0:
        present = set(view.names())
        run.missing = [name for name in run.missing if name not in present]
    run.shape, run.first, run.messages, run.is_regular = shape, arrived, 0, False
    run.compared_from = 1 if len(run.missing) > 0 and not run.still_repeats else REGULAR_AFTER


def _expect_regular_fields(memory: Memory) -> None:
    run = memory.run
    for name, series in memory.series.items():
        if series.is_regular and series.repeats >= _REPEATS_MIN and not series.is_ended:
            run.missing.append(name)
    interval_ms = (run.last - run.first) // (run.messages - 1)
    run.overdue_at = run.last + max(_LASTING_MS, STOPPED_AFTER * interval_ms)
    run.missing_from, run.still_repeats = 0, False


def _overdue(run: Run, arrived: int) -> list[str]:
    run.missing_from += 1
    if not run.still_repeats:
        if run.missing_from >= REGULAR_AFTER - 1:  # before other fields can become regular
            run.missing = []
        return []
    if run.missing_from < STOPPED_AFTER or arrived < run.overdue_at:
        return []
    names, run.missing = run.missing[:NAMES_MAX], run.missing[NAMES_MAX:]
    return names


def _mark_regular(memory: Memory, view: View) -> None:
    memory.run.is_regular = True
    present = set(view.names())
    for name, series in memory.series.items():
        series.is_regular = name in present


def _count_repeats(memory: Memory, view: View) -> None:
    """A comparison costs time, so a long run is compared ever more rarely."""
    run = memory.run
    follows_compared = run.messages > run.compared_from
    for position, name in enumerate(view.names()):
        series = memory.series.get(name)
        if series is not None:
            checksum = hash(view.text_at(position))
            if follows_compared and checksum == series.last_checksum:
                series.repeats = min(series.repeats + 1, _REPEATS_MIN)
                if series.is_regular and not run.still_repeats:  # a text may only name the device
                    run.still_repeats = isinstance(view.values()[position].value, int | float)
            series.last_checksum = checksum
    if run.messages >= run.compared_from + _COMPARED:
        run.compared_from *= 4
