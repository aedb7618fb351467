"""A message has the same rows with its births, with its own definitions, and as historical data."""

import random

import pytest

from gateway.broker.core.model.recent_births import RecentBirths
from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.services.nodes.declarations import Declarations
from gateway.broker.services.nodes.interpreter import NO_METRICS, Interpreter
from gateway.broker.services.nodes.parsed_births import BirthCache
from gateway.common.base.carried_decisions import definitions_in, with_definitions
from gateway.common.base.ingest_properties import EARLIER, FOREIGN, UNKNOWN, UNSURE
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload, PropertySet, PropertyValue, Template
from sparkplug.payload import encode
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.support.sparkplug.messages import T0, data, dbirth, metric, nbirth, topic

KELVIN = PropertySet({"engUnit": PropertyValue(DataType.String, "K")})
ZONE = Template(None, [Metric("t", None, None, DataType.Int32, 0, properties=KELVIN)], [], None, True)
OVEN = [
    nbirth(metrics=[Metric("Zone", datatype=DataType.Template, value=ZONE)]),
    dbirth(
        T0, 1, metrics=[Metric("zone", 1, T0, DataType.Template, Template(None, [metric("t")], template_ref="Zone"))]
    ),
]
OLD = nbirth(metrics=[Metric("a", 1, T0, DataType.Int32, 1, properties=KELVIN), metric("same", 2)])
NEW = nbirth(T0 + 9000, metrics=[metric("b", 1), metric("same", 2)])
MIXED = topic("NDATA"), encode(Payload(T0 + 1, [metric("own"), metric(None, 1), metric(None, 2)], 1))
ZONE_DATA = Payload(
    T0, [Metric(None, 1, T0, DataType.Template, Template(None, [metric("t", None, -5)], template_ref="Zone"))], 2
)


def message(sent, births=(), origin=UNKNOWN):
    made = Unnamed(*sent)
    made.offset, made.received, made.late, made.origin, made.since = 100, T0, origin != UNKNOWN, origin, 1
    made.births = [KnownBirth(name, Birth(at, T0, payload), False) for at, (name, payload) in enumerate(births, 1)]
    return made


@pytest.mark.parametrize(
    ("sent", "births", "origin", "expected", "unnamed"),
    [
        (MIXED, [OLD], UNKNOWN, ["a K", "same", "own"], False),
        (MIXED, [OLD, NEW], EARLIER, ["a K", "same", "own"], False),
        (MIXED, [OLD, NEW], UNSURE, ["same", "own"], True),
        (MIXED, [NEW], FOREIGN, ["own"], True),
        (MIXED, [OLD, (NEW[0], b"")], UNKNOWN, ["own"], True),
        (MIXED, [(OLD[0], b""), NEW], EARLIER, ["own"], True),
        (MIXED, [OLD, (NEW[0], b"\xff")], UNKNOWN, ["own"], True),
        (data(None, 1, -3), [OLD], UNKNOWN, ["a K"], False),
        (OLD, [], UNKNOWN, ["a K", "same"], False),
        (OVEN[1], OVEN[:1], UNKNOWN, ["zone/t K"], False),
        ((topic("DDATA", "d"), encode(ZONE_DATA, with_datatypes=False)), OVEN, UNKNOWN, ["zone/t K"], False),
    ],
    ids=range(11),
)
def test_all_forms_give_the_same_rows(sent, births, origin, expected, unnamed):
    interpreter, original = Interpreter(), message(sent, births, origin)
    found = interpreter.rows(original)
    assert [f"{row['name']} {row['unit'] or ''}".strip() for row in found.rows] == expected

    excerpt, copy = interpreter.definitions(original), message(sent, [NEW], origin)
    copy.definitions = excerpt.payload
    assert interpreter.rows(copy)[:3] == found[:3]

    historical = interpreter.historical(original)
    assert interpreter.rows(message(historical[:2])).rows == [row | {"historical": True} for row in found.rows]
    assert bool(found.fault) == excerpt.unnamed == historical.unnamed == unnamed


@pytest.mark.parametrize("size", [0, 1, 49_149, 49_150, 200_000])
def test_definitions_of_any_size_fit_into_properties(size):
    assert definitions_in(with_definitions(with_definitions(b"", b"earlier"), b"x" * size)) == b"x" * size


def test_cache_of_parsed_births_is_limited():
    cache = BirthCache(2000)
    for at in range(100):
        assert cache.parsed(message(MIXED, [nbirth(T0 + at)]).births, True, b"").current.at == T0 + at
    assert 1000 < cache.bytes <= 2000


def test_recent_births_forget_whole_sources_and_keep_the_current_birth():
    recent = RecentBirths(5000)
    recent.follow(message(OLD))
    for _ in range(20):
        recent.follow(message(NEW, origin=EARLIER))
    assert [known.late for known in recent.follow(message(MIXED)).births] == [False, True, True, True, True]
    for device in range(20):
        recent.follow(message(dbirth(T0, 1, str(device))))
    assert recent.follow(message(MIXED)).births == []


@pytest.mark.parametrize(("births", "is_stale"), [(OVEN, False), ([*OVEN, OVEN[0]], True)])
def test_a_device_needs_a_birth_after_that_of_its_node(births, is_stale):
    found = Interpreter().rows(message((topic("DDATA", "d"), encode(ZONE_DATA)), births))
    assert ([row["historical"] for row in found.rows], bool(found.undefined)) == ([is_stale], is_stale)


@pytest.mark.parametrize(("offset", "late"), [(101, False), (2, True)])
def test_live_data_is_named_by_no_later_birth_and_by_none_from_a_backlog(offset, late):
    live = message(data(T0, 1, 5), [OLD])
    live.births.append(KnownBirth(NEW[0], Birth(offset, T0, NEW[1]), late))
    assert [row["name"] for row in Interpreter().rows(live).rows] == ["a"]


def test_a_cached_birth_does_not_keep_the_units_of_an_earlier_node_birth():
    interpreter, sent = Interpreter(), (topic("DDATA", "d"), encode(ZONE_DATA))
    assert [interpreter.rows(message(sent, [node, OVEN[1]])).rows[0]["unit"] for node in (OVEN[0], NEW)] == ["K", None]


def test_a_body_without_metrics_is_a_fault_but_is_resent():
    body = message((topic("NDATA"), encode(Payload(T0, [], 1, body=b"file"))), [OLD])
    assert Interpreter().rows(body).fault == NO_METRICS
    assert b"file" in Interpreter().historical(body).payload


def test_the_cache_keeps_the_birth_that_is_in_use():
    cache, busy = BirthCache(1000), message(MIXED, [OLD]).births
    first = cache.parsed(busy, True, b"")
    for at in range(10):
        cache.parsed(message(MIXED, [nbirth(T0 + at)]).births, True, b"")
        assert cache.parsed(busy, True, b"") is first


@pytest.mark.parametrize(("time", "names"), [(T0 - 1, []), (T0, ["a"])])
def test_unclassified_data_is_named_by_no_birth_that_is_younger(time, names):
    unclassified = message(data(time, 1, 5), [OLD])
    unclassified.classified = False
    assert [row["name"] for row in Interpreter().rows(unclassified).rows] == names


def test_an_unreadable_birth_from_a_backlog_does_not_replace_the_current_one():
    births = [*message(MIXED, [OLD]).births, KnownBirth(NEW[0], Birth(2, T0, b"\xff"), True)]
    assert BirthCache(2000).parsed(births, True, b"").current.offset == 1


def test_an_empty_birth_is_a_fault():
    assert Interpreter().rows(message((OLD[0], b""))).fault == "the birth is empty"


def node_data(*metrics):
    return topic("NDATA"), encode(Payload(T0 + 1, list(metrics), 1))


def test_a_used_interpreter_gives_the_excerpts_of_a_fresh_one():
    chance, used = random.Random(1), Interpreter()
    metrics = [metric(None, 1), metric(None, 2), metric(None, 3), metric("same"), metric("same", 9), metric("own")]
    for _ in range(1000):
        sent = node_data(*chance.choices(metrics, k=chance.randrange(4)))
        births = chance.choice([[OLD], [NEW], [OLD, NEW], []])
        one = message(sent, births, chance.choice([UNKNOWN, UNKNOWN, EARLIER, UNSURE]))
        assert used.definitions(one) == Interpreter().definitions(one)


def test_metrics_of_different_messages_are_put_together():
    declarations = Declarations()
    for alias in (1, 2):
        single = message(node_data(metric(None, alias)), [OLD])
        declarations.learn(single, Pb.FromString(Interpreter().definitions(single).payload))
    both = message(node_data(metric(None, 2), metric(None, 1)), [OLD])
    assert declarations.excerpt_for(both) == Interpreter().definitions(both).payload
    assert declarations.excerpt_for(message(node_data(metric(None, 1)), [NEW])) is None


def test_the_declarations_of_many_births_stay_within_the_limit():
    declarations = Declarations(bytes_max=5000)
    for number in range(200):
        one = message(node_data(metric(None, 1)), [nbirth(metrics=[metric(f"m{number}", 1)])])
        declarations.learn(one, Pb.FromString(Interpreter().definitions(one).payload))
        assert declarations.excerpt_for(one) is not None
    assert declarations.size < 6000
