"""The counts of former meters in the settings."""

import pytest

from gateway.common.settings.groups.counts import COUNTS_MAX, Counts
from gateway.manage.operations import copies, tags
from tests.unit.gateway.manage.prepared import prepared

COUNT = {"field": "Energy", "add": "12345", "since": "2027-01-05T10:00:00.123Z"}
METER = """[[input]]
name = "meter"
address = "modbus://127.0.0.1:5020"
tags = "name,address\\nEnergy,40001\\n"
counts = [{field = "Energy", add = "12345", since = "2027-01-05T10:00:00.123Z"}]
"""


def test_count_of_a_plc_follows_the_name_and_the_scale_of_its_tag(tmp_path):
    gateway = prepared(tmp_path, METER)
    edit = {"tag": "Energy", "cells": {"name": "E", "scale": "0.001"}}
    tags.set_.run(gateway, {"names": ["meter"], "edits": [edit]})
    assert gateway.settings.input[0].scaling_of("E").apply(5) == 12.35


def test_copy_of_a_plc_begins_without_its_counts(tmp_path):
    gateway = prepared(tmp_path, METER)
    copies.copy.run(gateway, {"name": "meter", "to": "meter2", "address": "127.0.0.1:5021"})
    assert [row.scaling_of("Energy").apply(5) for row in gateway.settings.input] == [12350, 5]


@pytest.mark.parametrize(
    "counts", [[COUNT] * (COUNTS_MAX + 1), [COUNT | {"add": "many"}], [COUNT | {"since": "then"}], [{"add": "1"}], [5]]
)
def test_too_many_or_unusable_counts_are_refused(counts):
    assert Counts().parse([COUNT])[0].since == 1_799_143_200_123
    with pytest.raises(ValueError):  # noqa: PT011
        Counts().parse(counts)
