"""A field that its device has sent regularly, changed or not, ends when the device goes on without it."""

import pytest

from gateway.values.model import BAD
from tests.support.hinted_rows import Plant


def ends(plant):
    return [(row.name, row.quality) for row in plant.rows if row.value is None and row.text is None]


def send(plant, messages, pause_s=10):
    for message in messages:
        plant.send(message, after_s=pause_s)


def full(count):
    return [{"temp": 20 + n // 8, "speed": n + 0.5} for n in range(count)]


def without_temp(count):
    return [{"speed": n // 2 + 0.25} for n in range(count)]


@pytest.mark.parametrize("before", [20, 300])  # without and with a plan
def test_field_that_stops_ends_once_and_is_good_again_when_it_returns(before):
    plant = Plant()
    send(plant, full(before) + without_temp(50))
    assert ends(plant) == [("temp", BAD)]
    send(plant, full(1))
    assert [row.value for row in plant.rows if row.name == "temp"][-2:] == [None, 20]


def test_renamed_field_ends():
    plant = Plant()
    send(plant, full(20) + [{"temperature": 20, "speed": 1}] * 10)
    assert ends(plant) == [("temp", BAD)]


def test_field_of_a_device_that_sends_only_changes_holds():
    plant = Plant()
    send(plant, [{"temp": n, "speed": n, "shift": n // 20} for n in range(300)])
    send(plant, [{"speed": n, "shift": 15} for n in range(50)])
    assert ends(plant) == []


@pytest.mark.parametrize(
    ("regular", "later"),
    [
        (lambda n: {"count": 0, "setpoint": 180}, lambda n: {"count": n + 1}),
        (lambda n: {"count": 0, "setpoint": 180, "mode": "auto"}, lambda n: {"count": n + 1, "mode": "auto"}),
        (lambda n: {"good": n, "scrap": 0}, lambda n: {"alive": 1}),
        (lambda n: {"temp": 20 + n // 4, "count": n}, lambda n: {"count": 100 + n}),
    ],
    ids=["everything while idle", "with a constant text", "heartbeat in a pause", "rounded value goes flat"],
)
def test_field_holds_unless_its_device_still_repeats_a_number_that_came_with_it(regular, later):
    plant = Plant()
    send(plant, [*map(regular, range(30)), *map(later, range(100))])
    assert ends(plant) == []


@pytest.mark.parametrize(
    "periods",
    [
        [(full(20), 10), (without_temp(4), 60), (full(1), 10), (without_temp(4), 60)],
        [(full(20), 10), (without_temp(200), 0.1), (full(1), 10)],
        [(full(50), 0.1), (without_temp(50), 10)],
        [(full(20), 300), (without_temp(25), 10)],
        [((full(1) + without_temp(9)) * 10, 10)],
    ],
    ids=["few messages", "burst of other messages", "own burst", "slow field", "rare field"],
)
def test_field_that_is_not_overdue_holds(periods):
    plant = Plant()
    for messages, pause_s in periods:
        send(plant, messages, pause_s)
    assert ends(plant) == []
