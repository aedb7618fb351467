"""A plant with every kind of history: resends, nodes' own stores, Paho's reconnects and mapped devices."""

import functools
from unittest import mock

from gateway.broker.core.sparkplug.ingest import MAPPED_KEY
from gateway.broker.features.mapped_port import MappedNodePort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.services.mapping.reader import MappingReader
from gateway.broker.services.resend import job, waiting
from tests.property.sparkplug.model.edge import Edge, PahoEdge
from tests.property.sparkplug.model.plain import MAPPING, Plain
from tests.property.sparkplug.model.world import WINDOW_MS, World, finish


class HistoryWorld(World):
    """A third of the seeds keep the log for resends, and a quarter have a mapping. With ``starts_early``, Paho nodes
    publish before their first births.
    """

    host_rate = 100

    def __init__(self, seed, ordinary=False, starts_early=False, sets_clocks=True):
        self.starts_early, self.sets_clocks = starts_early, sets_clocks
        self.keeps_log, self.maps = seed % 3 == 0, seed // 4 % 4 == 0
        self.more_settings = (("application_log.keep_bytes", "100MiB"),) * self.keeps_log
        self.more_settings += (("mapping", MAPPING),) * self.maps
        super().__init__(seed, ordinary)
        self.plain = Plain(self)

    def new_edge(self, name):
        return self.random.choice([Edge, Edge, PahoEdge])(self, name)

    def start_services(self):
        super().start_services()
        broker, context = self.broker, self.decoding.context
        self.first_offset = broker.router.port(ResendPort).next_offset()
        if self.maps:
            context.rows = dict(broker.store.bridge)
            for key, data in context.take_rows(MAPPED_KEY).items():
                broker.router.port(MappedNodePort).restore_node(key.removeprefix(MAPPED_KEY), data, broker.now)
            self.mapping = MappingReader(context, self.settings.mapping, context.take_rows("mapping "))
            self.mapping.stream.dead_letter = functools.partial(self.dead_letter, "mapping")

    def step(self):
        if self.maps:
            self.commit()
            finish(self.mapping.step())
        super().step()

    def actions(self, edge, receiver):
        more = [(functools.partial(self.burst, edge), 0.7), (self.resend, 2 * self.keeps_log)]
        if self.maps:
            more += [(self.plain.data, 10), (self.plain.add_field, 3), (self.plain.widen, 3)]
        return [*super().actions(edge, receiver), *more]

    def burst(self, edge):
        """Make more values than the rate limit lets pass at once."""
        for _ in range(25):
            self.broker.now += 1
            edge.data()

    def resend(self, host=None):
        """Resend everything to a host, which has lost it."""
        host = host or self.random.choice([self.central, self.direct])
        self.commit()
        queues = [self.pumps[host.name].stream.client_id]
        resend = job.ResendJob(self.decoding.context, 1, queues, 0, self.utc(), self.first_offset)
        with mock.patch.object(waiting, "POLL_S", 0):
            finish(resend.run())
        assert not resend.state["error"]
        host.got = {value for value in host.got if not self.is_decidable(value, 0)}
        host.mapped.got.clear()

    def check(self):
        super().check()
        for receiver in (self.central, self.direct, self.reader):
            assert receiver.mapped.got == self.plain.truth.keys(), f"{receiver.name} lacks mapped values"
            assert receiver.mapped.live == self.plain.current, f"{receiver.name} has old mapped values"

    def run(self):
        super().run()
        host = self.random.choice([self.central, self.direct])
        while any(node.progress.stored_count for node in self.pumps[host.name].replay.nodes.values()):
            self.wait(WINDOW_MS + 1000)
        self.check_return(host)
        if self.keeps_log:
            self.check_resend(host)
        self.check()

    def check_return(self, host):
        """Check that a returning host gets one birth sequence, or two with ``in_order``."""
        for edge in self.edges:
            edge.births()
            edge.data()
        self.step()
        host.leave()
        self.step()
        host.births.clear()
        self.settle()
        expected = 1 if self.live_first[host.name] else 2
        assert all(host.births[edge.name] <= expected for edge in self.edges), f"{host.name} got {host.births} births"

    def check_resend(self, host):
        """Check that live values stay live during a resend."""
        host.births.clear()
        self.resend(host)
        for edge in self.edges:
            edge.data()
            value = len(self.truth)
            self.step()
            assert value in host.live_values, f"{host.name}: {self.truth[value]} waits for the resend"
        self.settle()
