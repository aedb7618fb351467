from gateway.broker.core.model.message import Message
from gateway.common.base.carried_decisions import Original, encode_original
from gateway.connectors.collect.value_table import Entry
from gateway.manage.delivery import exported_values
from gateway.manage.delivery.exported_values import ExportedValues

ARRIVED = 9000
ENTRY = Entry("press", b"", ARRIVED)


def stroke(time, value=1):
    return {"name": "strokes", "timestamp": time, "value": value, "quality": 192}


def test_only_the_repeat_of_a_dated_value_is_left_out():
    exported = ExportedValues()
    first = [stroke(1000), stroke(1000), stroke(ARRIVED), {"note": "death"}]
    assert exported.new_among(first, ENTRY, b"") == first
    assert exported.new_among([*first, stroke(2000)], ENTRY, b"") == [*first[2:], stroke(2000)]
    assert exported.new_among(first, ENTRY, b"other ties") == first
    assert exported.new_among(first, Entry("oven", b"", ARRIVED), b"") == first


def test_a_birth_that_is_resent_as_data_is_a_repeat():
    exported = ExportedValues()
    assert exported.new_among([stroke(1000)], Entry("spBv1.0/g/NBIRTH/n", b"", ARRIVED), b"")
    assert not exported.new_among([stroke(1000)], Entry("spBv1.0/g/NDATA/n", b"", ARRIVED), b"")


def test_device_with_a_stopped_clock_keeps_each_change():
    exported = ExportedValues()
    kept = [value for state in (1, 0, 1) for value in exported.new_among([stroke(1000, state)], ENTRY, b"")]
    assert [value["value"] for value in kept] == [1, 0, 1]


def test_the_oldest_values_are_forgotten_at_the_limit(monkeypatch):
    monkeypatch.setattr(exported_values, "REMEMBERED", 10)
    exported = ExportedValues()
    for time in range(1, 26):
        exported.new_among([stroke(time)], ENTRY, b"")
    assert exported.new_among([stroke(1), stroke(16), stroke(25)], ENTRY, b"") == [stroke(1)]


def test_a_retransmission_is_left_out_and_an_equal_event_is_not():
    def bag(offset, props=b""):
        message = Message(b"scale", b"25", 1, False, props)
        message.offset = offset
        return message

    exported = ExportedValues()
    messages = [bag(1), bag(2), bag(3, encode_original(Original(1, False, False)))]
    assert [exported.is_repeat(message, ARRIVED) for message in messages] == [False, False, True]
