"""Nodes go offline and change their births while the link, the host and the gateway fail at random.

The host must always get every value under the right metric name, no old value marked as live, and only conforming
traffic.
"""

import json
import os
import random

import pytest

from sparkplug._cache.stored_message import Record
from sparkplug._replay.live_feed import LIVE_MS
from sparkplug._replay.node_replay import NodeReplay
from sparkplug._replay.outbound_session import node_death
from sparkplug._replay.stream_replay import Replay, snapshot_of
from sparkplug.actions import Publish
from sparkplug.check.checker import Checker
from sparkplug.check.observed import Connected, Delivered, Disconnected, Published, Subscribed
from sparkplug.check.verdicts import Outcome
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import NodeId, topic_of
from tests.support.sparkplug.messages import T0
from tests.support.sparkplug.replay_rig import Source, StrictHost, rebirth_request

pytestmark = pytest.mark.slow

WALKS = int(os.environ.get("FOREBAY_WALKS", "25"))
WINDOW_MS = 20_000


class Walk:
    def __init__(self, seed: int, live_first: bool) -> None:
        self.random = random.Random(seed)
        self.live_first = live_first
        self.now = T0
        self.log: list[Record] = []
        self.released = 0
        self.replay = Replay(live_first, WINDOW_MS)
        self.saved: tuple[int, dict[NodeId, str]] = (0, {})
        self.host, self.checker = StrictHost(), Checker()
        self.got = self.host.got
        self.linked = True
        self.deaf_since: int | None = None  # the host is lost, which nobody has noticed yet
        self.in_transit: dict[NodeId, list[tuple[str, bytes]]] = {}
        self.bd_seqs: dict[NodeId, int] = {}
        self.sources = [Source(name, self.store, lambda: self.now) for name in ("n1", "n2")]
        for source in self.sources:
            source.layout["io"] = {"c": 4}
            source.births()

    def store(self, topic: str, payload: bytes) -> None:
        self.log.append(Record(len(self.log) + 1, topic, payload, self.now))

    # The sources

    def source_acts(self) -> None:
        source = self.random.choice(self.sources)
        device, chance = self.random.choice(list(source.layout)), self.random.random()
        if None not in source.alive:
            self.maybe_change(source)
            source.births()
        elif device not in source.alive:
            source.birth(device)
        elif chance < 0.8:
            source.data(device, self.random.randint(1, 3))
        elif chance < 0.9:
            source.death(device)
        elif chance < 0.95 and device is not None:
            source.birth(device)
        else:
            self.maybe_change(source)
            source.births()

    def maybe_change(self, source: Source) -> None:
        if self.random.random() < 0.8:
            aliases = self.random.sample(range(1, 7), 6)
            source.layout = {device: {name: aliases.pop() for name in names} for device, names in source.layout.items()}

    # The gateway

    def step(self) -> None:
        replay = self.replay
        replay.expecting = self.linked
        for record in self.log[replay.head : replay.head + self.random.randint(1, 12)]:
            replay.take(record, self.now)
            replay.head = record.offset
        start = replay.history_start()
        if start is not None and self.random.random() < 0.7:
            assert start >= self.released
            upto = min(start + self.random.randint(1, 8), replay.head)
            replay.recall(self.log[start:upto], start, upto, self.now)
        for node in replay.nodes.values():
            node.tick(self.now)
            self.serve(node, replay.head == len(self.log))
            assert node.notices.refused == []
        assert replay.refused == []

    def serve(self, node: NodeReplay, ready: bool) -> None:
        if not node.connected and self.linked and ready and node.wanted and self.random.random() < 0.7:
            self.connect(node)
        if ready:
            node.advance(self.now)
        self.send(node)
        if node.finished or (node.connected and self.random.random() < 0.3):
            node.ask()
            self.deliver(node.id)
            node.confirmed(self.now)
        if node.finished:
            node.end()
            self.in_transit[node.id].append(node_death(node.id, node.bd_seq, self.now))
            self.deliver(node.id)
            self.checker.see(Disconnected(str(node.id), self.now, None))

    def connect(self, node: NodeReplay) -> None:
        bd_seq = self.bd_seqs[node.id] = (self.bd_seqs.get(node.id, -1) + 1) % 256
        will = Publish(*node_death(node.id, bd_seq, self.now), 1, False)
        self.checker.see(Connected(str(node.id), self.now, 4, True, will))
        filters = ((topic_of(node.id, "CMD", None), 1), (topic_of(node.id, "CMD", "#"), 1))
        self.checker.see(Subscribed(str(node.id), self.now, filters))
        self.in_transit[node.id] = []
        node.start(bd_seq, self.now)

    def send(self, node: NodeReplay) -> None:
        for topic, payload in node.drain():
            self.checker.see(Published(str(node.id), self.now, Publish(topic, payload, 0, False)))
            self.in_transit[node.id].append((topic, payload))
            self.check_age(topic, payload)

    def check_age(self, topic: str, payload: bytes) -> None:
        if "DATA" in topic:
            assert all(
                one.is_historical or self.now - one.timestamp <= LIVE_MS for one in Pb.FromString(payload).metrics
            )

    def deliver(self, id: NodeId) -> None:
        for message in self.in_transit[id] if self.deaf_since is None else ():
            self.host.take(*message)
        self.in_transit[id] = []

    def checkpoint(self) -> None:
        nodes = self.replay.nodes
        if not any(node.holding for node in nodes.values()):
            self.saved = self.replay.head, {id: json.dumps(snapshot_of(node)) for id, node in nodes.items()}
            for node in nodes.values():
                node.progress.saved()
        self.released = max(self.released, min(self.replay.floor(), self.saved[0]))

    def wait(self) -> None:
        self.now += self.random.choice([300, 2000, 6000])
        if self.deaf_since is not None and self.now - self.deaf_since > WINDOW_MS // 2:
            self.host_restarts()
        for node in self.replay.nodes.values() if self.linked else ():
            node.host_seen(self.now)

    # Failures

    def end_sessions(self, host_lost: bool) -> None:
        for node in self.replay.nodes.values():
            if node.connected:
                self.checker.see(Disconnected(str(node.id), self.now, None))
                self.in_transit[node.id] = [node_death(node.id, node.bd_seq, self.now)]
                self.deliver(node.id)
            node.rewind(host_lost)

    def link_changes(self) -> None:
        self.end_sessions(False)
        self.linked = not self.linked

    def host_hangs(self) -> None:
        self.deaf_since = self.deaf_since or self.now

    def host_restarts(self) -> None:
        self.end_sessions(True)
        self.host, self.deaf_since = StrictHost(), None
        self.host.got = self.got

    def host_asks(self) -> None:
        for node in self.replay.nodes.values():
            if node.connected and not node.finished and self.deaf_since is None:
                request = Publish(topic_of(node.id, "CMD", None), rebirth_request(), 0, False)
                self.checker.see(Delivered(str(node.id), self.now, request))
                assert node.command(None, request.payload, self.now) is None
                self.send(node)

    def gateway_restarts(self) -> None:
        self.end_sessions(False)
        self.replay = Replay(self.live_first, WINDOW_MS)
        self.replay.head, snapshots = self.saved
        for id, snapshot in snapshots.items():
            self.replay.restore(id, json.loads(snapshot), len(self.log)).dropped(self.released)

    def run(self) -> None:
        failures = [self.link_changes, self.host_hangs, self.host_restarts, self.host_asks, self.gateway_restarts]
        actions = [self.source_acts, self.step, self.wait, self.checkpoint, *failures]
        for action in self.random.choices(actions, [30, 40, 6, 4, 2, 1, 1, 1, 1], k=400):
            self.now += 1
            action()
        if self.deaf_since is not None:
            self.host_restarts()
        self.linked = True
        for _ in range(1000):
            self.step()
            self.checkpoint()
            self.now += 100
            for node in self.replay.nodes.values():
                node.host_seen(self.now)
            if self.replay.floor() == len(self.log) and self.settled():
                return
        raise AssertionError("the replay does not finish")

    def settled(self) -> bool:
        nodes = self.replay.nodes.values()
        return all(node.live == node.cache.alive and not node.sender.stale_metrics for node in nodes) and not any(
            self.in_transit.values()
        )


@pytest.mark.parametrize("first_seed", range(5))
@pytest.mark.parametrize("live_first", [False, True])
def test_host_receives_every_value_and_ends_up_with_the_current_node_state(live_first: bool, first_seed: int) -> None:
    for seed in range(first_seed, WALKS, 5):
        walk = Walk(seed, live_first)
        try:
            walk.run()
            assert walk.got == {value for source in walk.sources for value in source.made}
            online = {"/".join(filter(None, (one.name, device))) for one in walk.sources for device in one.alive}
            assert walk.host.online == online
            assert walk.host.live == {
                key: one for s in walk.sources for key, one in s.latest.items() if key[0] in online
            }
            assert walk.host.last == walk.host.live
            failed = {one.id for one in walk.checker.findings() if one.outcome is Outcome.FAIL}
            assert failed <= {"tck-id-payloads-metric-datatype-not-req"}  # history has datatypes
        except AssertionError as error:
            error.add_note(f"seed {seed}")
            raise
