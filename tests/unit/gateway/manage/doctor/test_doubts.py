"""The commands that settle the reader's doubts."""

import base64

from gateway.manage.doctor import doubts, sample_review
from gateway.manage.doctor.finding import finding_of
from tests.unit.gateway.manage.prepared import prepared


def test_only_topics_that_are_still_in_doubt_count_towards_the_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(sample_review, "TOPICS_MAX", 2)
    rows = 'source = [{name = "settled", topic = "a", values = {decimal_comma = true}}, {name = "oven", topic = "b"}]'
    sample = {"options": "true", "payload": base64.b64encode(b"182,5"), "arrived": 10**12, "synchronised": True}
    found = sample_review.doubts_in([sample | {"topic": topic} for topic in "abcd"], prepared(tmp_path, rows).settings)
    assert [doubt["command"] for doubt in found] == [
        "forebay source set oven --decimal-comma",
        "forebay source add c --topic=c --decimal-comma",
    ]


def test_doubt_that_no_option_settles_is_for_the_device():
    (found,) = map(finding_of, doubts.check([{"topic": "a", "text": "why", "command": ""}]))
    assert (found.where, found.machine) == ("publisher", "a")


def test_options_of_the_destination_settle_a_doubt(tmp_path):
    sample = {
        "topic": "a",
        "options": "{decimal_comma = true}",
        "payload": base64.b64encode(b"182,5"),
        "arrived": 10**12,
        "synchronised": True,
    }
    assert sample_review.doubts_in([sample], prepared(tmp_path).settings) == []
