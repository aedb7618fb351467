"""Each doubt that lasts has one question, and no answer is filled in for the user."""

import pytest

from gateway.broker.services.alarms.lasting_doubts import question_about
from gateway.values.reader import read

T = 1_799_100_000_000


@pytest.mark.parametrize(
    ("payload", "hints", "asks", "offers"),
    [
        (b'{"time":"2027-01-04 10:00:00","a":1}', b'{"when":true,"late":0}', "which time zone", "`--time-zone ZONE`"),
        (b'{"ts":1799103600000,"a":1}', b'{"when":true,"late":0}', "forecast", "`--own-times`"),
        (b'{"a":65535}', b"", "is 65535 a true reading of a?", "`--no-value none`"),
    ],
)
def test_doubt_has_its_question(payload, hints, asks, offers):
    question = question_about(read("top", payload, T), hints)
    assert asks in question.text and offers in question.answers


@pytest.mark.parametrize("payload", [b'{"a":1}', b'{"a":null}', b'{"value":1,"quality":"uncertain"}'])
def test_what_the_device_says_itself_raises_no_question(payload):
    assert question_about(read("top", payload, T), b'{"by":"id"}') is None
