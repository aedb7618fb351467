"""The text of a message to a person."""

from gateway.broker.services.alarms.digest import Digest, DigestEntry


def test_the_subject_names_an_alarm_and_the_text_keeps_the_order_of_time():
    entries = [
        DigestEntry(1000, "recovered", "a", ""),
        DigestEntry(2000, "recovered", "b", ""),
        DigestEntry(3000, "alarm", "c", "look"),
    ]
    digest = Digest("line-4", entries, 4, 9, [DigestEntry(0, "alarm", "d", "wait")])
    assert digest.subject() == "line-4: alarm: c (and 6 more)"
    assert digest.paragraphs(2) == [
        "1970-01-01 00:00:01 UTC, recovered: a",
        "1970-01-01 00:00:03 UTC, alarm: c\nNext step: look",
        "5 more changes are in the gateway's log.",
        "Still active: d\nNext step: wait",
        "Active alarms on line-4 now: 9",
    ]
