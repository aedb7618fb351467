"""The problems that a part of the status shows, with their figures."""

import pytest

from gateway.broker.services.alarms.faults import of_certificates, of_channels, of_history, pacing_advice
from gateway.common.status.history import CAUSES, DISK, QUOTA


@pytest.mark.parametrize("row", [{"user": "plc"}, {"name": "uplink.up.password"}, {}])
@pytest.mark.parametrize("left_s", [-7200, 7200])
def test_an_expiry_is_told_with_its_distance(row, left_s):
    [found] = of_certificates(
        [{"name": "tls.cert", "file": "f", "warn_s": 9000, "renews": False, "expires_in_s": left_s} | row]
    )
    assert (" 2 h 0 min ago" if left_s < 0 else "in 2 h 0 min") in found.text


@pytest.mark.parametrize(
    ("change", "error", "expected"),
    [
        ({}, None, [{"reach": "1 min", "wanted": "2 min", "cause": CAUSES[QUOTA]}]),
        ({"cut_short": False}, None, []),
        ({"wanted_s": 0}, None, []),
        ({"limited_by": None}, None, []),
        ({"stopped_by": DISK}, None, [{"cause": CAUSES[DISK]}]),
        ({"stopped_by": DISK}, "full", []),
    ],
)
def test_the_history_is_a_problem_if_it_is_cut_short_or_has_stopped_by_itself(change, error, expected):
    history = {"wanted_s": 120, "reach_s": 60, "limited_by": QUOTA, "stopped_by": None, "cut_short": True}
    assert [found.fields for found in of_history({"history": history | change, "error": error})] == expected


@pytest.mark.parametrize(
    ("change", "fix"),
    [
        ({}, "keep destinations"),
        ({"shared": True}, "keep destinations"),
        ({"shared": False}, "run `forebay"),
        ({"retained_share": 0.5}, "store.retained_interval"),
    ],
)
def test_the_advice_on_pacing_fits_its_cause(change, fix):
    assert pacing_advice({"fixed": False, "earned_day_bytes": 9} | change).fix.startswith(fix)


def test_a_fixed_commit_interval_is_not_blamed_on_the_flash():
    advice = pacing_advice({"fixed": True})
    assert advice.cause == "store.commit_interval_ms is set" and advice.fix.endswith("remove store.commit_interval_ms")


def test_only_the_failing_channel_is_a_problem():
    assert [found.subject for found in of_channels({"email": {"error": None}, "slack": {"error": "503"}})] == ["slack"]
