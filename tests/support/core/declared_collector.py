"""A broker in memory with one declared collector, and a record of what was sent and received."""

from gateway.common.base.limits import Collector
from tests.support.core.core_rig import session_of
from tests.support.core.memory import MemoryBroker
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt

NEW = Collector("historian", "historian", ("line/#",), queue_qos0=True, keep_queue=True)
OLD = Collector("historian", "historian", ("line/#",))


class DeclaredCollectorRig:
    def __init__(self, collector=NEW, users=("historian",), **limits):
        self.b = MemoryBroker({})
        self.sent = {}
        self.got = {}
        self.count = 0
        self.declare(collector, users, **limits)

    def declare(self, collector, users=("historian",), **limits):
        own = self.b.limits
        own.declared = [collector] if collector else []
        own.users.passwords = set(users)
        own.users.reserved = {collector.client_id: collector.user} if collector and collector.user in users else {}
        for name, value in limits.items():
            setattr(own, name, value)
        self.b.router.reload(own, self.b.now)
        self.b.pump()

    def publish(self, topic="line/a", qos=0, count=1, version=5):
        device = TimedClient(self.b, "plc", version, persistent=False)
        for _ in range(count):
            self.count += 1
            device.publish(topic, b"%d" % self.count, qos)
            self.sent.setdefault(topic, []).append(self.count)
        for pid in device.pids(mqtt.PUBREC):
            device.link.send(mqtt.ack(mqtt.PUBREL, pid, version, None))
        device.disconnect()

    def connect(self, name="historian", version=5, user="historian", **options):
        return TimedClient(self.b, name, version, user=user, **options)

    def read(self, client):
        """Take what has arrived, and return the packet ids without acknowledging them."""
        packets, client.early = [*client.early, *client.come()], []
        publishes = [packet for packet in packets if packet.type == mqtt.PUBLISH]
        for packet in publishes:
            self.got.setdefault(packet["topic"], []).append(int(packet["payload"]))
        return [packet["pid"] for packet in publishes if packet["qos"]]

    def subscribe(self, client, *filters, qos=1):
        client.link.send(mqtt.subscribe([(name, qos) for name in filters], client.pid(), client.version))

    def unsubscribe(self, client, *filters):
        client.link.send(mqtt.unsubscribe(list(filters), client.pid(), client.version))

    def drain(self, client, seconds=1):
        for _ in range(seconds):
            while pids := self.read(client):
                client.puback(*pids)
            self.b.advance(1000)
        while pids := self.read(client):
            client.puback(*pids)

    def received(self):
        """Return the first arrival of each message, since QoS 1 may repeat one."""
        return {topic: list(dict.fromkeys(numbers)) for topic, numbers in self.got.items()}

    def row(self, name="historian"):
        row = self.b.router.session(name, self.b.now)
        assert row["matched"] == row["acknowledged"] + row["inflight"] + row["queue_messages"] + sum(
            row["drops"].values()
        )
        return row

    def waiting(self):
        return session_of(self.b, "historian").policy.unsubscribed_messages(self.b.now)
