"""Which requests an RTU unit may still answer."""

import pytest

from gateway.common.settings.plc.modbus_tags import COIL, HOLDING, INPUT, RegisterSpan
from gateway.connectors.inputs.modbus.unanswered import FUNCTIONS, Unanswered, markers_for, shape_of


def span(length, table=HOLDING):
    return RegisterSpan(unit_id=1, table=table, start=0, length=length)


@pytest.mark.parametrize("table", FUNCTIONS)
def test_the_answer_to_a_marker_never_has_the_shape_of_the_request(table):
    for length in (1, 2, 8, 9):
        assert shape_of(span(length, table)) not in map(shape_of, markers_for(span(length, table)))


def test_bits_are_answered_in_whole_bytes():
    assert [shape_of(span(length, COIL)).data_bytes for length in (1, 8, 9)] == [1, 1, 2]


@pytest.mark.parametrize(
    ("answer", "waits"),
    [
        (b"\x03\x02..", [53, 51, 52]),
        (b"\x03\x04....", [53, 0, 52]),
        (b"\x84\x02", [53, 0, 0]),
        (b"\x81\x02", [53, 51, 52]),
    ],
)
def test_an_answer_settles_the_oldest_request_that_it_fits_and_all_before(answer, waits):
    unanswered, spans = Unanswered(60), [span(1), span(2), span(1, INPUT)]
    for now, request in enumerate([*spans, span(1)]):
        unanswered.add(request, now)
    unanswered.settle(answer)
    assert [unanswered.ambiguous_for_s(request, 10) for request in spans] == waits


def test_the_short_wait_ends_when_markers_are_resumed():
    unanswered = Unanswered(60)
    unanswered.add(span(1), 0)
    unanswered.failed_markers = 2
    unanswered.stop_markers(3)
    assert [unanswered.ambiguous_for_s(span(1), now) for now in (1, 4)] == [2, 0]
    unanswered.resume_markers()
    assert (unanswered.ambiguous_for_s(span(1), 1), unanswered.ignores_markers, unanswered.failed_markers) == (
        59,
        False,
        0,
    )
    unanswered.add(span(1, INPUT), 60)
    assert not unanswered.expects(b"\x03")
