"""Findings about a store that fills up."""

import pytest

from gateway.manage.doctor.finding import finding_of
from gateway.manage.doctor.store import check, old_copies
from tests.unit.gateway.manage.doctor.problem_rig import STORE

FILLING = STORE | {
    "when_full": "drop_oldest",
    "used_bytes": 500,
    "evict_from": ["a", "b"],
    "full_in_s": 180,
    "evict_in_s": 120,
}


def test_half_full_store_tells_who_loses_messages_and_when():
    (found,) = map(finding_of, check(FILLING))
    assert found.what.endswith("reached in 3 min: the oldest messages of a, then b will be deleted in 2 min")


@pytest.mark.parametrize(
    ("change", "codes"),
    [
        ({"used_bytes": 499}, []),
        ({"evict_from": []}, []),
        ({"evicting": True}, ["store_full"]),
        ({"full_in_s": None, "start_damage": ["a page"]}, ["store_damaged"]),
    ],
)
def test_state_of_the_store(change, codes):
    assert [found.code for found in map(finding_of, check(FILLING | change))] == codes


@pytest.mark.parametrize(("used", "most", "count"), [(90, 100, 1), (89, 100, 0), (5, 0, 0)])
def test_limited_share_is_reported_from_nine_tenths(used, most, count):
    shares = STORE["shares"] | {"retained_ram": {"used_bytes": used, "max_bytes": most}}
    assert len(list(map(finding_of, check(STORE | {"shares": shares})))) == count


def test_all_old_copies_are_added_up_and_the_newest_named():
    (found,) = map(finding_of, old_copies({"old_copies": [{"name": name, "bytes": 10} for name in "abcdef"]}))
    assert found.what.endswith("60 B: b, c, d, e, f")
