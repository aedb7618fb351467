"""A scripted edge node with aliases that sends its buffer before its births, with a break in its sequence."""

import time

from tests.property.sparkplug.model.peer import Peer
from tests.support.mqtt.wire import Wire
from tests.support.sparkplug.replay_rig import Source

AGE_MS = 60_000  # of buffered values


class BufferingNode:
    """``connect`` returns a function that publishes at QoS 1, and one that breaks the connection."""

    def __init__(self, name, connect, clock):
        self._connect, self._buffered_at, self._last_buffered_at = connect, 0, 0
        self.clock_ahead_ms = 0
        self._clock = lambda: clock() + self.clock_ahead_ms
        publish, self.disconnect = connect()
        self.source = Source(name, publish, lambda: self._buffered_at or self._clock())
        self._is_in_sequence = True

    @classmethod
    def in_memory(cls, broker, name):
        def connect():
            peer = Peer(broker, name, f"spBv1.0/g/NCMD/{name}")
            return lambda topic, payload: peer.publish(topic, payload, 1), peer.link.close

        return cls(name, connect, lambda: broker.now + broker.utc_offset_ms)

    @classmethod
    def at_port(cls, port, name):
        def connect():
            wire = Wire.connect(port, name, keepalive=0, timeout=60)
            return wire.publish_done, wire.close

        return cls(name, connect, lambda: time.time_ns() // 1_000_000)

    def reconnect(self):
        self.disconnect()
        self.source.publish, self.disconnect = self._connect()

    def births(self):
        """Return the name and the number of each value."""
        before, self._is_in_sequence = len(self.source.made), True
        self.source.births()
        return self._made_since(before)

    def buffer(self, count, device="plc", step_ms=1):
        """Send old values, and return them like ``births``. Without a step, they have the time of the last one."""
        before = len(self.source.made)
        if self._is_in_sequence:
            self.source._seq = (self.source._seq + 100) % 256
            self._is_in_sequence = False
        self._buffered_at = max(self._clock() - AGE_MS if step_ms else 0, self._last_buffered_at)
        for _ in range(count):
            self._buffered_at += step_ms
            self.source.data(device)
        self._last_buffered_at, self._buffered_at = self._buffered_at, 0
        return self._made_since(before)

    def new_value(self):
        self.source.data()
        return self._made_since(-1)

    def _made_since(self, index):
        return [(value.name, value.value) for value in self.source.made[index:]]
