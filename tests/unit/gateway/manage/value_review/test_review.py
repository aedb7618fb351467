"""Each doubt and its options, beside the nearest payload that must not raise it."""

import json

import pytest

from gateway.common.base.value_options import Options
from gateway.manage.value_review.review import explain
from gateway.values.recent import Message

T = 1_772_439_300_000
TAG = {"tag": "a", "value": 1}


def flags(code, *payloads, **options):
    """Return the options of a doubt about the last payload, or None without that doubt."""
    texts = [payload if isinstance(payload, str) else json.dumps(payload) for payload in payloads]
    *others, last = [Message(text.encode(), T + 1000 * n, True) for n, text in enumerate(texts)]
    doubt = explain("plant/gw-north", last.payload, last.arrived, True, Options(**options), others).doubts.get(code)
    return None if doubt is None else doubt.flags()


@pytest.mark.parametrize(
    ("code", "payload", "expected"),
    [
        ("unused_date", {"boot_time": T, "a": 1}, None),
        ("unused_date", {"x": T // 1000 - 3600, "a": 1}, "--time-field x"),
        ("unused_date", {"x": T // 1000 + 3601, "a": 1}, None),
        ("unused_date", {"x": T - 10**7, "a": 1}, "--time-field x"),
        ("unused_date", {"last_seen": T // 1000 - 9000, "a": 1}, "--time-field last_seen"),
        ("unused_date", {"x": T - 10**7, "y": T, "a": 1}, "--time-field y"),
        ("unused_date", {"x": T, "m": {"ts": T - 5}, "a": 1}, "--time-field m/ts"),
        ("unused_date", {"m": {"ts": T, "a": 1}, "note": "text"}, None),
        ("unused_date", {"time": "02/03/2026 08:15Z", "a": 1}, "--date-order dmy"),
        ("unused_date", {"Year": 2026, "Month": 3, "Day": 2, "Hour": 8}, ""),
        ("unused_date", {"year": 2026, "month": 3, "day": 2}, None),
        ("unused_date", {"ts": T, "year": 2026, "month": 3, "day": 2, "hour": 8}, None),
        ("dates_disagree", {"ts": T, "x": T - 3_600_000}, None),
        ("dates_disagree", {"ts": T - 3_600_001, "x": T, "a": 1}, "--time-field x"),
        ("dates_disagree", {"ts": T, "x": "2026-03-02 12:15"}, None),
        ("item_date", {"ts": T, "values": [TAG | {"updated": T - 5}]}, "--time-field updated"),
        ("item_date", {"ts": T, "values": [TAG | {"updated": T - 5, "ts": T}]}, None),
        ("item_date", {"ts": T, "values": [TAG | {"x": T - 5}]}, None),
        ("tag_name", [{"port": n, "amps": 1.5} for n in (1, 2)], "--name-field port --value-field amps"),
        ("tag_name", [{"eid": n, "x": 1, "y": 2} for n in (1, 2)], "--name-field eid"),
        ("tag_name", [{"port": 1, "amps": n} for n in (1, 2)], None),
        ("tag_name", [{"port": 1, "amps": 2}], None),
        ("tag_name", [{"phase": n, "amps": 2} for n in (0.5, 1.5)], None),
        ("tag_name", {"what": "flow", "value": 1}, "--name-field what"),
        ("tag_name", {"what": "plant", "value": 1}, None),
        ("tag_name", {"state": "warm", "value": 1}, None),
        ("tag_name", {"mac": "m", "value": 1}, None),
        ("tag_name", {"m": {"what": "flow", "value": 1}}, None),
        ("tag_name", {"tag": "flow", "x": 1, "y": 2}, None),
        ("tag_name", {"header": {"name": "flow"}, "value": 1}, "--device-field header/name"),
        ("tag_name", TAG | {"header": {"name": "flow"}}, None),
        ("unnamed_columns", {"x": [[T, 1.5, 192]]}, "--columns time,value,quality"),
        ("unnamed_columns", {"x": [[T, 1.5, 0]]}, "--columns NAMES"),
        ("unnamed_columns", {"x": [1.5, "good"]}, "--columns value,quality"),
        ("unnamed_columns", {"x": [[1, 0], [2, 64]]}, None),
        ("unnamed_columns", {"x": [[1, 192], [2, 7]]}, None),
        ("unnamed_columns", {"x": [[2, "red"], [1, "good"]]}, None),
        ("unnamed_columns", {"x": [[1, 0], [2, 192]]}, "--columns value,quality"),
        ("unnamed_columns", {"x": [[T, 1, 7], [T, 2, 192]]}, "--columns NAMES"),
        ("unnamed_columns", {"x": [1, 2, 3, 192]}, None),
        ("unnamed_columns", {"x": [[T, 1.5]]}, None),
        ("label_object", TAG | {"labels": {"hall": "h"}}, "--name-field tag,labels"),
        ("label_object", TAG | {"labels": {"hall": "h", "max": 1}}, None),
        ("label_object", {"x": 1, "labels": {"hall": "h"}}, None),
        ("companion_field", {"flow": 1, "unit_flow": "K"}, "--unit-field 'unit_*'"),
        ("companion_field", {"flow": 1, "flowValid": True}, "--quality-field '*Valid'"),
        ("companion_field", {"flow": 1, "flow_status": True, "flow_unit": 2, "flowts": T}, None),
        ("companion_field", {"flow": 1, "units": {"flow": "K"}}, "--unit-field 'units/*'"),
        ("companion_field", {"flow": 1, "units": {"other": "K"}}, None),
        ("name_table", {"labels": ["a", "b"], "x": [1, 2]}, "--columns a,b"),
        ("name_table", {"labels": ["a", "b"], "x": [1, 2], "y": [3, 4]}, ""),
        ("name_table", {"labels": ["a,c", "b"], "x": [1, 2]}, ""),
        ("name_table", {"labels": ["a", "a"], "x": [1, 2]}, None),
        ("name_table", {"alarms": ["a", "b"], "x": [1, 2]}, None),
        ("all_bad", TAG | {"valid": 0}, None),
        ("unknown_quality", TAG | {"q": 24}, None),
        ("status_field", TAG | {"sts": 0}, "--quality-field sts --good-quality 0"),
        ("status_field", TAG | {"health": "fine"}, "--quality-field health --good-quality fine"),
        ("status_field", TAG | {"state": "ok"}, "--quality-field state"),
        ("status_field", TAG | {"health": 0.5, "sts": None}, None),
        ("status_field", TAG | {"status": "ok", "x": 1}, None),
        ("status_field", {"x": 1, "error": "timeout"}, ""),
        ("status_field", {"x": 1, "error": "none"}, None),
        ("status_field", {"state": "fault"}, None),
        ("quoted_number", [{"n": "a", "vs": "1"}], None),
        ("packed_text", "Station 4", None),
        ("packed_text", "a=1;b=2", "--split-text"),
        ("packed_text", f"{T};1.5", "--split-text --columns time,value"),
        ("packed_text", {"version": "1;2", "a": 1}, None),
        ("packed_text", {"data": "AQIDBA==", "object": {"a": 1}}, None),
        ("scale_not_applied", TAG | {"scale": 1}, None),
        ("scale_not_applied", {"W": 1, "W_SF": -1}, ""),
        ("scale_not_applied", {"rssi": 1, "sf": 7}, None),
        ("unit_field", [{"value": 1, "eu": "K"}], "--unit-field eu"),
        ("unit_field", [{"value": 1, "unitName": "mixer"}], None),
        ("unit_field", {"raw": 1, "x": 2, "unit": "K"}, "--value-field raw"),
        ("unit_field", {"raw": 1, "unit": "K"}, None),
    ],
)
def test_a_doubt_needs_all_of_its_signs(code, payload, expected):
    assert flags(code, payload) == expected


@pytest.mark.parametrize(
    ("code", "payload", "options", "expected"),
    [
        ("unused_date", {"x": T, "a": 1}, {"arrival_time": True}, None),
        ("companion_field", {"a": 1, "a_ts": T}, {"arrival_time": True}, None),
        ("status_field", TAG | {"sts": 0}, {"quality_field": "k"}, None),
        ("no_time_field", {"a": 1}, {"time_field": "at"}, ""),
        ("no_time_field", {"a": 1, "at": 5}, {"time_field": "at"}, None),
        ("all_bad", {"a": 1, "a_q": 0}, {"quality_field": "*_q"}, "--good-quality 0"),
    ],
)
def test_the_users_options_are_respected(code, payload, options, expected):
    assert flags(code, payload, **options) == expected


def test_neither_an_unreadable_message_nor_a_coarse_clock_withdraws_an_option():
    assert flags("unused_date", "{", {"x": T, "a": 1}, {"x": T, "a": 2}) == "--time-field x"
