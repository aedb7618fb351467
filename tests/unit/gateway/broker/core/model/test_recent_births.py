"""The births that a reader remembers."""

from gateway.broker.core.model.recent_births import RecentBirths
from gateway.broker.core.model.unnamed import Unnamed
from gateway.common.base.ingest_properties import FOREIGN
from tests.unit.gateway.broker.core.known_state import with_fields


def follow(births, topic, payload=b"data", sender="", **fields):
    message = births.follow(with_fields(Unnamed("spBv1.0/g/" + topic, payload), **fields), sender)
    return [known.birth.payload for known in message.births]


def test_late_and_foreign_births_do_not_displace_the_current_one():
    births = RecentBirths(9000, earlier_max=1)
    for payload, late in ((b"old", False), (b"current", False), (b"late 1", True), (b"late 2", True), (b"", False)):
        follow(births, "NBIRTH/n", payload, late=late)
    follow(births, "NBIRTH/n", b"foreign", origin=FOREIGN)
    follow(births, "DBIRTH/n/d", b"device")
    assert follow(births, "NDATA/n") == [b"current", b"late 2"]
    assert follow(births, "DDATA/n/d") == [b"device", b"current"]


def test_node_is_forgotten_with_its_devices_and_nothing_else():
    births = RecentBirths(9000)
    for topic, sender in (("NBIRTH/n", ""), ("DBIRTH/n/d", ""), ("NBIRTH/n2", ""), ("NBIRTH/n", "other")):
        follow(births, topic, b"birth", sender)
    births.forget_node("g/n")
    assert follow(births, "DDATA/n/d") == []
    assert follow(births, "NDATA/n2") == follow(births, "NDATA/n", sender="other") == [b"birth"]


def test_source_with_the_oldest_last_birth_gives_way():
    births = RecentBirths(700, earlier_max=0)
    for node in "abac":
        follow(births, "NBIRTH/" + node)
    assert [node for node in "abc" if follow(births, "NDATA/" + node)] == ["a", "c"]
