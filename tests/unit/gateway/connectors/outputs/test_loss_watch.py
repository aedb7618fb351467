"""An output tells the broker from which offset its database has lost rows, and only then."""

import asyncio
import copy
import itertools
from unittest.mock import Mock

import pytest

from gateway.connectors.outputs import expected
from gateway.connectors.outputs.database import (
    RECEIPT_SLOTS,
    Found,
    Mark,
    NoDatabaseError,
    RefusedValuesError,
    UnavailableError,
)
from gateway.connectors.outputs.loss_search import RECENT_MS
from gateway.connectors.outputs.loss_watch import RESTORE_WAIT_S
from tests.support.peers.memory_output import output as output


@pytest.fixture
def dump(output):
    """A copy of the database that lacks the messages 3 and 4."""
    output.store("a", "b")
    made = output.database.dump()
    output.store("c", "d")
    return made


@pytest.mark.parametrize("meanwhile", ["nothing", "writes", "restart", "new address"])
def test_a_restore_is_one_loss_from_the_mark_of_the_copy(output, dump, meanwhile):
    output.database.restore(dump)
    if meanwhile == "writes":
        output.store("e")
    elif meanwhile != "nothing":
        output.start(is_moved=meanwhile == "new address")
    output.wait()
    assert output.broker.losses == [(3, True)]


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_write_that_is_lost_between_two_checks_is_noticed(output, is_killed):
    output.store("a")
    dump = output.database.dump()
    output.broker.deliver("b")
    output.wait(0.05)
    output.database.restore(dump)
    if is_killed:
        output.start()
    output.store("c")
    assert output.broker.losses == [(2, True)]


def test_a_healthy_output_reports_no_loss_and_saves_nothing(output):
    output.store("a")
    saves = output.broker.saves
    for _ in range(3 * RECEIPT_SLOTS):
        output.broker.deliver("a")
        output.wait(0.005)
    output.wait(60)
    assert (output.broker.losses, output.broker.saves, output.broker.assurance["proof"]) == ([], saves, "stored")
    assert len(output.database.receipts) == RECEIPT_SLOTS


def test_a_copy_with_all_rows_is_no_loss(output, dump):
    whole = output.database.dump()
    output.wait()
    output.database.restore(whole)
    output.database.table = "restored"
    output.wait()
    assert output.broker.losses == []


def test_a_lost_resend_is_repeated(output, dump):
    output.store("a", copy_of=1)
    output.database.restore(dump)
    output.wait()
    assert output.broker.losses == [(1, True)]


@pytest.mark.parametrize("table", ["first", "reloaded"])
@pytest.mark.parametrize("no_mark_reason", ["", "permission denied"])
def test_rows_that_are_reloaded_without_the_mark_are_noticed(output, dump, table, no_mark_reason):
    output.database.rows, output.database.table, output.database.no_mark_reason = dump[0], table, no_mark_reason
    output.wait()
    assert output.broker.losses == [(2, True)]
    assert output.broker.assurance["proof"] == ("unverified" if no_mark_reason else "stored")


@pytest.mark.parametrize("deleted", ["ab", "z", "abcdz"])
def test_deleted_old_rows_do_not_come_back(output, dump, deleted):
    output.store("z", age_ms=10**9)
    output.database.rows = {point: name for point, name in output.database.rows.items() if name not in deleted}
    output.wait(2 * RESTORE_WAIT_S)
    assert output.broker.losses == []


@pytest.mark.parametrize(("reloaded", "losses"), [("ab", [(2, True)]), ("abcd", []), ("a", [])])
def test_an_older_copy_that_is_loaded_long_after_a_delete_is_noticed(output, dump, reloaded, losses):
    rows, output.database.rows = output.database.rows, {}
    output.store("e", "f")
    output.start()
    output.wait(120)
    output.database.rows |= {point: name for point, name in rows.items() if name in reloaded}
    output.wait(30)
    assert output.broker.losses == losses


def test_a_late_value_does_not_hide_a_reload(output, dump):
    output.store("z", age_ms=10**9)
    output.database.rows = dump[0]
    output.wait()
    assert output.broker.losses == [(2, True)]


@pytest.mark.parametrize(("deleted", "loss"), [("ab", (5, False)), ("cd", (2, True))])
def test_a_mark_that_is_deleted_with_influxdbs_old_points_is_no_gap(output, deleted, loss):
    database, inspect = output.database, output.database.inspect
    database.inspect = lambda *arguments: inspect(*arguments)._replace(table="")
    output.store(*"abcd")
    database.restore(({point: name for point, name in database.rows.items() if name not in deleted}, {}, {}))
    output.wait()
    assert output.broker.losses == [loss]


def test_a_deleted_mark_brings_back_no_old_rows(output, dump):
    output.database.marks.clear()
    output.wait()
    assert output.broker.losses == [(4, True)]


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_table_that_has_gone_is_left_to_a_restore_first(output, dump, is_restored):
    database = output.database
    database.restore(({}, {}, {}))
    database.table = ""
    output.broker.deliver("e")
    output.wait(RESTORE_WAIT_S - 1)
    assert (database.table, database.rows) == ("", {})
    assert "output pause" in output.broker.writing["error"]
    if is_restored:
        database.restore(dump)
        database.table = "restored"
    output.wait()
    assert output.broker.losses == [(3 if is_restored else 0, True)]
    assert "e" in database.names


def test_a_truncated_table_is_left_to_a_restore_first(output, dump):
    output.database.rows, output.database.table = {}, "truncated"
    output.wait(RESTORE_WAIT_S - 1)
    assert output.broker.losses == []
    output.wait(20)
    assert output.broker.losses == [(0, True)]


def test_a_new_database_at_a_new_address_has_lost_nothing(output, dump):
    output.database.restore(({}, {}, {}))
    output.start(is_moved=True)
    output.store("e", "f")
    assert output.broker.losses == []


@pytest.mark.parametrize(
    ("lag_s", "table", "is_certain"), [(1, "first", False), (60, "first", True), (1, "of a standby", True)]
)
def test_after_a_crash_the_messages_since_the_mark_are_resent(output, lag_s, table, is_certain):
    output.store("a")
    saved = copy.deepcopy(output.broker.last_run["expected"])
    output.store("b")
    dump = output.database.dump()
    output.store("c")
    output.wait(lag_s)
    output.database.restore(dump)
    output.database.table = table
    output.start(expected=saved, crashed_at=output.broker.utc())
    output.wait()
    assert output.broker.losses == [(3, is_certain)]


def test_failing_queries_do_not_stop_the_writes(output):
    output.database.inspect = Mock(side_effect=UnavailableError("HTTP 503"))
    output.wait()
    output.store("a", "b")
    assert output.broker.acknowledged == [1, 2]
    assert "HTTP 503" in output.broker.assurance["proof_note"]


def test_samples_and_resends_are_bounded_and_keep_their_reach():
    known = expected.Expected()
    for number in range(1, 1000):
        known.add_sample(expected.ExpectedRow(str(number), Mark(number, number, 5000 * number)))
        known.add_resend(Mark(number + number // 100 * 1000, number, number))
    assert (len(known.samples), len(known.resends)) == (expected.SAMPLES_MAX, expected.RESENDS_MAX)
    assert [known.samples[at].point for at in (0, -2, -1)] == ["1", "998", "999"]
    assert known.lost_from(Mark(5000, 10**6, 10**6)).offset == 500


def test_chores_that_time_out_are_not_repeated_every_minute(output, monkeypatch):
    attempts, request = [], asyncio.to_thread

    async def slow_chores(work, *arguments):
        if work != output.database.maintain:
            return await request(work, *arguments)
        attempts.append(output.broker.utc())
        await asyncio.sleep(4)
        return "it cannot create a partition"

    monkeypatch.setattr(asyncio, "to_thread", slow_chores)
    output.start()
    output.wait(300)
    assert len(attempts) == 2


def test_a_second_loss_of_the_table_gets_its_own_wait(output, dump):
    for losses in range(2):
        output.database.table = ""
        output.wait(RESTORE_WAIT_S - 10)
        assert (output.database.table, len(output.broker.losses)) == ("", losses)
        output.database.restore(dump)
        output.database.table = "restored"
        output.wait()


def test_a_restore_during_a_repair_reaches_back_to_the_first_loss(output, dump):
    output.database.restore(dump)
    output.wait()
    unrepaired = output.database.dump()
    output.store("c", copy_of=3)
    output.database.restore(unrepaired)
    output.wait()
    assert output.broker.losses == [(3, True), (3, True)]


def test_a_gateway_with_a_copy_of_the_card_is_no_loss_and_keeps_its_mark(output, dump):
    (writer,) = output.database.marks
    foreign = output.database.marks[writer] = Mark(2 * output.broker.utc(), 1, 1)
    output.store("e", "f")
    assert (output.broker.losses, output.database.marks[writer], len(output.database.marks)) == ([], foreign, 2)


@pytest.mark.parametrize("error", [None, RefusedValuesError("no")])
def test_a_mark_that_is_not_kept_is_told_and_tried_again_after_a_minute(output, error):
    output.database.write_mark = Mock(side_effect=error)
    output.store("a", "b", "c")
    assert (output.broker.assurance["proof"], output.database.write_mark.call_count) == ("unverified", 1)
    del output.database.write_mark
    output.wait(60)
    assert (output.broker.assurance["proof"], output.broker.losses) == ("stored", [])


def test_a_failed_chore_is_a_warning_until_it_succeeds(output):
    output.database.maintain = Mock(side_effect=["no partition", ""])
    output.start()
    output.wait(55)
    assert output.broker.assurance["warning"] == "no partition"
    output.wait(80)
    assert output.broker.assurance["warning"] is None


def test_a_server_that_confirms_early_gives_no_proof(output):
    output.database.inspect = Mock(return_value=Found(unsafe_reason="fsync is off", no_mark_reason="denied"))
    output.wait()
    assert output.broker.assurance["proof"] == "acknowledged"


def test_single_failed_checks_do_not_add_up(output, dump):
    found = output.database.inspect(next(iter(output.database.marks)), None, ())
    output.database.inspect = Mock(side_effect=itertools.cycle([UnavailableError("closed"), found]))
    for _ in range(6):
        output.wait(5)
        assert output.broker.assurance["proof"] == "stored"


def test_what_a_crash_must_not_lose_is_saved_at_once(output):
    saves = [output.broker.saves]
    for copy_of, output.database.table in [(0, "first"), (1, "first"), (0, "of a standby")]:
        output.store("a", copy_of=copy_of)
        saves.append(output.broker.saves)
    assert saves == sorted(set(saves))


@pytest.mark.parametrize(("crashed_after_ms", "was_failing"), [(0, False), (60_000, True)])
def test_a_long_downtime_or_an_outage_explains_an_old_mark(output, dump, crashed_after_ms, was_failing):
    stopped, utc = output.broker.utc(), output.broker.utc
    output.broker.utc = lambda: utc() + 100_000
    output.start(crashed_at=stopped + crashed_after_ms, was_failing=was_failing)
    output.wait()
    assert output.broker.losses == [(5, False)]


def test_a_new_database_is_repaired_only_from_its_own_beginning(output, dump):
    output.database.restore(({}, {}, {}))
    output.start(is_moved=True)
    output.wait(1)
    output.store("e")
    output.database.restore(({}, {}, {}))
    output.wait()
    assert output.broker.losses == [(5, True)]


def test_rows_that_a_trigger_sends_elsewhere_are_not_missed(output):
    output.store("a")
    output.database.has_row = lambda point: b"metric=a" in point
    output.store("b", "c")
    assert output.broker.losses == []


@pytest.mark.parametrize(("age_ms", "losses"), [(RECENT_MS - 60_000, [(0, True)]), (RECENT_MS, [])])
def test_an_emptied_measurement_is_a_loss_unless_its_points_were_old(output, age_ms, losses):
    inspect = output.database.inspect
    output.database.inspect = lambda *arguments: inspect(*arguments)._replace(table="")
    output.store("a", "b", age_ms=age_ms)
    output.database.rows = {}
    output.wait()
    assert output.broker.losses == losses


def test_the_first_write_creates_the_table_without_waiting_for_a_restore(output):
    output.database.table = ""
    output.wait()
    assert output.database.table == ""
    output.store("a")
    assert (output.database.names, output.broker.losses) == ({"a"}, [])


@pytest.mark.parametrize(("error", "losses"), [(NoDatabaseError, [(0, True)]), (UnavailableError, [])])
def test_a_login_that_cannot_read_still_notices_a_dropped_database_once(output, error, losses):
    database = output.database
    database.inspect = Mock(return_value=Found(can_read_rows=False, no_mark_reason="denied"))
    database.has_row = Mock()
    output.store("a")
    database.check = Mock(side_effect=error("gone"))
    output.store("b")
    del database.check
    output.wait(130)
    assert (output.broker.losses, output.broker.acknowledged, database.has_row.called) == (losses, [1, 2], False)


def test_after_a_crash_old_samples_do_not_explain_a_missing_mark(output):
    inspect = output.database.inspect
    output.database.inspect = lambda *arguments: inspect(*arguments)._replace(table="")
    output.store(*"abcd")
    output.database.marks.clear()
    output.start(crashed_at=output.broker.utc())
    output.wait()
    assert output.broker.losses == [(4, True)]


def test_a_few_repeated_values_after_a_delete_are_no_reload(output):
    output.store(*"abcdefg")
    rows, output.database.rows = output.database.rows, {}
    output.wait()
    output.database.rows = {point: name for point, name in rows.items() if name in "ef"}
    output.wait(60)
    assert output.broker.losses == []
