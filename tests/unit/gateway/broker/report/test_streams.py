"""The report of the services that read a stream, compared with what they have passed on."""

import json
from types import SimpleNamespace

import pytest

from gateway.broker.core.log import retention
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.report.traffic_summary import seen_in
from gateway.broker.services.base import Context
from gateway.broker.services.mapping.reader import MappingReader
from gateway.broker.services.replay.pump import Options, Pump
from gateway.common.settings.groups.mapping import mapping_of
from tests.property.sparkplug.model.world import Log, finish
from tests.support.core.core_rig import connect, core_of
from tests.support.core.report_rig import ReportRig
from tests.support.sparkplug import spb_bytes
from tests.support.sparkplug.replay_rig import Source, StrictHost

HOUR = 3_600_000
HOST, MAPPING = "$sparkplug/host", "$sparkplug/mapping"
ROW = {"name": "m", "topic": "line/+", "group": "g", "node": "n", "device": "{2}", "silence": "never"}


def context_of(site):
    b = site.b
    turn = SimpleNamespace(router=b.router, now=lambda: b.now, time=lambda: b.now, touch=b.pump)
    return Context(turn, Log(), lambda node: None, recorder=site.recorder)


class Host:
    """A replay and its destination, which takes ``bytes`` of history in each step."""

    available, bytes = False, 100_000

    def __init__(self, site):
        self.site, self.strict = site, StrictHost()
        self.pump = Pump(context_of(site), "host", Options(False, 1000), {})
        self.pump.destination = self

    def step(self):
        self.site.b.advance(100)
        finish(self.pump.step())

    def run(self, seconds):
        for _ in range(seconds):
            self.site.wait(1000)
            self.step()

    def room(self):
        return self.bytes

    def serve(self, node, ready):
        if self.available and ready and not node.connected:
            node.start(0, self.site.utc)
        node.advance(self.site.utc)
        for message in node.drain():
            self.strict.take(*message)
        node.ask()
        node.confirmed(self.site.b.now)
        node.host_seen(self.site.b.now)

    def tick(self):
        pass


def by_hour(site, name):
    [row] = site.report(destination=name, hours=True)["destinations"]
    keys = ("acknowledged", "sent", "queued", "dropped")
    found = {hour["from"] // HOUR: {key: hour[key] for key in keys if hour[key]} for hour in row["hours"]}
    return {hour: totals for hour, totals in found.items() if totals}


def limit(site, name, filters, max_bytes):
    """Drop the oldest messages of a stream, without letting time pass."""
    site.b.router.port(StreamPort).open(name, filters, max_bytes, 0, site.b.now)
    retention.trim(core_of(site.b), site.b.now)
    site.b.pump()
    assert site.b.router.port(StreamPort).lost(name)


def test_history_that_is_dropped_after_it_was_read_is_either_sent_or_a_gap():
    site = ReportRig()
    host = Host(site)
    source = Source("n", connect(site.b, "n", clean=True, expiry=0).publish, lambda: site.utc)
    source.births()
    source.data(times=40)
    host.run(10)
    host.available, host.bytes = True, 1
    for _ in range(6):
        host.step()
    assert 0 < host.pump.replay.sent_history < 10
    limit(site, "host", ["spBv1.0/#"], 500)
    host.bytes = 100_000
    finish(host.pump._read_history())
    host.run(10)
    [gap] = site.report()["gaps"]
    assert gap["messages"] == len(set(source.made) - host.strict.got) > 0


def test_messages_that_are_dropped_while_they_are_mapped_are_either_mapped_or_a_gap(monkeypatch):
    monkeypatch.setattr("gateway.broker.services.mapping.reader.SLICE_S", -1)  # it pauses after each message
    site = ReportRig()
    reader = MappingReader(context_of(site), [mapping_of(ROW)], {})
    site.put(count=200)
    step = reader.step()
    while not reader.view()["mapped"]:
        step.send(None)
    limit(site, "mapping", ["line/+"], 50 * len(b"line/t1"))
    finish(step)
    finish(reader.step())
    [gap] = site.report()["gaps"]
    assert (reader.view()["mapped"], gap["messages"]) == (1 + 50, 149)


def test_a_gap_of_the_mappings_concerns_only_what_they_read_or_may_publish():
    site = ReportRig()
    MappingReader(context_of(site), [mapping_of(ROW)], {})
    site.put(count=10)
    limit(site, "mapping", ["line/+"], 1)
    concerned = {"line/t": True, "g/n": True, "spBv1.0/g/DDATA/n/t": True, "hall/press/#": False, "hall/a/b": False}
    assert {name: bool(site.report(source=name)["gaps"]) for name in concerned} == concerned


@pytest.mark.parametrize("max_bytes", [0, 300])
def test_messages_that_are_mapped_late_count_in_the_hour_of_their_arrival(max_bytes):
    site = ReportRig()
    host, reader = Host(site), MappingReader(context_of(site), [mapping_of(ROW)], {})
    hours = []
    for count in (5, 3):
        hours.append(site.put(payload=json.dumps({"count": 1}).encode(), count=count) // HOUR)
        site.wait(2 * HOUR)
    finish(reader.step())
    host.run(10)
    assert by_hour(site, HOST) == {hours[0]: {"queued": 6}, hours[1]: {"queued": 3}}  # the first makes two births
    if max_bytes:
        limit(site, "host", ["spBv1.0/#"], max_bytes)
    lost = site.b.router.port(StreamPort).lost("host")
    expected = {hours[0]: {"sent": 6 - lost} | ({"dropped": lost} if lost else {}), hours[1]: {"sent": 3}}
    host.available = True
    for seconds in (2, 20):  # before and after their release
        host.run(seconds)
        assert by_hour(site, HOST) == expected
    assert not site.b.router.port(StreamPort).queued("host")
    assert site.report(last=(hours[0] + 1) * HOUR - 1, destination=HOST)["verdict"] == (
        "incomplete" if lost else "sent"
    )


def test_a_dropped_message_stays_in_doubt_for_the_lengthened_window_of_its_node():
    site = ReportRig()
    host = Host(site)
    host.available = True
    source = Source("n", connect(site.b, "n", clean=True, expiry=0).publish, lambda: site.utc)
    source.births()
    host.run(5)
    [node] = host.pump.replay.nodes.values()
    node.window.length_ms = 60_000  # as for a host with a long keep alive
    source.data(times=20)
    host.run(1)
    limit(site, "host", ["spBv1.0/#"], 100)
    host.run(30)
    node.rewind(True)
    assert [gap["messages"] for gap in site.report()["gaps"]] == [site.b.router.port(StreamPort).lost("host")]


def test_a_deleted_replay_is_forgotten():
    site = ReportRig()
    Host(site).pump.delete()
    assert not site.recorder.replays


def test_refused_messages_are_not_lost_after_a_crash():
    site = ReportRig()
    site.b.router.port(StreamPort).open("mapping", ["line/+"], 0, 0, site.b.now)
    site.put()
    site.b.router.port(StreamPort).refused("mapping", "line/t", site.utc, is_dead_letter=True)
    site.wait(70_000)
    site.restart()
    assert site.b.router.drops(core_of(site.b).sessions[MAPPING].sid) == {"refused": 1}
    assert site.b.router.port(StreamPort).lost("mapping") == 0


def test_a_mapped_node_counts_the_messages_of_its_machine_and_not_the_births_of_the_gateway():
    site = ReportRig()
    reader = MappingReader(context_of(site), [mapping_of(ROW)], {})
    site.put(count=3)
    finish(reader.step())
    [node] = reader.mapper.nodes.values()
    reader.publish(node, [(node.birth_topic, spb_bytes.nbirth(node.bd_seq))], site.utc, 0)
    seen = seen_in(site.recorder.traffic.rows(site.recorder.offset_ms()), 0, site.utc + HOUR)
    assert seen["spBv1.0/g/+/n/#"].messages == 3
