from gateway.manage.last_values import VALUES_MAX, LastValues
from tests.support.sparkplug import spb_bytes as spb

NOW = 1_769_857_200_000
BIRTH = spb.nbirth(0, 0, NOW - 9000, spb.metric("Strokes", 5, alias=1))


def shown(values):
    return [(one["source"], one["name"], one["value"], one["unit"], one["quality"]) for one in values.changes()]


def test_tags_that_share_a_topic_keep_their_own_value_unit_and_quality():
    values = LastValues()
    values.take("line/oven", b'{"tag": "Temp", "value": 180, "unit": "C"}', NOW, False)
    values.take("line/oven", b'{"tag": "O2", "value": 20.5, "quality": "bad"}', NOW, False)
    values.take("line/oven", b'{"tag": "Temp", "value": 181, "unit": "C"}', NOW, False)
    assert shown(values) == [("line/oven", "Temp", "181", "C", "good"), ("line/oven", "O2", "20.5", "", "bad")]
    assert shown(values) == []


def test_sparkplug_is_named_by_its_birth_and_stale_after_its_death():
    values = LastValues()
    values.take("$sparkplug/certificates/spBv1.0/g/NBIRTH/n", BIRTH, NOW, True)
    assert [(one["name"], one["stored"]) for one in values.changes()] == [("Strokes", True)]
    values.take("spBv1.0/g/NDATA/n", spb.payload(spb.metric("", 7, alias=1), time=NOW, seq=1), NOW, False)
    assert shown(values) == [("g/n", "Strokes", "7", "", "good")]
    values.take("spBv1.0/g/NDEATH/n", spb.ndeath(0, NOW), NOW, False)
    assert shown(values) == [("g/n", "Strokes", "7", "", "stale")]


def test_retained_value_without_a_time_has_no_age_and_binary_says_why_it_has_no_value():
    values = LastValues()
    values.take("a/b", b"1", NOW, True)
    values.take("a/c", b"\x01\x02", NOW, False)
    stored, binary = values.changes()
    assert (stored["time"], binary["time"], binary["quality"]) == (None, NOW, "unreadable")
    assert "binary" in binary["value"]


def test_the_first_tags_stay_live_when_there_are_too_many():
    values = LastValues()
    for number in range(VALUES_MAX + 5):
        values.take(f"t/{number}", b"1", NOW, False)
    assert (len(values.changes()), values.has_more) == (VALUES_MAX, True)
    values.take("t/0", b"2", NOW, False)
    assert shown(values) == [("t/0", "0", "2", "", "good")]
