"""The filters that a machine gets, and how they move to another device."""

import pytest

from gateway.broker.machines.known_sources import KnownClient, KnownSource, KnownTopic
from gateway.broker.machines.records import Records
from gateway.common.errors import UsageError
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.groups.source_parts import FILTERS_MAX, PARTS_MAX, Part
from gateway.common.settings.table import Settings
from gateway.manage.machines.device_moves import move_to, moved_parts
from gateway.manage.machines.own_filters import own_parts
from gateway.manage.machines.swaps import former_parts


def filters_of(login, client_id, topics, **others):
    def sender(login, client_id, topics):
        client = KnownClient(client_id, login, client_id, 0, 9)
        return KnownSource(topics={topic: KnownTopic(0, 9, client=1) for topic in topics}, clients={1: client})

    known = {name: sender(name, name, own) for name, own in others.items()} | {login: sender(login, client_id, topics)}
    source = {"name": login, "kind": "device", "login": login, "declaration": None, "topics": topics, "clients": []}
    return [part.filter for part in own_parts(Records(Settings().machines, known), source)]


@pytest.mark.parametrize(
    ("login", "client_id", "topics", "filters"),
    [
        (
            "plug",
            "DVES_5C0003",
            "stat/tasmota_5C0003/RESULT tele/tasmota_5C0003/SENSOR",
            "tele/tasmota_5C0003/# stat/tasmota_5C0003/#",
        ),
        ("meter", "shelly-a0dd6c", "pro3em-a0dd6c/status/em:0 pro3em-a0dd6c/status/emdata:0", "pro3em-a0dd6c/#"),
        ("press", "c", "plant/data/press plant/status/press", "plant/data/press plant/status/press"),
        ("press", "c", "plant/press/a plant/press/b", "plant/press/#"),
        ("saw", "c", "line4/saw line4/saw-status", "line4/saw line4/saw-status"),
        ("plc-line4", "c", "line4/a/x line4/b/x", "line4/a/x line4/b/x"),
        ("edge", "c", "spBv1.0/g/+/n/#", "spBv1.0/g/+/n/#"),
        ("edge", "c", "spBv1.0/g/+/n/# spBv1.0/g/+/m/#", ""),
    ],
)
def test_wildcard_follows_only_a_level_that_names_the_device(login, client_id, topics, filters):
    assert filters_of(login, client_id, topics.split()) == filters.split()


def test_filter_has_neither_a_known_neighbour_nor_a_shared_topic():
    assert filters_of("press", "c", ["announce", "press/1/a"], other=["announce", "press/2/a"]) == ["press/1/a"]


def test_too_many_topics_need_a_typed_filter():
    with pytest.raises(UsageError, match="source topics hub --topic FILTER"):
        filters_of("hub", "c", [f"z/{number}" for number in range(FILTERS_MAX + 1)])


@pytest.mark.parametrize(
    ("old", "typed", "new"),
    [
        ("tele/a/# stat/a/#", "stat/b/RESULT", "tele/b/#=tele/a stat/b/#=stat/a"),
        ("m/SN1/power m/SN1/energy", "m/SN2/#", "m/SN2/#=m/SN1"),
        ("m/SN1/power m/SN1/energy", "m/SN2", "m/SN2/power=m/SN1/power m/SN2/energy=m/SN1/energy"),
        ("l/saw l/saw-status", "l/saw2", "l/saw2=l/saw l/saw2-status=l/saw-status"),
        ("t/x_5C0003/# d/AABB5C0003/#", "t/x_5C0009/#", "t/x_5C0009/#=t/x_5C0003 d/AABB5C0009/#=d/AABB5C0003"),
        ("line4/press", "hall/a/press", "hall/a/press=line4/press"),
        ("plant/+/press/#", "plant/+/press9/#", "plant/+/press9/#=plant/+/press"),
    ],
)
def test_every_filter_moves_with_the_level_that_differs(old, typed, new):
    parts = [Part(filter) for filter in old.split()]
    moved = moved_parts(parts, Part(typed), move_to(Part(typed), parts))
    assert [f"{part.filter}={part.series}" for part in dict.fromkeys(moved.values())] == new.split()


def test_first_device_is_remembered_beyond_the_limit_of_former_devices():
    parts = [Part("m/0")]
    for number in range(1, PARTS_MAX + 5):
        new = [Part(f"m/{number}", "m/0")]
        parts = [*new, *former_parts(parts, new, {}, Records(Settings().machines, {}), is_taken_over=True)]
    assert len(parts) == PARTS_MAX + 1 and Part("m/0", "former/m/0", True) in parts


@pytest.mark.parametrize(
    ("also", "error"),
    [
        ([{"topic": "a"}], "only once"),
        ([{"node": "g/n", "former": True}], "only topic filters"),
        ([{"topic": "b/+/c", "series": "b/c"}], "as many"),
        ([{"series": "b"}], "either a topic or a node"),
        ([{"topic": f"b/{number}"} for number in range(FILTERS_MAX)], "at most 16"),
    ],
)
def test_further_topics_are_checked(also, error):
    with pytest.raises(ValueError, match=error):
        SourceRules().row({"name": "m", "topic": "a", "also": also}, "")
