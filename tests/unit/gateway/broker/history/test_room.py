"""The share of the disk limit that the history gets."""

import pytest

from gateway.broker.history.room import (
    DAY_MS,
    FILE_BYTES_MAX,
    FILE_BYTES_MIN,
    file_limits,
    room_for,
)
from gateway.common.base.limits import Limits
from gateway.common.status.history import QUOTA, SETTING
from tests.support.history_files import MINUTE


def limits_with(**values):
    limits = Limits()
    for name, value in ({"store_bytes_max": 1600} | values).items():
        setattr(limits, name, value)
    return limits


@pytest.mark.parametrize(
    ("values", "is_stretched", "expected"),
    [
        ({}, False, (1500, QUOTA)),
        ({}, True, (1700, QUOTA)),
        ({"store_bytes_max": 80}, False, (5, QUOTA)),
        ({"history_bytes": 300}, True, (300, SETTING)),
        ({"history_bytes": 300, "log_keep_bytes": 500}, False, (400, SETTING)),
    ],
)
def test_smallest_limit_applies(values, is_stretched, expected):
    assert room_for(limits_with(**values), 100, is_stretched) == expected


def test_file_is_a_small_part_of_the_size_and_the_age():
    assert file_limits(limits_with(log_keep_age_s=600)) == (FILE_BYTES_MIN, MINUTE)
    assert file_limits(limits_with(store_bytes_max=320_000, log_keep_age_s=0)) == (10_000, DAY_MS)
    assert file_limits(limits_with(store_bytes_max=0, log_keep_age_s=10**8)) == (FILE_BYTES_MAX, DAY_MS)
