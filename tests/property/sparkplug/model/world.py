"""Simulate one seed: nodes, a gateway and its receivers act and fail at random; then all faults end and the results are
compared.

The gateway is the real core, bridge, decoder, replay pumps and direct host driver, on a store in memory and in
simulated time. Only the uplink's sockets are modelled (``receivers.CentralHost``).
"""

import copy
import functools
import random
from types import SimpleNamespace

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.report.recorder import Recorder
from gateway.broker.report.state import Previous
from gateway.broker.services.base import Context
from gateway.broker.services.decoded.publisher import Decoding, take_position
from gateway.broker.services.nodes.bridge import Bridge
from gateway.broker.services.replay.checkpoint import prefix_of
from gateway.broker.services.replay.direct import Direct
from gateway.broker.services.replay.pump import Options, Pump
from gateway.broker.store.db.totals import KEY_RECORDED, KEY_RUNNING
from gateway.common.settings.table import SettingsOrigins, load
from sparkplug._cache.late_messages import AMBIGUOUS
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.property.sparkplug.model.edge import Edge
from tests.property.sparkplug.model.receivers import CentralHost, Collector, DirectHost, JsonReader
from tests.property.sparkplug.model.templates import values_in
from tests.support.core.memory import UTC_OFFSET_MS, DictStore, MemoryBroker

SETTINGS = {"primary_host.id": "scada", "decoded.enabled": "true", "decoded.retain": "true"}
WINDOW_MS = 8000
ACTIONS = 45
BIRTH_WAIT_MS = 300_000  # at least, as documented


@functools.cache
def _templates(more):
    settings = SETTINGS | dict(more)
    broker = MemoryBroker(settings)
    return broker, load(SettingsOrigins(sets=tuple(f"{k}={v}" for k, v in settings.items())), {})


class Log:
    def defect(self, where, error):
        raise error

    def noise(self, *line):
        pass

    warning = noise


def finish(coroutine):
    """Run a step of a service. It never has to wait, since the store answers at once."""
    try:
        while True:
            coroutine.send(None)
    except StopIteration as end:
        return end.value


class World:
    """One simulated plant. In an ``ordinary`` plant, aliases and clocks are stable, and births are made only while
    online.
    """

    more_settings = ()
    may_refuse = ()  # receivers that may leave out values even of an ordinary plant
    births_per_cause = 1
    sets_clocks = True
    host_rate = 0  # the direct host's max_rate; 0 = the default
    stream_bytes = 0  # the limit of each replay's queue

    def __init__(self, seed, ordinary=False):
        self.ordinary = ordinary
        self.random = random.Random(seed)
        self.live_first = {"uplink": seed % 2 == 0, "host": seed % 4 < 2}
        template, self.settings = _templates(self.more_settings)
        self.broker = copy.copy(template)  # loading the settings takes longer than a seed
        self.broker.store, self.broker.links = DictStore(), {}
        self.broker.started = self.broker_started
        self.broker.crash()
        self.causes = 0  # of births at a host: all that happens, other than data
        self.truth = {}  # by value
        self.old = set()  # values that reached the gateway only after a later birth, or from the node's store
        self.arrived = set()
        self.unsent = set()  # values of births that a node made offline at QoS 0
        self.stream = {}  # the messages that reached the gateway, in order
        self.deaths = []  # source, node, and the times that a host may be told
        self.refused = {name: set() for name in ("uplink", "host", "decoded", "republish")}
        self.edges = [self.new_edge(f"n{n}") for n in range(1 + (seed % 5 == 0))]
        self.collector, self.reader = Collector(self), JsonReader(self, "decoded")
        self.central, self.direct = CentralHost(self), DirectHost(self, "host")
        self.receivers = [self.collector, self.reader, self.central, self.direct]
        self.start_services()
        for one in (*self.receivers, *self.edges):
            one.connect()
        self.bridge.run(self.broker.now)
        self.broker.advance(2500)  # the real bridge stores its rows in the commit of the births

    def new_edge(self, name):
        return Edge(self, name)

    def utc(self):
        return self.broker.now + UTC_OFFSET_MS

    # The gateway

    def broker_started(self, snapshot):
        broker = self.broker
        previous = Previous(snapshot.meta, snapshot.counters)
        self.recorder = Recorder(broker.router.port(OutcomePort), lambda: broker.now, snapshot.bridge, previous, "")

    def start_services(self):
        broker = self.broker
        rows = dict(broker.store.bridge)
        turn = SimpleNamespace(router=broker.router, now=lambda: broker.now, time=lambda: broker.now, touch=broker.pump)
        self.bridge = Bridge(broker.router.port(BridgePort), rows.items(), self.recorder)
        self.bridge.configure(self.settings, broker.now)
        self.bridge.run(broker.now)  # as after the gateway's first turn
        context = Context(turn, Log(), self.bridge.want_birth, recorder=self.recorder)
        context.request_definitions = self.bridge.want_definitions
        self.pumps = {}
        for name, live_first in self.live_first.items():
            own = {key: data for key, data in rows.items() if key.startswith(prefix_of(name))}
            rate = self.host_rate if name == "host" else 0
            options = Options(
                live_first,
                WINDOW_MS,
                max_rate=rate,
                max_bytes=self.stream_bytes,
                default_rate=not rate,
                relayed=name == "uplink",
            )
            self.pumps[name] = Pump(context, name, options, own)
        self.central.pump = self.pumps["uplink"]
        self.central.pump.destination = self.central
        self.driver = self.pumps["host"].destination = Direct(self.pumps["host"], "scada", False)
        self.driver.paused = False
        self.decoding = Decoding(context, self.settings, take_position(rows))
        for name, service in {**self.pumps, "decoded": self.decoding}.items():
            service.stream.dead_letter = functools.partial(self.dead_letter, name)

    def dead_letter(self, name, record, why, keep=True):
        assert record.topic.startswith("spBv1.0/g/"), f"{name} refused {record.topic}: {why}"
        unseen = self.unsent and why.startswith("the birth does not define alias")
        unborn = why.startswith("no known birth") and record.late  # before its first birth, or two NBIRTHs after one
        assert unborn or unseen or why == AMBIGUOUS, f"{name} refused {record.topic}: {why}"
        self.refused[name].update(values_in(record.payload))
        return []

    def is_decidable(self, value, wait_ms=BIRTH_WAIT_MS):
        node, _, device = self.truth[value].source.partition("/")
        edge = next(edge for edge in self.edges if edge.name == node)
        return edge.naming.is_decidable(value, device or None, wait_ms)

    def commit(self):
        """Commit pending QoS 0 messages so that a crash cannot lose them; the store's own tests cover that case."""
        self.broker.router.core.open_commit.urgent = True
        self.broker.pump()

    def step(self):
        self.commit()
        self.run_services()
        self.recorder.tick()
        self.recorder.save()
        self.broker.pump()
        self.broker.store.meta |= {"clock.wall_ms": self.utc(), KEY_RECORDED: self.utc(), KEY_RUNNING: 1}

    def run_services(self):
        self.bridge.tick(self.broker.now)
        self.driver.poll_host()
        for pump in self.pumps.values():
            finish(pump.step())
        finish(self.decoding.step())
        self.broker.pump()
        for receiver in self.receivers:
            receiver.read()
        for edge in self.edges:
            edge.listen()

    def wait(self, ms=None):
        self.step()
        self.broker.now += ms or self.random.choice(
            [300, 1500, 3000, 6000][: 4 - (self.central.deaf_since is not None)]
        )
        self.broker.router.on_tick(self.broker.now)
        self.step()

    def crash(self):
        self.bridge.run(self.broker.now)
        self.commit()
        self.direct.read()
        self.central.close()
        self.broker.now += self.random.choice([500, 8000])
        self.broker.crash()
        self.start_services()
        if self.central.deaf_since is not None:
            self.central.restart()
        for one in (*self.receivers, *self.edges):
            if self.random.random() < 0.6:
                one.connect()

    # The truth

    def published(self, edge, message, queued):
        self.causes += "BIRTH" in message.topic
        if queued:
            self.old.update(set(message.values) - self.arrived)
        if "DDEATH" in message.topic and (message.topic, message.payload) not in self.stream:
            at = Pb.FromString(message.payload).timestamp
            self.deaths.append((edge.source("plc"), {at} if queued else {at, self.utc()}))
        self.arrived.update(message.values)
        self.stream.setdefault((message.topic, message.payload))

    def dies(self, edge):
        node = self.broker.router.port(BridgePort).node(f"g/{edge.name}")
        if node is not None and node.born and node.connection is not None:
            self.deaths.append((edge.name, {self.utc() + skew for skew in edge.skews}))

    # A seed

    def act(self):
        edge, receiver = (
            self.random.choice(self.edges),
            self.random.choice([*self.receivers, self.central, self.direct]),
        )
        self.broker.now += self.random.randint(1, 40)
        action = self.random.choices(*zip(*self.actions(edge, receiver), strict=True))[0]
        self.causes += action not in (edge.data, self.step)
        action()
        self.bridge.run(self.broker.now)

    def actions(self, edge, receiver):
        return [
            (edge.data, 26),
            (self.step, 8),
            (self.wait, 10),
            (edge.disconnect, 5),
            (edge.connect, 9),
            (edge.device_changes_state, 3),
            (edge.change_aliases, 3),
            (edge.births, 1),
            (edge.step_clock, 2),
            (functools.partial(self.reconfigure, edge), 0.4),
            (functools.partial(self.flood, edge), 0.02),
            (receiver.leave, 8),
            (receiver.connect, 7),
            (self.central.hang, 1),
            (self.central.restart, 1),
            (self.central.ask, 1),
            (self.crash, 2),
        ]

    def reconfigure(self, edge):
        """Change the births more times than the birth cache can hold."""
        for _ in range(10 if edge.online else 0):
            self.broker.now += 1
            edge.change_aliases()
            edge.data()

    def flood(self, edge):
        for _ in range(270):
            self.broker.now += 1
            edge.data()

    def run(self):
        for _ in range(ACTIONS):
            self.act()
        if self.central.deaf_since is not None:
            self.central.restart()
        self.settle()
        self.check()

    def settle(self):
        for _ in range(400):
            self.broker.now += 1
            for one in (*self.receivers, *self.edges):
                one.connect()
            self.wait(3000)
            if self.settled():
                self.wait(1500)
                if self.settled():
                    return
        raise AssertionError("the gateway does not catch up")

    def settled(self):
        nodes = [node for pump in self.pumps.values() for node in pump.replay.nodes.values()]
        return (
            all(edge.online for edge in self.edges)
            and all(node.live and not node.progress.backlog_length for node in nodes)
            and not self.collector.republished.unacknowledged
            and not self.collector.republished.early
            and not self.collector.republished.peer.link.inbox
            and not self.bridge._rebirths._doubts
            and not self.bridge._rebirths._rebirths.waiting
        )

    def check(self):
        assert list(self.collector.stream) == list(self.stream), "the collector's stream differs"
        lost = {name: values for name, values in self.refused.items() if values and name not in self.may_refuse}
        assert not (self.ordinary and lost), f"an ordinary plant lost {lost}"
        for name in ("uplink", "host", "decoded"):
            needless = [self.truth[value] for value in sorted(self.refused[name]) if self.is_decidable(value)]
            assert not needless, f"{name} refused {needless}, whose names are certain"
        for receiver in (*self.receivers, self.collector.republished):
            missing = self.arrived - receiver.got - self.refused.get(receiver.name, set())
            assert not missing, f"{receiver.name} lacks {[self.truth[value] for value in sorted(missing)]}"
        windows = {row["node"]: row["loss_windows"] for row in self.bridge.nodes()}
        assert not [one for node in windows.values() for one in node if one["why"] == "seq_gap"], "a false gap"
        for value in self.truth.keys() - self.arrived - self.unsent:
            source, _, _, made = self.truth[value]
            node = windows[f"g/{source.partition('/')[0]}"]
            assert any(one["from_ms"] <= made <= one["to_ms"] for one in node), f"{self.truth[value]} is lost unseen"
        current = {
            key: value
            for edge in self.edges
            for key, value in edge.current.items()
            if edge.device_alive or "/" not in key[0]
        }
        for (source, name), value in current.items():
            retained = self.broker.router.port(BridgePort).retained(
                f"uns/g/{source}{'' if '/' in source else '/_'}/{name}"
            )
            assert b'"value":%d,' % value in retained, f"the retained {source} {name} is not {value}"
        for host in (self.central, self.direct):
            for view in (host.strict.live, host.strict.last):
                assert {key: one.value for key, one in view.items()} == current, f"{host.name} has old values"
            for source, times in self.deaths:
                told = [at for name, at in host.offline if name in (source, source.partition("/")[0])]
                assert any(-100 <= at - time <= 5500 for at in told for time in times), f"{host.name}: {source} died"
