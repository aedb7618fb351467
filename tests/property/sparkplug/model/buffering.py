"""The simulated plant, with a node that needs a long time to send its buffer, and sends its births only afterwards."""

from tests.property.sparkplug.model.edge import NAMES, Edge, PahoEdge
from tests.property.sparkplug.model.two_tiers import TwoTierWorld
from tests.property.sparkplug.model.values import ValuesWorld


class BufferingEdge(PahoEdge):
    """Like MQTT.js at QoS 1, it sends its stored messages one by one, while the rest of the plant goes on. Version 4
    ``mixes`` new values in between, and version 5 keeps them for the end.
    """

    def __init__(self, world, name):
        super().__init__(world, name)
        self.mixes = self.random.random() < 0.7

    @property
    def is_flushing(self):
        return self.online and not self.born

    def connect(self):
        for _ in range(self.random.choice([0, 4, 12]) if not self.online else 0):
            self.world.broker.now += 1
            self.data()
        Edge.connect(self)

    def resume(self):
        if self.queue:
            self.transmit(self.queue.pop(0), True)
        if not self.queue:
            if self.mixes and self.naming.births and not self.world.ordinary and self.random.random() < 0.2:
                self.changes += 1  # its births will disagree with the earlier ones
            self.world.broker.now += 1
            super().births()

    def listen(self):
        if not self.is_flushing:
            return super().listen()
        self.unacknowledged = []
        self.peer.receive()  # it has not subscribed yet
        self.resume()

    def data(self):
        if not self.is_flushing:
            return super().data()
        device = "plc" if self.device_alive and self.random.random() < 0.7 else None
        self.send("DATA", device, [self.metric(device, self.random.choice(NAMES[device]))])

    def transmit(self, message, queued):
        is_new_value = self.is_flushing and not queued and "DATA" in message.topic
        if is_new_value and not self.mixes:
            self.queue.append(message)
        else:
            super().transmit(message, queued or is_new_value)

    def births(self, queue=()):
        if not self.is_flushing:
            super().births()

    def change_aliases(self):
        if not self.is_flushing:
            super().change_aliases()

    def device_changes_state(self):
        if not self.is_flushing:
            super().device_changes_state()


class BufferingWorld(ValuesWorld):
    """``forebay sparkplug republish`` waits only seconds for a birth, so it alone may refuse an ordinary buffer."""

    may_refuse = ("republish",)
    births_per_cause = 2  # births that overtook a buffer are repeated, if that buffer needs the earlier aliases

    def __init__(self, seed, ordinary):
        super().__init__(seed, ordinary)
        while not all(edge.born for edge in self.edges):  # only its own connection's first births name a buffer
            self.wait()

    def new_edge(self, name):
        return BufferingEdge(self, name)

    def actions(self, edge, receiver):
        return [*super().actions(edge, receiver), (edge.disconnect, 3), (edge.connect, 10)]

    def settled(self):
        session = self.broker.router.core.sessions.get("values")
        waits = (session is not None and session.backlog_length()) or self.decoding._position().spans
        return super().settled() and not waits and all(edge.born for edge in self.edges)

    def run(self):
        super().run()
        self.check_one_session(self.edges[0])

    def check_one_session(self, edge):
        """After one lost link, each host gets one new session, however long the buffer takes."""
        nodes = [
            node for pump in self.pumps.values() for node in pump.replay.nodes.values() if node.id.node == edge.name
        ]
        before = [node.bd_seq for node in nodes]
        self.causes += 2
        edge.data()
        self.step()
        edge.disconnect()
        self.wait(3000)
        for _ in range(16):
            self.broker.now += 1
            edge.data()
        edge.connect()
        edge.data()
        self.settle()
        self.check()
        assert [node.bd_seq for node in nodes] == [(bd_seq + 1) % 256 for bd_seq in before]


class BufferingTwoTierWorld(BufferingWorld, TwoTierWorld):
    pass
