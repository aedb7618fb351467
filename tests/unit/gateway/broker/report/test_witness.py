"""The witness claims no more than the database has, and keeps the gaps that the database could not take."""

from unittest.mock import Mock

import pytest

from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.report.records import RecordedStep, Records
from gateway.broker.report.witness import (
    FILE,
    MARK_KEY,
    MARK_MS,
    UNSAVED_MS,
    Mark,
    Marks,
    Witness,
    read_witness,
    stored_mark,
    write_witness,
)
from tests.support.core.core_rig import broker


@pytest.fixture
def store():
    return Mock(open_commit=lambda: 1, is_durable=Mock(return_value=True), store_fails=Mock(return_value=False))


@pytest.fixture
def marks(store):
    """Marks whose first one is on disk."""
    marks = Marks(store, Mark(), Mock())
    marks.saving(False, 0, 100)
    marks.committed(100)
    return marks


def witness_of(marks):
    return marks.write.call_args.args[0]


def losses(count=1):
    records = Records()
    for number in range(count):
        records.add((1, f"a/b/{number**5}", "disk", 0), 1, 2, 1)
    return records


def test_a_change_gets_one_mark_when_that_is_due(marks):
    saves = [(True, MARK_MS - 1), (False, MARK_MS), (False, 3 * MARK_MS)]
    assert [bool(marks.saving(changed, now, now)) for changed, now in saves] == [False, True, False]


@pytest.mark.parametrize(("is_durable", "fails", "mark"), [(True, False, 2), (False, False, 1), (True, True, 1)])
def test_a_mark_is_witnessed_only_once_it_is_on_disk(marks, store, is_durable, fails, mark):
    store.is_durable.return_value, store.store_fails.return_value = is_durable, fails
    marks.force()
    marks.saving(False, 1, 200)
    marks.close(losses(), 300)
    witness = witness_of(marks)
    assert (witness.mark, witness.stopped, witness.has_records_beyond(Mark(mark))) == (mark, True, mark == 1)


def test_the_gaps_of_a_failing_store_are_witnessed_until_it_has_saved_them(marks):
    marks.saving(True, MARK_MS, 200)
    for after_ms in (0, UNSAVED_MS - 1, UNSAVED_MS):
        marks.failing(losses, MARK_MS + after_ms, 300)
    marks.committed(400)
    witness = witness_of(marks)
    assert (marks.write.call_count, witness.mark, witness.saved) == (3, 1, 100)
    assert witness.unsaved_records().intervals == losses().intervals
    marks.saving(False, MARK_MS + UNSAVED_MS, 500)
    marks.committed(500)
    assert witness_of(marks) == Witness(mark=3, alive=500)


@pytest.mark.parametrize("last", [Witness(mark=7), Witness(mark=5, unsaved_mark=7)])
def test_marks_continue_after_those_of_a_newer_database(store, last):
    marks = Marks(store, Mark(2), Mock())
    marks.resume(last, 100)
    marks.saving(False, 0, 200)
    assert marks.mark.number == 8


def test_many_gaps_fit_into_one_page_and_damage_differs_from_absence(marks, tmp_path):
    assert read_witness(tmp_path) is None
    marks.failing(lambda: losses(600), 0, 200)
    write_witness(tmp_path, witness_of(marks))
    [[interval]] = read_witness(tmp_path).unsaved_records().intervals.values()
    assert (interval.messages, (tmp_path / FILE).stat().st_size) == (600, 4096)
    (tmp_path / FILE).write_bytes((tmp_path / FILE).read_bytes().replace(b"[1,", b"[9,"))
    assert read_witness(tmp_path) == Witness()


def resumed(witness):
    """Return the marks of a database with the mark 5, and the list of the witnesses that they write."""
    written = []
    marks = Marks(broker().router.port(OutcomePort), Mark(5, first=50), written.append)
    marks.resume(witness, 100)
    return marks, written


@pytest.mark.parametrize(("unsaved_mark", "saved"), [(5, 70), (4, 100)])
def test_store_that_still_fails_after_a_restart_lacks_records_since_its_first_failure(unsaved_mark, saved):
    marks, written = resumed(Witness(mark=4, stopped=True, unsaved_mark=unsaved_mark, saved=70))
    marks.failing(losses, 0, 300)
    assert [witness._replace(unsaved="") for witness in written] == [
        Witness(mark=4, first=50, alive=300, unsaved_mark=5, saved=saved)
    ]


def test_run_that_ends_before_its_first_save_leaves_its_gaps_in_the_witness():
    marks, written = resumed(None)
    marks.close(losses(), 300)
    assert written[-1].unsaved_records().intervals == losses().intervals


def test_step_of_the_clock_moves_the_first_time_with_the_next_save():
    marks, _ = resumed(None)
    marks.saving(False, 0, 100)
    marks.step(RecordedStep(1000, 40, 200, 0, 0))
    assert stored_mark(marks.saving(False, 1, 1200)) == Mark(7, first=1050)


@pytest.mark.parametrize(
    ("row", "mark"), [(b'[3, 50, true, "more"]', Mark(3, 50, True)), (b"[3,", Mark()), (b"3", Mark())]
)
def test_mark_of_a_later_release_is_read_and_a_damaged_one_is_none(row, mark):
    assert stored_mark({MARK_KEY: row}) == mark
