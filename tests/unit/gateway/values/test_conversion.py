"""A conversion in steps."""

import json

import pytest

from gateway.common.base.value_options import DEFAULTS
from gateway.values.conversion import Conversion
from gateway.values.reader import read
from tests.support.value_forms import as_json

T = 1_772_439_300_000


@pytest.mark.parametrize(
    ("synchronised", "time", "has_undated"), [(True, 5, False), (False, 5, True), (False, T, False)]
)
def test_small_steps_give_the_whole_document_and_tell_if_it_relies_on_a_doubtful_clock(synchronised, time, has_undated):
    payload = json.dumps([{"id": "a", "v": 1, "t": T}, {"id": "b", "v": 2, "t": time}]).encode()
    conversion = Conversion("t", payload, T + 9, synchronised, DEFAULTS, None)
    assert [conversion.advance(1) for _ in range(50)].index(True) > 2
    assert conversion.output == as_json(read("t", payload, T + 9).values, T + 9)
    assert (conversion.count, conversion.has_undated) == (2, has_undated)
