"""The estimated growth of a database."""

import pytest

from gateway.manage.commission.database_growth import growth_of, layout_of, postgresql_bytes
from tests.support.output_rows import output_row


@pytest.mark.parametrize(
    ("type", "keys", "text"),
    [
        ("influxdb", {}, "0.432 GB a day and 158 GB a year"),
        ("postgresql", {"partitioned": False}, "31.4 GB a day and 11.4 TB a year"),
        ("postgresql", {"retention": "2d"}, "851 GB a year at 1,000 values/s with 8 in a message"),
        ("postgresql", {"retention": "2d"}, "131 bytes for single values; rows are kept for 2 days"),
    ],
)
def test_growth_follows_the_layout(type, keys, text):
    assert text in growth_of(output_row(type, **keys))


def test_only_an_output_that_creates_a_view_says_how_to_back_it_up():
    text = layout_of(output_row(type="postgresql", table="own.plant"))
    assert "pg_dump -t own.plant saves no rows" in text and "own.plant_last" in text and "--no-partitioned" in text
    assert layout_of(output_row(type="postgresql", partitioned=False)) == ""
    assert layout_of(output_row(type="influxdb")) == ""


def test_sets_make_a_value_smaller_the_more_share_a_message():
    assert [postgresql_bytes(tags) for tags in (1, 3, 4, 8, 30, 61)] == [131, 131, 44, 27, 14, 14]
