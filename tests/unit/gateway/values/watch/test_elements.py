"""A list's items have names that tell them apart, and an element that vanishes from its list ends."""

import uuid

import pytest

from gateway.values.reader import read
from tests.support.hinted_rows import START, Plant


def present(plant):
    """Return the series whose last row is good, with that row's reading."""
    last = {row.name: row for row in plant.rows}
    return {name: row.text or row.value for name, row in last.items() if row.quality == 192}


ALARMS = {
    "numbers": lambda codes, now: {"speed": 60, "alarms": codes},
    "null for none": lambda codes, now: {"a": 1, "b": 2, "c": 3, "d": 4, "alarms": codes or None},
    "only the list": lambda codes, now: {"alarms": codes},
    "a bare list": lambda codes, now: codes,
    "a tag's value": lambda codes, now: {"name": "alarms", "value": codes},
    "any other list": lambda codes, now: {"speed": 60, "stoerungen": [{"nummer": code, "x": 1} for code in codes]},
    "named objects": lambda codes, now: {"speed": 60, "faults": [{"id": code, "level": code} for code in codes]},
    "named objects alone": lambda codes, now: [{"id": code, "level": code} for code in codes],
    "dated objects": lambda codes, now: {"n": 1, "alarms": [{"id": code, "c": code, "time": now} for code in codes]},
    "nested": lambda codes, now: {"device": "d", "axes": [{"id": "x", "pos": 1, "errors": codes}]},
}


@pytest.mark.parametrize("payload", ALARMS.values(), ids=ALARMS)
@pytest.mark.parametrize("restarts", [False, True])
def test_cleared_alarm_is_over(payload, restarts):
    plant = Plant(topic="labeller/alarms")
    for codes in [[], [17], [17, 23], [23], [17], [], [23], []]:
        if restarts:
            plant.restart()
        for _ in range(2 if restarts else 30):
            plant.send(lambda now: payload(codes, now))  # noqa: B023
            assert sorted({17, 23}.intersection(present(plant).values())) == codes
    assert restarts or len([row for row in plant.marked() if "/" in row.name]) <= 10


@pytest.mark.parametrize(
    "payload",
    [
        lambda names, now: {"n": 1, "values": [{"id": name, "v": 17} for name in names]},
        lambda names, now: {"n": 1, "changes": [{"name": name, "value": 17} for name in names]},
        lambda names, now: {"n": 1, "meters": [{"id": name, "kwh": 17} for name in names]},
        lambda names, now: {"n": 1, "batch": [{"name": name, "time": now, "kwh": 17} for name in names]},
        lambda names, now: {"n": 1, "found": [{"device": name, "kwh": 17} for name in names]},
        lambda names, now: {"n": 1} | ({"alarms": [17]} if names else {}),
    ],
)
def test_reports_of_what_has_changed_and_messages_without_the_list_end_nothing(payload):
    plant = Plant()
    for names in [["a", "b"], ["a"], [], ["b"]]:
        plant.send(lambda now: payload(names, now))  # noqa: B023
    assert plant.marked() == []


def test_each_device_on_a_topic_has_its_own_elements():
    plant = Plant()
    for n in range(12):
        plant.send({"meter_id": f"m{n % 2}", "kwh": n, "alarms": [17] if n % 2 or n < 8 else []})
    assert [name for name, reading in present(plant).items() if reading == 17] == ["m1/alarms/0"]


def test_a_long_list_that_shrinks_ends_over_several_messages():
    plant = Plant()
    for length in [450, 450, 1, 1, 1, 1]:
        plant.send({"profile": [5] * length})
    assert list(present(plant)) == ["profile/0"] and len(plant.marked()) == 449


@pytest.mark.parametrize("shared", [{"type": "MODULE"}, {"name": "pump"}, {"groupName": "g"}])
def test_items_that_share_their_name_are_named_by_position(shared):
    modules = [shared | {"serialNumber": f"M{n}", "connected": n != 1} for n in range(3)]
    rows = Plant().send({"modules": modules, "others": [shared | {"connected": True}]})
    connected = {row.name: row.value for row in rows if row.name.endswith("connected")}
    named = f"others/{next(iter(shared.values()))}/connected"
    assert connected == {f"modules/{n}/connected": n != 1 for n in range(3)} | {named: True}


@pytest.mark.parametrize("key", ["id", "stepId", "name", "nodeId"])
def test_a_uuid_names_no_item(key):
    plant = Plant()
    for n in range(40):
        plant.send({"steps": [{key: str(uuid.UUID(int=3 * n + at)), "seconds": at} for at in range(3)]})
    assert len({row.name for row in plant.rows}) == 6 and plant.marked() == []


def test_a_uuid_that_is_called_the_id_of_a_tag_names_it():
    (row,) = Plant().send({"values": [{"propertyId": str(uuid.UUID(int=1)), "value": 5}]})
    assert row.name == str(uuid.UUID(int=1))


def test_ever_new_alarms_do_not_fill_the_memory():
    plant = Plant()
    for n in range(600):
        plant.send({"alarms": [{"id": f"A{n}"} | dict.fromkeys("efghjkm", 1)]})
    plant.restart()
    assert len(plant.send({"speed": 1, "alarms": []})) < 100 and present(plant) == {"speed": 1}


def test_a_payload_that_is_a_list_of_unnamed_objects_ends_them_on_any_topic():
    plant = Plant()
    plant.send([{"code": 17, "text": "hot"}])
    plant.send([])
    assert present(plant) == {} and len(plant.marked()) == 2


@pytest.mark.parametrize("item", [{"name": "wave", "value": [1, 2]}, {"device": "a", "alarms": [17]}])
def test_a_payload_that_lists_other_tags_or_devices_ends_no_element(item):
    plant = Plant()
    plant.send([item])
    plant.send([{"name": "speed", "value": 60}])
    assert plant.marked() == []


@pytest.mark.parametrize("payload", [b"[]", b'{"alarms": []}'])
def test_empty_list_that_ends_nothing_is_no_unreadable_message(payload):
    result = read("plant/alarms", payload, START)
    assert (result.error, result.values) == ("", [])
