"""A suggested option has been tried on the topic's messages, and does no harm. The payloads are made up."""

import json

import pytest

from gateway.broker.server.diagnostics import OTHERS_BYTES_MAX, value_samples
from gateway.common.base.value_options import DEFAULTS, Options
from gateway.common.settings.table import Settings
from gateway.manage.doctor.doubts import check
from gateway.manage.doctor.finding import finding_of
from gateway.manage.doctor.sample_review import doubts_in
from gateway.manage.operations import sources
from gateway.manage.value_review import trial
from gateway.manage.value_review.review import explain
from gateway.values import recent
from gateway.values.model import BAD, GOOD, UNCERTAIN
from gateway.values.reader import read
from gateway.values.recent import Message
from gateway.values.samples import SAMPLES_MAX, STALE_MS, Samples
from tests.unit.gateway.manage.prepared import prepared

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
    ("payloads", "harm"),
    [
        ([{"power": "3 kW", "pdin": "1204"}], trial.HEX_AS_DECIMAL),
        ([{"power": "3 kW", "word": word} for word in ("12A0", "1204")], trial.HEX_AS_DECIMAL),
        (tags("quality", 1, 0), trial.TURNS_BAD),
        (tags("quality", "Good", "Clamped"), trial.TURNS_BAD),
        (tags("state", "heating", "cooling"), trial.TURNS_BAD),
        (tags("sts", 7), trial.TURNS_BAD),
        ([{"speed": 1.5, "speed_status": 0}], trial.TURNS_BAD),
        ([{"ts": T, "temp": 1}, {"ts": 93_012, "temp": 1}], trial.LOSES_TIMES),
        ([{"created_at": T, "temp": n} for n in range(2)], trial.ONE_TIME),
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


def test_names_in_a_header_are_offered_as_columns_if_they_stay():
    def table(*names):
        return {"head": {"fields": [{"name": name} for name in names]}, "data": [{"ts": T, "vals": [1.5, 2.5]}]}

    assert advice(table("volts", "flow")) == {"columns": "volts,flow"}
    assert doubts(table("flow", "volts"), table("volts", "flow"))["name_table"].options == {}


@pytest.mark.parametrize("pause_ms", [100, 60_000])
def test_doctor_sees_several_messages(pause_ms):
    samples = Samples()
    for n in range(20):
        payload = json.dumps({"tag": "force", "value": n, "quality": (128, 192)[n % 2]}).encode()
        samples.offer("presses", payload, T + n * pause_ms, True, DEFAULTS, n * pause_ms)
    (doubt,) = doubts_in(value_samples(samples, 20 * pause_ms), Settings())
    assert doubt["command"] == "forebay source add presses --topic=presses --good-quality 128,192"


def advice_on_stream(payload_of):
    """Return doctor's options after 500 messages, one a second."""
    samples = Samples()
    for n in range(500):
        samples.offer("line", json.dumps(payload_of(n)).encode(), T + n * 1000, True, DEFAULTS, n * 1000)
    found = doubts_in(value_samples(samples, 500_000), Settings())
    return {option: value for doubt in found for option, value in doubt["options"].items() if value}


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


def sampled(payloads):
    samples = Samples()
    for n, payload in enumerate(payloads):
        samples.offer("hall", json.dumps(payload).encode(), T + 500 * n, True, DEFAULTS, 500 * n)
    return value_samples(samples, 500 * len(payloads))


def test_a_destination_that_lags_behind_another_adds_no_sample():
    samples = Samples()
    for offset in (1, 2, 1, 3, 2, 3):
        samples.offer("press", b"%d" % offset, 10**12 + offset, True, DEFAULTS, 0, offset=offset)
    assert [message.payload for message in samples.recent.of("press")] == [b"1", b"2"]
    assert samples.by_topic["press"].latest.serial == 2


def test_a_quality_that_is_used_is_not_said_to_be_ignored():
    assert doubts_in(sampled([{"temp": 1.5, "quality": "BAD"}] * 3), Settings()) == []


def test_a_topic_has_one_finding_whose_command_has_all_options():
    (finding,) = map(
        finding_of, check(doubts_in(sampled([{"power": "3 kW", "extra": '{"a": 1}', "x": 1}] * 3), Settings()))
    )
    assert finding.setting.split()[-2:] == ["--quoted-numbers", "--quoted-json"]


def test_a_fix_adds_its_options_to_those_of_the_topics_source(tmp_path):
    gateway = prepared(tmp_path)
    for options in ({"time_zone": "UTC"}, {"quality_field": "quality"}):
        sources.fix.function(gateway, "hall", options)
        gateway.reread_settings()
    (rule,) = gateway.settings.source
    assert (rule.values.time_zone, rule.values.quality_field, rule.silence) == ("UTC", "quality", 0)
