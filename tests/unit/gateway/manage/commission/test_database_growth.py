"""The estimated growth of a database."""

from types import SimpleNamespace

import pytest

from gateway.manage.commission.database_growth import growth_of, layout_of


@pytest.mark.parametrize(
    ("type", "partitioned", "text"),
    [
        ("influxdb", False, "0.432 GB a day and 158 GB a year"),
        ("postgresql", False, "31.4 GB a day and 11.4 TB a year"),
        ("postgresql", True, "4.13 TB a year at 1,000 values/s; rows are kept for 2 days"),
    ],
)
def test_growth_follows_the_layout(type, partitioned, text):
    assert text in growth_of(SimpleNamespace(type=type, partitioned=partitioned, retention=172_800))


def test_only_an_output_that_creates_a_view_says_how_to_back_it_up():
    text = layout_of(SimpleNamespace(type="postgresql", partitioned=True, table="own.plant"))
    assert "pg_dump -t own.plant saves no rows" in text and "own.plant_last" in text and "--no-partitioned" in text
    assert layout_of(SimpleNamespace(type="postgresql", partitioned=False)) == ""
    assert layout_of(SimpleNamespace(type="influxdb", partitioned=True)) == ""
