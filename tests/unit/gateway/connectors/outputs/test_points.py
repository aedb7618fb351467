import pytest

from gateway.connectors.outputs.points import Series, count_unreadable, points_of, series_of, time_of
from gateway.values.forms import unread_lines


def test_a_message_that_is_cut_within_its_time_is_refused():
    with pytest.raises(ValueError, match="not converted"):
        points_of(b"values,topic=t,metric=a value=1,quality=192i 17")


def test_only_a_payload_that_could_not_be_read_counts_as_unreadable():
    text = rb'values,topic=t,metric=a value_string="a,error=\"b",quality=192i 17' + b"\n"
    points = points_of(text + unread_lines("t", b'{"on":TRUE}', "not JSON", 1000, 1))
    assert (len(points), count_unreadable(points)) == (2, 1)


def test_a_point_may_lack_its_time():
    assert time_of(b",topic=t,metric=a value=1,quality=192i\n") == 0


def test_escapes_in_a_topic_and_a_name_are_undone():
    tags = rb",topic=hall\ 1/a%0Db,metric=a\,c\=%5C%0A%2541,part=2"
    assert series_of(tags) == Series("hall 1/a\rb", "a,c=\\\n%41", 2)
