import json

import pytest

from gateway.values.model import BAD, GOOD
from gateway.values.reader import read

T = 1_772_439_300_000


@pytest.mark.parametrize(("given", "quality"), [("Good", GOOD), ("stale", BAD), (500, 500), (2**32, BAD)])
def test_decoded_text_keeps_its_value_and_quality_and_is_dated_by_its_arrival(given, quality):
    metric = {
        "name": "a",
        "datatype": "String",
        "value": "NaN",
        "timestamp": None,
        "quality": given,
        "unit": None,
        "historical": False,
    }
    (value,) = read("t", json.dumps(metric).encode(), T).values
    assert (value.name, value.value, value.time, value.quality) == ("a", "NaN", T, quality)
