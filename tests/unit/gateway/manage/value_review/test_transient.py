"""Which fields are new in each message."""

import json

import pytest

from gateway.common.base.value_options import DEFAULTS
from gateway.manage.value_review.fields import Parsed
from gateway.manage.value_review.transient import mark_transient
from gateway.values.recent import Message


@pytest.mark.parametrize(
    ("key", "contents", "is_transient", "never_returns"),
    [
        ("frameNo", [7], True, False),
        ("cnt", [7], True, False),
        ("lotNo", "aab", True, False),
        ("lotNo", "aba", False, False),
        ("ref", [1, 201], True, False),
        ("ref", [1, 202], False, False),
        ("ref", [2, 1], False, False),
        ("ref", "abcde", False, False),
        ("sn", [100_000], False, False),
        ("x", ["08:15:00"], True, False),
        ("x", "abcdef", False, True),
        ("x", "abcdefa", False, False),
        ("obis", "abcdef", False, False),
        ("panel_id", range(6), False, True),
        ("meter_id", range(6), False, False),
        ("ref", [0, 62, 63, 64, 65, 0, 1, 2], True, False),
        ("ref", [0, 61, 62, 63, 64, 0, 1, 2], False, False),
    ],
)
def test_a_field_is_judged_by_its_key_and_its_course(key, contents, is_transient, never_returns):
    payloads = [json.dumps({key: content, "force": n}).encode() for n, content in enumerate(contents)]
    messages = [Parsed("t", Message(payload, 1, True), DEFAULTS) for payload in payloads]
    mark_transient(messages, DEFAULTS)
    leaf = messages[-1].leaves[0]
    assert (leaf.is_transient, leaf.never_returns) == (is_transient, never_returns)
