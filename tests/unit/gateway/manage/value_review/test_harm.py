"""Which payloads are harm, and that one fix ends it. The payloads are made up."""

import json
import shlex

import pytest

from gateway.broker.server.diagnostics import value_samples
from gateway.common.base.value_options import DEFAULTS, Options
from gateway.common.settings.table import Settings
from gateway.manage.doctor import doubts, examination, sample_review
from gateway.manage.doctor.health import problems_of
from gateway.manage.operations import sources
from gateway.values.model import GOOD
from gateway.values.reader import read
from gateway.values.samples import Samples
from tests.unit.gateway.manage.prepared import prepared

T = 1_772_439_300_000
TOPIC = "plant/hall"
TURNS = range(24)


def sampled(payloads):
    samples = Samples()
    for n, payload in enumerate(payloads):
        samples.offer(TOPIC, json.dumps(payload).encode(), T + 500 * n, True, DEFAULTS, 500 * n)
    return value_samples(samples, 500 * len(payloads))


def harm_in(payloads):
    return sample_review.doubts_in(sampled(payloads), Settings(), only_harm=True)


def fixed(payloads):
    """Return the values of each message, as they are read with the topic's one fix."""
    found = harm_in(payloads)
    (problem,) = problems_of(doubts.check(found))
    (fix,) = {json.dumps(doubt["fix"]) for doubt in found if doubt["fix"]}
    assert problem.subject == TOPIC
    return [read(TOPIC, json.dumps(each).encode(), T, True, Options(**json.loads(fix))).values for each in payloads]


def dated(n):
    return {"timestamp": T + 1000 * (n // 2)}


@pytest.mark.parametrize("time", [dated, lambda n: {}, lambda n: {"ts": T + 500 * n}])
@pytest.mark.parametrize(
    "payload",
    [
        lambda one, reading: {"sensor_id": f"s{one}", "name": "temp", "value": reading},
        lambda one, reading: {"meter_id": f"M-{one}", "kwh": reading, "volts": 230},
        lambda one, reading: {"meterNo": one + 1, "kwh": reading},
        lambda one, reading: {"meter": ("main", "kitchen")[one], "kwh": reading},
        lambda one, reading: {"id": one + 1, "temp": reading},
        lambda one, reading: {"name": ("inlet", "outlet")[one], "temp": reading, "hum": 40},
        lambda one, reading: {"serial": ("A7731", "B2209")[one], "temp": reading},
        lambda one, reading: {"mac": f"00:11:22:33:44:5{one}", "temp": reading},
        lambda one, reading: {"probeName": ("left", "right")[one], "temp": reading, "batch": "B7"},
        lambda one, reading: {"sensor": {"id": f"s{one}"}, "temp": reading},
    ],
)
def test_devices_that_share_a_series_are_harm_and_the_fix_parts_them(payload, time):
    payloads = [payload(n % 2, 20.5 + 60 * (n % 2)) | time(n) | {"rssi": -n} for n in TURNS]
    values = [value for message in fixed(payloads) for value in message]
    cold, hot = ({value.name for value in values if value.value == reading} for reading in (20.5, 80.5))
    assert len(cold) == len(hot) == 1 and cold != hot


def test_an_unknown_kind_of_device_is_harm_if_two_send_at_one_time():
    assert harm_in([{"spindle_id": f"x{n % 2}", "rpm": 900 * (n % 2) + n} | dated(n) for n in TURNS])


@pytest.mark.parametrize("key", ["id", "uid", "tag_id", "name", "carrier_id", "pallet_id", "tool_id"])
@pytest.mark.parametrize(
    "readings",
    [
        lambda n: {},
        lambda n: {"antenna": 1, "rssi": -40 - n * 7 % 20},
        lambda n: {"antenna": n % 5 // 3, "peakRssi": -40 - 5 * (n % 5)},
        lambda n: {"weight": 10 + n * 7 % 11},
    ],
)
def test_things_that_circulate_past_one_reader_are_no_harm(key, readings):
    assert harm_in([{key: f"E200000{n % 5}"} | readings(n) | dated(n) for n in TURNS]) == []


def test_places_are_harm_only_if_the_readings_differ_by_place():
    places = [{"location": ("hall", "freezer", "office")[n % 3]} for n in TURNS]
    rooms = [place | {"temp": (20, -18, 22)[n % 3] + n % 7 / 10} for n, place in enumerate(places)]
    assert {value.name for message in fixed(rooms) for value in message} == {"hall/temp", "freezer/temp", "office/temp"}
    assert harm_in([place | {"battery": 90 - n} for n, place in enumerate(places)]) == []


@pytest.mark.parametrize(
    ("key", "good", "failure"),
    [
        ("quality", 192, 0),
        ("Quality", "192", "24"),
        ("opc_quality", 192, 8),
        ("qc", 192, 0),
        ("q", 192, 0),
        ("temp_quality", 192, 0),
        ("quality", 0, 0x80310000),
        ("status", "Good", "BadCommunicationError"),
    ],
)
def test_ignored_quality_codes_are_harm_and_the_fix_marks_the_failed_readings(key, good, failure):
    payloads = [{"temp": 180.5 if n % 3 else 0.0, key: good if n % 3 else failure} for n in TURNS]
    readings = {
        (value.value, value.quality == GOOD) for message in fixed(payloads) for value in message if value.name == "temp"
    }
    assert readings == {(180.5, True), (0.0, False)}


def test_quality_codes_are_harm_before_the_first_failure():
    assert harm_in([{"temp": n, "quality": 192} for n in TURNS])


@pytest.mark.parametrize("time", [dated, lambda n: {}])
@pytest.mark.parametrize(
    "field",
    [
        lambda n: {"batch": f"B{n % 3}"},
        lambda n: {"batch_number": 4711 + n // 5},
        lambda n: {"order_id": f"PO-{n % 2}"},
        lambda n: {"order": {"id": f"PO-{n % 2}"}},
        lambda n: {"part_id": f"P{n}"},
        lambda n: {"serial": f"SN{n:06}"},
        lambda n: {"id": n},
        lambda n: {"pallet_id": f"P{n % 5}"} | ({"timestamp": T + 1000 * n}),
        lambda n: {"recipe_name": ("white", "brown")[n % 2]},
        lambda n: {"operator_name": ("early", "late")[n % 2]},
        lambda n: {"colour": ("red", "blue")[n % 2]},
        lambda n: {"pump": ("starting", "stopping")[n % 2]},
        lambda n: {"active_pump": f"P{n // 2 % 2}"},
        lambda n: {"currentStation": n // 2 % 3},
        lambda n: {"target_tank_id": f"T{n // 2 % 2}"},
        lambda n: {"sensor_id": "s1"},
        lambda n: {"sensor_id": "s1" if n < 12 else "replacement"},
        lambda n: {"quality": 90 + n % 11},
        lambda n: {"quality": (0, 100)[n % 2]},
        lambda n: {"quality": 98.5},
        lambda n: {"quality": n % 2},
        lambda n: {"quality": ("GOOD", "BAD")[n % 2]},
        lambda n: {"linkquality": 192, "link_quality": 192, "air_quality": 192},
        lambda n: {"q": 192},
        lambda n: {"q": 180 + n},
        lambda n: {"status": n % 3 * 4},
        lambda n: {"status": ("Good", "Bad")[n % 2]},
    ],
)
def test_ordinary_payloads_are_no_harm(field, time):
    assert harm_in([{"weight": 10.5 + n} | time(n) | field(n) for n in TURNS]) == []


def test_a_destination_that_lags_behind_another_adds_no_sample():
    samples = Samples()
    for offset in (1, 2, 1, 3, 2, 3):
        samples.offer("press", b"%d" % offset, 10**12 + offset, True, DEFAULTS, 0, offset=offset)
    assert [message.payload for message in samples.recent.of("press")] == [b"1", b"2"]
    assert samples.by_topic["press"].latest.serial == 2


def test_a_quality_that_is_used_is_not_said_to_be_ignored():
    assert sample_review.doubts_in(sampled([{"temp": 1.5, "quality": "BAD"}] * 3), Settings()) == []


def test_a_topic_has_one_finding_whose_command_has_all_options():
    payloads = [{"meter_id": f"m{n % 2}", "kwh": f"12.{n}", "quality": 192} for n in TURNS]
    (finding,) = doubts.check(sample_review.doubts_in(sampled(payloads), Settings()))
    assert finding.code == "values_misread"
    assert {"--device-field", "--quality-field", "--quoted-numbers"} < set(shlex.split(finding.setting))


def test_the_health_has_the_harm_until_its_fix_is_applied(tmp_path):
    samples = sampled([{"temp": n, "quality": 192} for n in TURNS])
    gateway = prepared(tmp_path, value_samples=samples)
    assert [finding.topic for finding in examination._misread_topics(gateway)] == [TOPIC]
    for options in ({"time_zone": "UTC"}, {"quality_field": "quality"}):
        sources.fix.function(gateway, TOPIC, options)
        gateway.reread_settings()
    (rule,) = gateway.settings.source
    assert (rule.values.time_zone, rule.values.quality_field, rule.silence) == ("UTC", "quality", 0)
    assert examination._misread_topics(gateway) == []
