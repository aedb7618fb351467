"""What an answer says about its request."""

import pytest

from gateway.common.settings.plc.modbus_tags import COIL, HOLDING, RegisterSpan
from gateway.connectors.inputs.modbus.answers import RefusedError, entries_of


def test_bits_begin_at_the_lowest_of_the_first_byte():
    assert entries_of(RegisterSpan(unit_id=1, table=COIL, start=3, length=16), b"\x01\x02\x03\x80") == [
        1,
        1,
        *[0] * 13,
        1,
    ]


@pytest.mark.parametrize(
    ("answer", "smaller_may_work", "may_pass"),
    [
        ("8301", False, False),
        ("8302", True, False),
        ("8304", True, True),
        ("8306", False, False),
        ("83", True, True),
        ("030400010002", True, True),
        ("04020001", True, True),
    ],
)
def test_a_refusal_tells_what_to_try_next(answer, smaller_may_work, may_pass):
    with pytest.raises(RefusedError) as raised:
        entries_of(RegisterSpan(unit_id=1, table=HOLDING, start=0, length=1), bytes.fromhex(answer))
    assert (raised.value.smaller_may_work, raised.value.may_pass) == (smaller_may_work, may_pass)
