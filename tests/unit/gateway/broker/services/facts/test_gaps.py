import re

import pytest

from gateway.broker.machines.records import Records
from gateway.broker.services.facts.gaps import gaps_in
from gateway.broker.services.facts.to_central import as_forwarded
from gateway.common.base.uplink_config import OUT, Rule
from gateway.common.settings.groups.mapping import mapping_of
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.table import Settings
from gateway.common.status.facts import pack, unpack

SHOP = "hall/shop/status"
SOURCES = [
    {"name": "shop", "topic": SHOP, "tags": "name,address\nenergy,m1/kwh\nphases/*,m1/u/*\npower,kw\nheat,m2/t"},
    {"name": "robot", "node": "hall/robot", "series": "hall/arm"},
    {"name": "press", "topic": "new/press/#", "series": "old/press"},
]


def gaps_of(source, devices=frozendict(), mappings=(), **fields):
    settings = Settings()
    settings.source = [SourceRules().row(given, "source") for given in SOURCES]
    settings.mapping = list(mappings)
    row = {"source": source, "from": 1000, "to": 9000, "cause": "connection", "ongoing": False} | fields
    report = {"gaps": [], "interruptions": [row], "to": 10_000}
    found = gaps_in(report, "output:db", Records(settings.machines, {}), settings, devices)
    return sorted(found, key=lambda gap: gap.source_pattern)


def matches(gap, *sources):
    return [bool(re.search(gap.source_pattern, source)) for source in sources]


@pytest.mark.parametrize(
    ("fields", "flags"),
    [
        ({}, (False, False)),
        ({"confirmed": True}, (True, False)),
        ({"confirmed": True, "ongoing": True}, (False, False)),
        ({"filled": True}, (False, True)),
    ],
)
def test_the_report_says_how_an_interruption_has_ended(fields, flags):
    (gap,) = gaps_of("hall/robot", **fields)
    assert (gap.ends_with_birth, gap.is_filled) == flags


def test_a_sparkplug_device_has_only_its_own_sources():
    (gap,) = gaps_of("hall/robot", device="50%", confirmed=True)
    assert all(matches(gap, "uns/hall/robot/50%25/x", "uns/hall/arm/50%25/x", "spBv1.0/hall/DDATA/robot/50%"))
    assert not any(matches(gap, "uns/hall/robot/_/x", "uns/hall/arm/500/x", "spBv1.0/hall/NDATA/robot"))
    assert (gap.ends_with_birth, gap.names) == (True, "")


def test_a_device_on_a_topic_has_its_prefix_and_the_names_of_its_tags():
    (gap,) = gaps_of(SHOP, device="m1", confirmed=True)
    assert (gap.names.split(), gap.except_names) == (["energy", "m1", "m1/", "phases/"], "")
    assert (gap.confirms_names, gap.ends_with_birth) == (True, False), "0.10.0 would confirm its neighbours too"
    assert unpack(pack([gap])[0]) == [gap]


def test_the_names_without_a_prefix_are_those_of_no_device():
    (gap,) = gaps_of(SHOP, {SHOP: ["m2", "m3"]}, device="")
    assert (gap.names, gap.except_names.split()) == ("", ["heat", "m2", "m2/", "m3", "m3/"])


def test_a_device_of_a_forgotten_node_or_topic_interrupts_everything_and_confirms_nothing():
    (gap,) = gaps_of("hall/gone", device="m1", confirmed=True)
    assert all(matches(gap, "hall/gone", "uns/hall/gone/m1/x"))
    assert (gap.names, gap.ends_with_birth, gap.confirms_names) == ("", False, False)
    (gap,) = gaps_of("hall/gone", {"hall/gone": ["m1"]}, device="m1")
    assert gap.names == "m1\nm1/"


def test_a_moved_topic_does_not_concern_the_others_of_its_series():
    (gap,) = gaps_of("new/press/force", confirmed=True)
    assert matches(gap, "old/press/force", "old/press/speed") == [True, False]


@pytest.mark.parametrize("fields", [{}, {"device": "m1"}])
def test_mapped_copies_are_interrupted_but_not_confirmed(fields):
    mapping = mapping_of({"name": "m", "topic": "hall/#", "group": "G", "node": "N"})
    own, copies = gaps_of(SHOP, mappings=[mapping], confirmed=True, **fields)
    assert (matches(own, SHOP, "uns/G/N/_/x"), matches(copies, SHOP, "uns/G/N/_/x")) == ([True, False], [False, True])
    assert (copies.names, copies.ends_with_birth, copies.confirms_names) == ("", False, False)


@pytest.mark.parametrize(("local", "confirms"), [("", True), ("hall/", False)])
def test_a_gap_that_forwarding_widens_to_all_sources_confirms_none(local, confirms):
    (gap,) = as_forwarded(gaps_of(SHOP, confirmed=True), [Rule(OUT, "#", local, "line4/")])
    assert (gap.source_pattern != ".*", gap.ends_with_birth) == (confirms, confirms)
