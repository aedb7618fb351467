"""The step that repairs a gap, and the period that it must cover."""

import pytest

from gateway.broker.report.state import Destination, OpenGap
from gateway.common.base.destinations import HOST_STREAM_ID
from gateway.manage.doctor.gaps import Present, check

GAP = {
    "destination": "output:db",
    "source": "#",
    "from": 600_000,
    "to": 660_000,
    "cause": "refused",
    "messages": 1,
    "dead_lettered": True,
}


def test_resend_is_advised_from_the_first_gap_unless_the_database_has_refused_all():
    assert next(check([GAP], [], True)).problem.name == "gap"
    (found,) = check([GAP, GAP | {"dead_lettered": False, "from": 60_000}], [], True)
    assert "resend --since 1970-01-01T00:01:00.000Z" in found.step


@pytest.mark.parametrize(
    ("gap", "is_kept"),
    [
        ({"destination": None}, True),
        ({"destination": None, "cause": "misdated"}, True),
        ({"messages": None, "cause": "table_lost"}, False),
    ],
)
def test_resend_needs_a_destination_and_a_history(gap, is_kept):
    assert "forebay resend" not in next(check([GAP | gap], [], is_kept)).step


@pytest.mark.parametrize(
    ("error_ms", "earliest", "error"),
    [(-120_000, "08", "up to 2 min too early"), (120_000, "10", "up to 2 min too late")],
)
def test_repair_of_misdated_rows_begins_at_the_earliest_wrong_time(error_ms, earliest, error):
    first = GAP | {"cause": "misdated", "clock_error_ms": error_ms}
    (found,) = check([first, first | {"from": 720_000, "to": 780_000, "clock_error_ms": 5}], [], True)
    assert [found.fields[name] for name in ("earliest", "start", "end")] == [
        f"1970-01-01T00:{minute}:00.000Z" for minute in (earliest, 10, 13)
    ]
    assert found.fields["error"] == error


def test_no_step_deletes_misdated_rows_whose_error_is_unknown():
    known = GAP | {"cause": "misdated", "clock_error_ms": 5000}
    assert "delete" in next(check([known], [], True)).step
    assert "delete" not in next(check([known, GAP | {"cause": "misdated"}], [], True)).step


@pytest.mark.parametrize(
    ("cause", "advice"), [("restore", "resend --from-folder"), ("table_lost", "Only if the repair has failed")]
)
def test_step_says_which_resend_can_help(cause, advice):
    assert advice in next(check([GAP | {"cause": cause, "messages": None}], [], True)).step


def test_sequence_gaps_name_their_nodes():
    gaps = [GAP | {"destination": None, "cause": "seq_gap", "source": f"g/n{number}"} for number in range(5)]
    assert next(check(gaps, [], True)).fields["whose"] == " from g/n0, g/n1, g/n2 and 2 more"


def test_the_step_for_a_broker_avoids_doubles():
    (found,) = check([GAP | {"destination": "$uplink/central"}], [], True)
    assert "a resend would double them" in found.text
    assert "--until 1970-01-01T00:11:00.000Z '$uplink/central'" in found.step


@pytest.mark.parametrize("queue", ["$uplink/central", "output:db", "telegraf", HOST_STREAM_ID])
@pytest.mark.parametrize(
    "loss",
    [
        {"cause": "discarded"},
        {"cause": "no_subscriber", "messages": None},
        {"cause": "table_lost", "messages": None},
        {"cause": "restore", "messages": None},
        {"cause": "misdated", "clock_error_ms": 5000},
    ],
)
def test_no_resend_is_advised_to_a_removed_destination(queue, loss):
    gaps = [GAP | {"destination": queue, "dead_lettered": False} | loss]
    assert "forebay resend" in next(check(gaps, [Destination(1, queue, 1, declared=True)], True)).step
    for was_noticed in ({"declared": True}, {"removed": 700_000}):
        (found,) = check(gaps, [Destination(1, queue, 1, end=700_000, **was_noticed)], True)
        assert "resend" not in found.step and "forebay report --acknowledge" in found.step


def test_resend_is_advised_to_a_collector_that_only_lacks_its_session():
    away = Destination(1, "telegraf", 1, end=9, declared=True, collector=True, missing={"#": OpenGap("no_session", 9)})
    assert "forebay resend" in next(check([GAP | {"destination": "telegraf"}], [away], True)).step


UNTIL = "--until 1970-01-01T00:11:00.000Z"
UNHEARD = GAP | {"destination": "$uplink/hq", "source": "line4/#", "cause": "no_subscriber", "messages": None}


@pytest.mark.parametrize(("heard", "has_end"), [(["line4/#"], True), (["line5/#"], False), ([], False)])
def test_resend_for_absent_subscribers_has_an_end_once_they_are_back(heard, has_end):
    present = Present(700_000, [], [{"name": "hq", "heard_filters": heard}])
    (found,) = check([UNHEARD], [], True, present=present)
    assert "resend --since 1970-01-01T00:10:00.000Z" in found.step
    assert (UNTIL in found.step) == has_end


def test_resend_for_a_lost_table_has_an_end():
    assert UNTIL in next(check([GAP | {"cause": "table_lost", "messages": None}], [], True)).step


def test_machine_that_is_named_after_a_topic_does_not_hide_the_other_topics():
    (found,) = check([UNHEARD | {"machines": ["line4/m0/v"]}], [], True)
    assert found.text.endswith("The messages are from line4/m0/v, on all topics of line4/#")


def test_loss_of_a_removed_destination_has_ended():
    removed = Destination(1, "output:db", 1, end=700_000, declared=True)
    (found,) = check([GAP | {"cause": "session_end"}], [removed], True)
    assert "This loss has ended" in found.text
