"""The gateway's own STATE, in the 3.0 and 2.2 forms, is online while its disk works and cannot be forged."""

import json
from typing import Any

import pytest

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.host_state import KEY, HostState
from gateway.common.settings.groups.bridge import state_topics
from tests.conformance.client import Client, Got
from tests.support.core.core_rig import broker, connect
from tests.support.core.memory import UTC_OFFSET_MS, MemoryBroker

NEW, OLD = "spBv1.0/STATE/forebay", "STATE/forebay"


class Station:
    """A gateway with its STATE, and a device that watches it."""

    def __init__(self) -> None:
        self.broker: MemoryBroker = broker(own_topics=state_topics("forebay"), error_hold_ms=600_000)
        self.host = HostState(self.broker.router.port(BridgePort), "")
        self.host.configure("forebay", self.broker.now)

    def tick(self) -> None:
        self.host.tick(self.broker.now)
        self.broker.pump()

    def device(self, name: str = "device") -> Client:
        client = connect(self.broker, name, clean=True)
        client.subscribe("spBv1.0/STATE/+", qos=1)
        client.subscribe("STATE/+", qos=1)
        return client

    def restart(self, host_id: str = "forebay") -> None:
        self.broker.advance(3000)
        known = self.broker.store.bridge.get(KEY, b"").decode()
        self.broker.limits.own_topics = state_topics(host_id)
        self.broker.crash()
        self.host = HostState(self.broker.router.port(BridgePort), known)
        self.host.configure(host_id, self.broker.now)
        self.tick()


def said(got: list[Got]) -> dict[str, Any]:
    return {one.topic: json.loads(one.payload) if one.topic == NEW else one.payload for one in got}


def test_online_state_is_published_retained_in_both_formats_at_startup() -> None:
    station = Station()
    station.tick()
    at = station.broker.now + UTC_OFFSET_MS
    got = station.device().take_all()
    assert said(got) == {NEW: {"online": True, "timestamp": at}, OLD: b"ONLINE"}
    assert all(one.retain and one.qos == 1 for one in got)


def test_unchanged_state_is_not_published_again() -> None:
    station = Station()
    station.tick()
    device = station.device()
    device.take_all()
    station.tick()
    device.expect_nothing()


def test_state_is_offline_while_the_disk_fails_so_that_devices_buffer_data() -> None:
    station = Station()
    station.tick()
    device = station.device()
    device.take_all()
    station.broker.hold()
    connect(station.broker, "x", version=4, clean=True).publish("x", b"1", qos=1, retain=True)
    station.broker.fail()
    station.tick()
    assert said(device.take_all())[NEW]["online"] is False
    station.broker.release()
    station.broker.advance(2000)
    station.tick()
    found = said(device.take_all())
    assert (found[NEW]["online"], found[OLD]) == (True, b"ONLINE")


def test_stale_state_from_before_a_crash_is_replaced() -> None:
    """Devices compare timestamps, so the new STATE must not be older than any STATE they may have seen."""
    station = Station()
    station.tick()
    before = station.broker.now + UTC_OFFSET_MS
    station.restart()
    state = said(station.device().take_all())[NEW]
    assert state["online"] is True
    assert state["timestamp"] > before


def test_legacy_state_goes_offline_at_shutdown() -> None:
    """The STATE goes offline before the connections close, so that no stale online STATE stays retained."""
    station = Station()
    station.tick()
    device = station.device()
    device.take_all()
    station.host.stop(station.broker.now)
    station.broker.pump()
    assert said(device.take_all())[OLD] == b"OFFLINE"


def test_clients_cannot_publish_the_state() -> None:
    station = Station()
    station.tick()
    for topic in (NEW, OLD):
        forger = connect(station.broker, "forger", clean=True)
        forger.publish(topic, b'{"online":false,"timestamp":9}', qos=1, retain=True)
        forger.expect("PUBACK", reason=0x87)
        client = Client(station.broker.open(), 5)
        client.send_connect("w", will=(topic, b"OFFLINE", 1, True))
        client.expect("CONNACK", reason=0x90)
    assert said(station.device().take_all())[OLD] == b"ONLINE"
    other = connect(station.broker, "other", clean=True)
    other.put("spBv1.0/STATE/another", b"{}", 1)


def test_changing_the_host_id_sets_the_previous_id_offline() -> None:
    station = Station()
    station.tick()
    station.restart("renamed")
    found = {one.topic: one.payload for one in station.device().take_all()}
    assert json.loads(found[NEW])["online"] is False
    assert json.loads(found["spBv1.0/STATE/renamed"])["online"] is True
    assert (found[OLD], found["STATE/renamed"]) == (b"OFFLINE", b"ONLINE")
    station.restart("")
    found = {one.topic: one.payload for one in station.device().take_all()}
    assert found["STATE/renamed"] == b"OFFLINE"
    station.broker.advance(2000)
    assert KEY not in station.broker.store.bridge


def test_no_state_is_published_without_a_host_id() -> None:
    b = broker()
    host = HostState(b.router.port(BridgePort), "")
    host.configure("", b.now)
    host.tick(b.now)
    host.stop(b.now)
    assert not any("STATE" in topic for topic in b.store.retained)


@pytest.mark.parametrize(("id", "topics"), [("", []), ("forebay", [NEW, OLD])])
def test_state_topics_are_derived_from_the_host_id(id: str, topics: list[str]) -> None:
    assert state_topics(id) == topics


def test_a_reload_publishes_a_state_only_for_a_new_id() -> None:
    station = Station()
    station.tick()
    device = station.device()
    device.take_all()
    for host_id, expected in (("forebay", []), ("new", [b"OFFLINE", b"ONLINE"])):
        station.host.configure(host_id, station.broker.now)
        station.tick()
        assert [got.payload for got in device.take_all() if got.topic.startswith("STATE/")] == expected
