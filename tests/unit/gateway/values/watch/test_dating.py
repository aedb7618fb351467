"""A device's clock is compared with the arrivals, so that a buffer gets its true times."""

import json
from datetime import UTC, datetime

import pytest

from gateway.common.base.stamp import iso8601
from gateway.common.base.value_options import Options
from gateway.values.watch.arrival import Arrival
from gateway.values.watch.topics import Watch
from tests.support.hinted_rows import START, Plant

HOUR = 3_600_000


def local(ms, hours=0):
    return datetime.fromtimestamp(ms / 1000 + 3600 * hours, UTC).strftime("%Y-%m-%d %H:%M:%S")


SHAPES = {
    "no zone": lambda ms, n: {"time": local(ms, 5.5), "level": n},
    "not set": lambda ms, n: {"time": local(ms, -200_000), "level": n},
    "not set, with a zone": lambda ms, n: {"time": local(ms, -200_000) + "Z", "level": n},
    "a date field": lambda ms, n: {"created_at": ms, "level": n},
    "ahead": lambda ms, n: {"ts": ms + HOUR, "level": n},
}


def level_in(rows):
    (row,) = [row for row in rows if row.name == "level"]
    return row


def is_live(row, plant):
    return (row.time // 1000, row.quality) == (plant.now // 1000, 192)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("shape", SHAPES.values(), ids=SHAPES)
def test_backlog_is_dated_by_the_offset_of_the_live_messages(shape, restarts):
    plant = Plant()
    for n in range(40):
        row = level_in(plant.send(lambda now: shape(now, n)))  # noqa: B023
        assert (row.time // 1000, row.quality) == (plant.now // 1000, 192) or n < 3
    if restarts:
        plant.restart()
    outage = plant.now
    plant.now += 2 * HOUR
    rows = [level_in(plant.send(shape(outage + 60_000 * n, n), 0.01)) for n in range(1, 120)]
    assert all(abs(row.time - outage - 60_000 * row.value) <= 1000 for row in rows)
    assert {row.quality for row in rows[2:]} == {192}
    assert is_live(level_in(plant.send(lambda now: shape(now, 0), 60)), plant)


def test_backlog_that_takes_turns_with_live_messages_is_good():
    plant, message = Plant(), SHAPES["no zone"]
    for _ in range(5):
        plant.send(lambda now: message(now, -1), 10)
    began, rows = plant.now - HOUR, []
    for n in range(20):
        rows.append(level_in(plant.send(message(began + 10_000 * n, n), 1)))
        assert is_live(level_in(plant.send(lambda now: message(now, -1), 9)), plant)
    assert all(row.quality == 192 and abs(row.time - began - 10_000 * row.value) <= 1000 for row in rows[1:])


def test_backlog_without_a_known_offset_is_uncertain_and_keeps_the_devices_time():
    plant = Plant()
    taken = plant.now - 3 * HOUR - 420_000
    rows = plant.send({"time": local(taken), "level": 1})
    assert [(row.name, row.text, row.quality) for row in rows] == [
        ("level", None, 64),
        ("device_time", local(taken), 64),
    ]


@pytest.mark.parametrize(("hours", "quality"), [(0, 192), (2, 192), (1, 64)])
def test_first_time_is_good_if_it_fits_utc_or_the_sites_zone(hours, quality):
    plant = Plant()
    plant.watch.dating.site_offset = 2 * HOUR
    assert level_in(plant.send(lambda now: {"time": local(now, hours), "level": 1})).quality == quality


def test_clock_that_is_ahead_keeps_its_plan_and_the_distances_of_its_tags():
    plant = Plant()
    for n in range(60):
        rows = plant.send(lambda now: [{"id": "ab"[at], "v": n, "t": now + HOUR - 500 * at} for at in (0, 1)])  # noqa: B023
    assert plant.had_plan and [row.time for row in rows] == [plant.now, plant.now - 500]


@pytest.mark.parametrize("is_confirmed", [False, True])
def test_time_ahead_counts_only_if_the_gateways_clock_is_confirmed(is_confirmed):
    plant = Plant(is_synchronised=is_confirmed)
    row = level_in(plant.send(lambda now: {"ts": now + 2 * HOUR, "level": 2}))
    assert (row.time, row.quality) == ((plant.now, 64) if is_confirmed else (plant.now + 2 * HOUR, 192))


def test_forecast_keeps_its_times_with_the_option():
    plant = Plant(Options(time_field="ts"))
    assert level_in(plant.send(lambda now: {"ts": now + HOUR, "level": 1}))[1:] == (plant.now + HOUR, 1, None, 192)


def test_will_is_dated_by_its_publication_whatever_the_options():
    plant = Plant(Options(time_field="ts"))
    assert level_in(plant.send({"ts": plant.now - HOUR, "level": 0}, is_will=True)).time == plant.now


def test_uptime_that_counts_on_into_the_dates_stays_an_uptime():
    plant = Plant(is_synchronised=False)
    for n in range(8):
        if n == 5:
            plant.restart()
        row = level_in(plant.send({"ts": 1_660_000_000 + 4_000_000 * n, "level": n}, 4000))
        assert (row.time, row.quality) == (plant.now, 192)


def test_setting_the_gateways_clock_adds_no_mark():
    plant = Plant()
    for _ in range(5):
        plant.send(lambda now: {"time": local(now, 3), "level": 1})
    plant.now += HOUR
    plant.watch.follow_step(HOUR)
    assert is_live(level_in(plant.send(lambda now: {"time": local(now, 2), "level": 1})), plant)


def test_date_and_time_in_two_fields_date_a_buffered_reading():
    def dated(age_ms):
        def payload(now):
            day, _, time = iso8601(now + HOUR - age_ms).partition("T")
            return {"date": day, "time": time[:8], "level": 1}

        return payload

    plant = Plant()
    for _ in range(6):
        rows = plant.send(dated(0), 2)
    assert [(row.name, row.time, row.quality) for row in rows] == [
        (name, plant.now // 1000 * 1000, 192) for name in ("date", "time", "level")
    ]
    assert level_in(plant.send(dated(600_000), 2)).time == plant.now // 1000 * 1000 - 600_000


def test_delay_that_an_earlier_release_has_stored_moves_no_time():
    plant = Plant()
    plant.send(lambda now: {"ts": now, "level": 1})
    ((key, row),) = plant.stored.items()
    plant.stored[key] = json.dumps(json.loads(row) | {"clocks": {"": [-902_000, False]}}).encode()
    plant.restart()
    for _ in range(6):
        row = level_in(plant.send(lambda now: {"ts": now - 902_000, "level": 1}, 900))
        assert (row.time, row.quality) == (plant.now - 902_000, 192)


def test_each_device_of_a_shared_topic_keeps_its_own_offset_also_after_the_answer():
    plant = Plant()

    def round_of_both():
        return [
            plant.send(lambda now: {"id": name, "level": level, "ts": now + ahead_ms})[-1].time - plant.now  # noqa: B023
            for name, level, ahead_ms in (("A", 100, -HOUR), ("B", 200, -240_000))
        ]

    errors = [round_of_both() for _ in range(20)]
    plant.options = Options(device_field="id")
    assert [*errors[10:], round_of_both()] == [[0, 0]] * 11


@pytest.mark.parametrize("is_own", [False, True])
def test_times_that_an_input_has_dated_are_not_corrected_again(is_own):
    watch = Watch()
    for now in range(START, START + 10_000, 1000):
        arrival = Arrival("inputs/plc", b'{"ts":%d,"level":1}' % (now - HOUR), now, True, Options())
        arrival.is_own = is_own
        hints = watch.hints_for(arrival)
    assert (hints == b"") == is_own
