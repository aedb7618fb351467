"""A suggested option has been tried on the topic's messages, and does no harm. The payloads are made up."""

import json

import pytest

from gateway.broker.server.diagnostics import OTHERS_BYTES_MAX, value_samples
from gateway.common.base.value_options import DEFAULTS, Options
from gateway.common.settings.table import Settings
from gateway.manage.doctor.sample_review import doubts_in
from gateway.manage.value_review import trial
from gateway.manage.value_review.review import explain
from gateway.values import recent
from gateway.values.model import BAD, GOOD, UNCERTAIN
from gateway.values.reader import read
from gateway.values.recent import Message
from gateway.values.samples import SAMPLES_MAX, STALE_MS, Samples

T = 1_772_439_300_000
UUID = "5f0e7c1a-93b2-4d6e-8a41-7c2d9e0b3f55"


def doubts(*payloads, **options):
    """Return the doubts about the last of some messages that are 100 s apart."""
    *others, last = [Message(json.dumps(each).encode(), T + 100_000 * n, True) for n, each in enumerate(payloads)]
    return explain("plant/top", last.payload, last.arrived, True, Options(**options), others).doubts


def advice(*payloads, **options):
    found = doubts(*payloads, **options).values()
    return {option: value for doubt in found for option, value in doubt.options.items() if value}


def values(payload, **options):
    return read("plant/top", json.dumps(payload).encode(), T, True, Options(**options)).values


def tags(key, *contents):
    return [{"tag": "flow", "value": 1.5, key: content} for content in contents]


@pytest.mark.parametrize(
    "payloads",
    [
        [{"serial": UUID, "temp": 1}],
        [{"serial": UUID.replace("-", ""), "temp": 1}],
        [{"serial": f"{T}-a", "temp": 1}],
        [{"sn": 17, "temp": 1}],
        [{"id": UUID, "value": 1}],
        [{"id": UUID, "value": 1}] * 2,
        [{"ref": UUID, "value": 1}],
        [{"record_id": "r17", "value": 1}],
        [{"metric": "load", "value": 1, "tags": {"host": "a", "run": UUID}}],
        [[{"no": n, "ts": T + n, "vals": [1.5, 2.5]} for n in range(2)]],
        [[{"idx": n, "temp": 1}, {"idx": n + 1, "temp": 2}] for n in (0, 2)],
        [{"serial": 700_000 + n, "temp": 1} for n in range(2)],
        [{"id": f"m-10471{n}", "data": {"temp": 1}} for n in range(3)],
        [{"id": n, "value": 1} for n in range(3)],
        [{"ref": word, "value": 1} for word in ("kq", "zb", "ax", "mw", "pe", "ud")],
    ],
)
def test_field_that_is_new_in_each_message_is_not_offered_as_a_name(payloads):
    assert advice(*payloads) == {}


@pytest.mark.parametrize(
    ("payloads", "field"),
    [
        ([{"serial": UUID, "temp": n} for n in range(2)], "serial"),
        ([{"sn": 17, "temp": n} for n in range(2)], "sn"),
        ([{"device": {"uuid": UUID}, "temp": 1}], "device/uuid"),
        ([{"sn": 17, "mac": "a4:cf", "temp": 1}], "mac"),
        ([{"mac": f"a4:c{n}", "temp": 1} for n in range(8)], "mac"),
        ([{"model": "Tower", "id": number, "temp": 1} for number in (2041, 9377)], "id"),
    ],
)
def test_lasting_name_is_offered(payloads, field):
    assert advice(*payloads) == {"device_field": field}


@pytest.mark.parametrize(
    ("payloads", "harm"),
    [
        ([{"serial": 700_000 + n, "temp": 1} for n in range(8)], trial.NEW_SERIES),
        (tags("quality", 1, 0), trial.TURNS_BAD),
        (tags("quality", "Good", "Clamped"), trial.TURNS_BAD),
        (tags("state", "heating", "cooling"), trial.TURNS_BAD),
        (tags("sts", 7), trial.TURNS_BAD),
        ([{"speed": 1.5, "speed_status": 0}], trial.TURNS_BAD),
        ([{"ts": T, "temp": 1}, {"ts": 93_012, "temp": 1}], trial.LOSES_TIMES),
        ([{"created_at": T, "temp": n} for n in range(2)], trial.ONE_TIME),
        ([{"tag": "a", "value": value, "measureUnit": "K"} for value in ("1,5", 2)], trial.UNREADABLE),
    ],
)
def test_harmful_option_is_withdrawn_and_the_note_says_why(payloads, harm):
    doubt, *_ = doubts(*payloads).values()
    assert harm in doubt.note()
    assert advice(*payloads) == {}


@pytest.mark.parametrize("codes", [[128], [192, 128], [128, 76, 192]])
def test_second_good_code_joins_the_usual_one(codes):
    assert advice(*tags("quality", *codes)) == {"good_quality": "128,192"}


def test_option_that_leaves_out_the_usual_good_code_is_completed():
    assert advice(*tags("quality", 192), good_quality="128") == {"good_quality": "128,192"}


def test_bad_reading_or_state_of_a_machine_is_not_offered_as_the_good_quality():
    assert advice(*tags("quality", 192, 0)) == {}
    assert advice(*tags("state", "running")) == {}


@pytest.mark.parametrize(
    ("good", "expected"),
    [
        ("128,192", {128: GOOD, "192": GOOD, 76: UNCERTAIN, 0: BAD, 1: BAD}),
        ("128, 192,", {128: GOOD, 192: GOOD, "": BAD}),
        ("ok,Fine", {"OK": GOOD, "fine": GOOD, "good": BAD}),
        ("128", {128: GOOD, 192: BAD, 76: BAD}),
        ("Good, non-specific", {"Good, non-specific": GOOD, "Good": BAD, "Uncertain": BAD}),
    ],
)
def test_good_qualities(good, expected):
    assert {code: values(*tags("quality", code), good_quality=good)[0].quality for code in expected} == expected


@pytest.mark.parametrize(
    "payloads",
    [
        [[{"ts": T, "spot": spot, "data": {"gap": 1.5}} for spot in ("left", "right")]],
        [[{"ts": T + n, "spot": f"probe-{n % 2}", "data": {"gap": 1.5}} for n in range(4)]],
        [{"ts": T, "spot": spot, "gap": 1.5} for spot in ("left", "right")],
        [{"id": name, "gap": 1.5, "n2": n} for n, name in enumerate(["oven", "kiln"] * 2)],
        [{"id": name, "gap": 1.5} for name in ["oven", "kiln"] * 2],
        [{"unit_id": n % 2, "gap": 1.5, "n2": n} for n in range(4)],
    ],
)
def test_devices_in_one_series_are_noticed_and_separated(payloads):
    options = doubts(*payloads)["shared_series"].options
    names = {value.name for payload in payloads for value in values(payload, **options) if value.value == 1.5}
    assert len(names) == 2
    assert doubts(*payloads, **options) == {}


@pytest.mark.parametrize("step_ms", [0, 1000])
@pytest.mark.parametrize(
    ("key", "contents"),
    [
        ("spot", ["left"] * 4),
        ("name", ["old", "old", "new", "new"]),
        ("seq", [1, 2, 3, 4]),
        ("rpm", [10, 20, 10, 20]),
        ("door", ["open", "closed"]),
        ("valve", ["opening", "opened"] * 2),
        ("phase", ["heat", "cool"] * 2),
        ("tool", ["T1", "T2"] * 2),
        ("barcode", ["A17", "A18"]),
        ("uid", [UUID[:-1] + digit for digit in "1234"]),
    ],
)
def test_samples_of_one_device_are_no_shared_series(key, contents, step_ms):
    batch = [{"ts": T + n * step_ms, key: content, "gap": n + 0.5} for n, content in enumerate(contents)]
    assert "shared_series" not in doubts(batch)
    assert "shared_series" not in doubts(*batch)


def test_names_in_a_header_are_offered_as_columns_if_they_stay():
    def table(*names):
        return {"head": {"fields": [{"name": name} for name in names]}, "data": [{"ts": T, "vals": [1.5, 2.5]}]}

    assert advice(table("volts", "flow")) == {"columns": "volts,flow"}
    assert doubts(table("flow", "volts"), table("volts", "flow"))["name_table"].options == {}


@pytest.mark.parametrize("pause_ms", [100, 60_000])
def test_doctor_sees_several_messages(pause_ms):
    samples = Samples()
    for n in range(20):
        payload = json.dumps({"id": f"press-{n % 3}", "force": n}).encode()
        samples.offer("presses", payload, T + n * pause_ms, True, DEFAULTS, n * pause_ms)
    (doubt,) = doubts_in(value_samples(samples, 20 * pause_ms), Settings())
    assert doubt["command"] == "forebay source add presses --topic=presses --device-field id"


def advice_on_stream(payload_of):
    """Return doctor's options after 500 messages, one a second."""
    samples = Samples()
    for n in range(500):
        samples.offer("line", json.dumps(payload_of(n)).encode(), T + n * 1000, True, DEFAULTS, n * 1000)
    found = doubts_in(value_samples(samples, 500_000), Settings())
    return {option: value for doubt in found for option, value in doubt["options"].items() if value}


@pytest.mark.parametrize("devices", [3, 8, 32])
@pytest.mark.parametrize(
    ("key", "label"), [("id", "press-{}"), ("unit_id", "{}"), ("machineCode", "M{}"), ("serial", "7000{:02}")]
)
def test_many_devices_that_take_turns_are_noticed(key, label, devices):
    assert advice_on_stream(lambda n: {key: label.format(n % devices), "force": n + 0.5})["device_field"] == key


STREAMS_OF_ONE_DEVICE = {
    "barcodes": lambda n: {"barcode": f"A{n}", "value": 1.5},
    "one long lot": lambda n: {"lot": "L7", "value": 1.5},
    "an unknown label": lambda n: {"marking": f"x{n}", "value": 1.5},
    "two messages for each product": lambda n: {"serialNumber": f"SN{n // 2}", "torque": n},
    "a counter that overflows": lambda n: {"id": n % 100, "force": n},
    "a setting that returns": lambda n: {"mould": f"M{n // 30 % 3}", "force": n},
    "a state that has not changed yet": lambda n: {"tag": "a", "value": n, "state": "heating"},
    "no alarm": lambda n: {"tag": "a", "value": n, "alarm_status": False},
    "a failure for a minute": lambda n: {"tag": "a", "value": n, "quality": 192 if n < 440 else 0},
    "the time of a batch": lambda n: {"created_at": T + n // 200 * 200_000, "temp": n},
}


@pytest.mark.parametrize("stream", STREAMS_OF_ONE_DEVICE)
def test_option_that_suits_only_the_last_messages_is_not_offered(stream):
    assert advice_on_stream(STREAMS_OF_ONE_DEVICE[stream]) == {}


def test_earlier_messages_are_limited_and_expire():
    kept, topics = recent.Recent(), [f"t{number}" for number in range(100)]
    for topic in topics:
        for n in range(100):
            kept.add(topic, Message(b"1" * 500, T + n, True))
    assert len(kept.before("t0")) == recent.EARLIER_MAX
    assert 500 * sum(len(kept.before(topic)) for topic in topics) <= recent.EARLIER_BYTES_MAX
    for _ in range(10):
        kept.add("t0", Message(b"2", T + 2 * recent.EARLIER_AGE_MS, True))
    assert {message.payload for message in kept.before("t0")} == {b"2"}
    kept.forget("t0")
    assert kept.before("t0") == []


def test_recent_messages_are_limited_and_leave_with_their_topic():
    samples, topics = Samples(), [f"t{number}" for number in range(SAMPLES_MAX)]
    for topic in topics:
        for n in range(10):
            samples.offer(topic, b"1" * 500, T + n, True, DEFAULTS, n)
    assert len(samples.recent.of("t0")) == recent.MESSAGES_MAX
    assert 500 * sum(len(samples.recent.of(topic)) for topic in topics) <= recent.ALL_BYTES_MAX
    assert 500 * sum(len(row.get("others", ())) for row in value_samples(samples, 10)) <= OTHERS_BYTES_MAX
    samples.offer("new", b"1", T, True, DEFAULTS, 2 * STALE_MS)
    assert samples.recent.of("t0") == []
    samples.recent.add("large", Message(b"1" * recent.TOPIC_BYTES_MAX, T, True))
    assert samples.recent.of("large") == []


def every_ten_seconds(payload, count):
    """Return the time fields that are suggested. ``payload`` gets the number of a message, and its time in seconds."""
    times = [T + 5000 + 10_000 * n for n in range(count)]
    *others, last = [Message(json.dumps(payload(n, at // 1000)).encode(), at, True) for n, at in enumerate(times)]
    found = explain("plant/top", last.payload, last.arrived, True, DEFAULTS, others).doubts.values()
    return [doubt.options["time_field"] for doubt in found if "time_field" in doubt.options]


@pytest.mark.parametrize("count", [1, 4])
@pytest.mark.parametrize(
    "payload",
    [
        lambda n, now: {"Time": "2026-03-02T08:15:05", "ENERGY": {"TotalStartTime": "2025-03-01T10:00:00", "Total": n}},
        lambda n, now: {"parts": n, "parts_reset_time": now - 60},
        lambda n, now: {"Total": n, "TotalClearedTime": "2025-03-01T10:00:00"},
        lambda n, now: {"power": n, "commissioned_at": now - 10**7},
        lambda n, now: {"apower": n, "aenergy": {"total": n, "minute_ts": now // 60 * 60}},
    ],
)
def test_time_of_an_event_or_a_period_is_not_suggested(payload, count):
    assert every_ten_seconds(payload, count) == []


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        (lambda n, now: {"power": n, "slot_ts": now // 60 * 60}, []),
        (lambda n, now: {"power": n, "total": 5, "total_cleared_time": T // 1000}, []),
        (lambda n, now: {"power": n, "last_seen": now}, ["last_seen"]),
        (lambda n, now: {"flow": n, "flow_ts": now, "limit": 5, "limit_ts": T // 1000 - 10**7}, ["*_ts"]),
        (lambda n, now: {"start": n, "start_ts": now}, ["*_ts"]),
    ],
)
def test_time_field_is_suggested_only_if_it_moves_with_the_readings(payload, expected):
    assert every_ten_seconds(payload, 4) == expected
