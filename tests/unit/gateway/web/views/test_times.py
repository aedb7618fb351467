"""Timestamp formatting."""

import re

from gateway.web.views.times import clock_of


def test_timestamp_is_formatted_as_date_and_time() -> None:
    assert re.fullmatch(r"2023-11-1[45] \d\d:\d\d:20 \S+", clock_of(1_700_000_000_000))


def test_out_of_range_timestamp_is_shown_as_a_number() -> None:
    assert clock_of(10**18) == str(10**18)
