"""A verdict beside the code of a new part is no failure of the readings."""

import pytest

from tests.support.hinted_rows import Plant

VERDICTS = [("quality", "OK", "NOK"), ("quality", True, False), ("status", "Good", "Bad"), ("valid", True, False)]


@pytest.mark.parametrize(("key", "passed", "rejected"), [*VERDICTS, ("valid", 1, 0)])
@pytest.mark.parametrize(
    "part",
    [
        lambda n: {"barcode": f"A{n}"},
        lambda n: {"serial": f"A{n}"},
        lambda n: {"box": f"A{n}"},
        lambda n: {"part": {"id": 7000 + n}},
    ],
)
def test_rejected_part_has_good_readings(key, passed, rejected, part):
    plant = Plant()
    for n in [*range(40), 39, 34]:  # two rejected parts are weighed again
        plant.send(part(n) | {"weight": 470 if n % 5 == 4 else 500, key: rejected if n % 5 == 4 else passed})
    assert plant.marked() == [] and plant.good("weight")["weight"].count(470) == 10


def test_a_rejected_first_part_spoils_no_later_one():
    plant = Plant()
    for n in range(14):
        plant.send({"serial": f"B{20 + n}", "valid": n % 3 > 0, "force": 20})
    assert plant.good("force") == {"force": [20] * 13}


def test_first_part_may_be_a_rejected_one():
    assert {row.quality for row in Plant().send({"barcode": "A1", "weight": 470, "quality": "NOK"})} == {192}


@pytest.mark.parametrize(
    "payload",
    [
        lambda n, quality: {"barcode": "A1", "weight": 0, "quality": quality},
        lambda n, quality: {"serial": "SCALE7", "weight": 0, "quality": quality},
        lambda n, quality: {"serial": n, "weight": 0, "quality": quality},
        lambda n, quality: {"id": f"m{n}", "weight": 0, "quality": quality},
        lambda n, quality: {"barcode": f"A{n}", "weight": 0, "weight_quality": quality},
        lambda n, quality: {"barcode": f"A{n}", "scale": {"weight": 0, "quality": quality}},
        lambda n, quality: {"barcode": f"A{n}", "weight": 0, "quality": quality.replace("Bad", "BadSensorFailure")},
    ],
)
def test_failure_of_the_reading_stays_bad(payload):
    plant = Plant()
    for n in range(10):
        plant.send(payload(n, "Good" if n < 5 else "Bad"))
    assert [row.quality for row in plant.rows if row.name.endswith("weight")] == [192] * 5 + [0] * 5
