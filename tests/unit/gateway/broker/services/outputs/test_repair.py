"""Which loss of a database is resent, from where, and what stays a gap."""

from unittest.mock import Mock, call

import pytest

from gateway.broker.features.resend_port import ResendPort
from gateway.broker.services.outputs.reach import Reach
from gateway.broker.services.outputs.record import Loss, OutputRecord, unpack_record
from gateway.broker.services.outputs.repair import NOTICE_MS, RETRY_MS, Repair


@pytest.fixture
def context():
    """The log ends at 100, and the output has acknowledged what precedes 90."""
    context = Mock()
    context.utc.return_value, context.turn.now.return_value = 9000, 0
    context.turn.router.port(ResendPort).next_offset.return_value = 100
    context.turn.router.port(ResendPort).progress_of().unsettled_from = 90
    context.recorder.lost_rows.start_of.return_value = 3
    context.service().job_of.return_value = None
    return context


def repair_of(context, loss=None):
    return Repair(context, "db", OutputRecord("place", loss=loss), Reach("", "", []), Mock())


def job_with(**result):
    return Mock(state={"id": 7, "done": True, "messages": 0, "not_stored": [], "expired": 0, "error": ""} | result)


@pytest.mark.parametrize(
    ("found", "loss"),
    [
        ((40, 0, True), Loss(0, 3, 9000, True)),
        ((100, 5, True), Loss(100, 5, 9000, True)),
        ((101, 5, False), Loss(0, 5, 9000, False)),
        ((89, 5, False), Loss(89, 5, 9000, False)),
        ((90, 5, False), None),
    ],
)
def test_a_doubt_is_resent_without_a_gap_unless_its_messages_are_still_queued(context, found, loss):
    repair = repair_of(context)
    repair.begin(*found)
    assert (unpack_record(repair.record.pack()).loss, context.recorder.lost_rows.open.called) == (loss, found[2])


def test_a_second_loss_includes_the_first_and_starts_over(context):
    repair = repair_of(context, Loss(40, 5, 6, True))
    context.service().start_repair.return_value = job_with(done=False)
    repair.advance(True, True)
    repair.begin(60, 8, False)
    assert repair.record.loss == Loss(40, 5, 9000, True)
    repair.advance(True, True)
    context.service().cancel.assert_called_once_with(7)
    context.service().start_repair.assert_called_with("db", 40, 5, 9000)


def test_a_position_has_the_last_time_at_which_the_log_had_not_passed_it(context):
    repair, times = repair_of(context), []
    for end, utc in ((80, 1), (90, 2), (91, 3)):
        context.turn.router.port(ResendPort).next_offset.return_value, context.utc.return_value = end, utc
        times.append(repair.position().utc)
    assert times == [1, 2, 2]


def test_a_resend_waits_for_the_database_and_pauses_after_a_failure(context):
    repair, start, counts = repair_of(context, Loss(40, 5, 6, True)), context.service().start_repair, []
    start.return_value = job_with(error="no")
    for now, is_connected in ((0, False), (0, True), (0, True), (RETRY_MS - 1, True), (RETRY_MS, True)):
        context.turn.now.return_value = now
        repair.advance(True, is_connected)
        counts.append(start.call_count)
    assert counts == [0, 1, 1, 1, 2]


def test_only_failures_in_a_row_end_a_repair(context):
    repair = repair_of(context, Loss(40, 5, 6, True))
    for messages in [0, 0, 0, 0, 1] * 2:
        context.service().job_of.return_value = job_with(error="no", messages=messages)
        repair.advance(True, True)
    assert repair.record.loss.copies == 2


@pytest.mark.parametrize("is_certain", [True, False])
def test_expired_messages_and_earlier_holes_stay_a_gap_and_the_notice_passes(context, is_certain):
    repair = repair_of(context, Loss(40, 5, 9, is_certain, lacking=[[1, 2]]))
    context.service().job_of.return_value = job_with(messages=4, expired=1)
    context.turn.router.port(ResendPort).progress_of().unsettled_from = 100
    for _ in range(2):
        repair.advance(True, True)
    assert context.recorder.lost_rows.close.mock_calls == [call("db", 4, [(1, 2), (5, 9)])] * is_certain
    assert bool(repair.notice()) == context.recorder.on_operator_change.called == is_certain
    context.turn.now.return_value = NOTICE_MS
    assert repair.notice() is None


def test_turning_the_repair_off_ends_its_resend(context):
    repair_of(context, Loss(40, 5, 9, True, resend_id=7, copies=3)).advance(False, True)
    context.service().cancel.assert_called_once_with(7)
    context.recorder.lost_rows.close.assert_called_once_with("db", 0, [(5, 9)])


def test_a_running_resend_does_not_end_the_repair_although_the_output_keeps_up(context):
    repair = repair_of(context, Loss(40, 5, 9, True))
    context.service().job_of.return_value = job_with(done=False, messages=4)
    context.turn.router.port(ResendPort).progress_of().unsettled_from = 100
    for _ in range(3):
        repair.advance(True, True)
    assert repair.record.loss == Loss(40, 5, 9, True)
