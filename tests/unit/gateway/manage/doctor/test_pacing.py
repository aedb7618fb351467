"""Findings about commits that are spaced out or not shared."""

import dataclasses

import pytest

from gateway.manage.doctor.finding import finding_of
from gateway.manage.doctor.pacing import check, wear
from tests.unit.gateway.manage.doctor.problem_rig import STORE
from tests.unit.gateway.manage.doctor.scene import codes, scene

PACING = {"limited": [], "interval_ms": 250, "fixed": True, "allowance_bytes": None}


@pytest.mark.parametrize(("clients", "names"), [("abcde", "a, b, c, d, e"), ("abcdef", "a, b, c, d, e and others")])
def test_limited_publishers_are_named_in_one_finding(clients, names):
    (found,) = map(finding_of, check({"pacing": PACING | {"limited": list(clients), "paced": True}}))
    assert found.what == f"spaced commits limit {names} to one inflight window per 250 ms"
    assert found.why == "store.commit_interval_ms is set"
    assert found.setting.endswith("remove store.commit_interval_ms")


@pytest.mark.parametrize("change", [{}, {"limited": ["a"], "interval_ms": 0}])
def test_pacing_that_limits_nobody_or_has_ended_is_no_finding(change):
    assert list(check({"pacing": PACING | change})) == []


@pytest.mark.parametrize(
    ("change", "is_offered"),
    [
        ({"shared": False, "allowance_bytes": 0}, True),
        ({"shared": False}, True),
        ({"shared": True, "allowance_bytes": 9}, False),
        ({"allowance_bytes": 9}, False),
    ],
)
def test_sharing_is_offered_if_the_release_has_it(change, is_offered):
    assert [found.code for found in map(finding_of, wear({"pacing": PACING | change}))] == [
        "commits_not_shared"
    ] * is_offered


@pytest.mark.parametrize(("change", "expected"), [({}, ["flash_wear"]), ({"shared": True}, [])])
def test_longer_pacing_is_not_advised_with_shared_commits(change, expected):
    plant = scene(gateway={"flash_years": 1.0, "flash_day_bytes": 1 << 30})
    assert codes(dataclasses.replace(plant, store=STORE | {"pacing": PACING | change})) == expected
