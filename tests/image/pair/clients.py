"""MQTT clients that know one address, and reconnect to it. Each runs in a thread during a ``with`` block."""

import json
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.image.pair.cards import DEVICE, PASSWORD
from tests.image.pair.network import FLOATING
from tests.image.pair.progress import STEP_S, now_ms, wait_until
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.sparkplug.replay_rig import Source, StrictHost

ANSWER_S = 30
LOGIN_S = 240  # an emulated box is slow to check passwords, and a retry would only add to its work
PERIOD_S = 0.5


class Client:
    def __init__(self, side, name, user=DEVICE, password=PASSWORD, address=FLOATING, tls=None):
        self.name = name
        self.error = None  # which ended the latest connection
        self._side, self._user, self._password, self._address, self._tls = side, user, password, address, tls
        self._stopping = threading.Event()

    def __enter__(self):
        self._stopping.clear()
        self._thread = ThreadPoolExecutor(1)
        self._outcome = self._thread.submit(self._run)
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._thread.shutdown()
        self._outcome.result()

    def _run(self):
        with self._side.inside():
            while not self._stopping.is_set():
                try:
                    self._session()
                except (OSError, mqtt.WireError) as error:
                    self.error = error
                    self._stopping.wait(1)

    def _session(self):
        raise NotImplementedError

    @contextmanager
    def _connect(self, clean=True, will=None):
        sock = socket.create_connection((self._address, 8883 if self._tls else 1883), 3)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # to notice a box that dies during the login
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
            sock.setsockopt(socket.IPPROTO_TCP, option, 5)
        sock.settimeout(LOGIN_S)
        if self._tls:
            sock = self._tls.wrap_socket(sock, server_hostname=self._address)
        with Wire(sock, timeout=ANSWER_S) as wire:
            wire.send(mqtt.connect(self.name, 4, clean, 60, will, (), self._user, self._password))
            wire.connack = wire.expect(mqtt.CONNACK, LOGIN_S, code=0)
            yield wire
            wire.disconnect()

    def _messages(self, wire):
        while not self._stopping.is_set():
            try:
                packet = wire.read_packet(2)
            except TimeoutError:
                wire.ping()
                continue
            if packet is None:
                raise ConnectionResetError
            yield packet
            wire.settle(packet)


class Device(Client):
    """Sends dated, numbered values at QoS 0 and 1 in turn. It repeats none, so only the gateway can save them."""

    def __init__(self, side, name, **options):
        super().__init__(side, name, **options)
        self.topic = f"plant/{name}"
        self.sent = {}  # the time of each value
        self.acknowledged = []

    def _session(self):
        with self._connect() as wire:
            while not self._stopping.wait(PERIOD_S - time.monotonic() % PERIOD_S):
                value = len(self.sent)
                self.sent[value] = now_ms()
                payload = json.dumps({"timestamp": self.sent[value], "count": value}).encode()
                if value % 2:
                    wire.publish_done(self.topic, payload)
                    self.acknowledged.append(value)
                else:
                    wire.publish(self.topic, payload)

    def expect_service(self, count=5, timeout_s=STEP_S):
        goal = len(self.acknowledged) + count
        what = f"{count} more values of {self.topic} are acknowledged"
        wait_until(what, lambda: len(self.acknowledged) >= goal, timeout_s, 0.2, lambda: self.error)


class Collector(Client):
    """Subscribes only once, so it depends on its session."""

    def __init__(self, side, name, **options):
        super().__init__(side, name, **options)
        self.is_subscribed = False
        self.received = []

    def _session(self):
        with self._connect(clean=False) as wire:
            if self.is_subscribed:
                assert wire.connack["present"], "the collector's session is lost"
            else:
                assert wire.subscribe(f"plant/{self.name}/#", qos=1) == [1]
                self.is_subscribed = True
            for packet in self._messages(wire):
                self.received.append((packet["topic"], json.loads(packet["payload"])["count"]))

    def expect_acknowledged(self, device):
        expected = {(device.topic, value) for value in list(device.acknowledged)}
        assert expected

        def missing():
            return sorted(expected - set(self.received))

        what = f"the collector has all {len(expected)} of {device.topic}"
        wait_until(what, lambda: not missing(), explain=lambda: (self.error, missing()))


class SparkplugNode(Client):
    """Publishes at QoS 1, which shows the values that the gateway has taken on."""

    def __init__(self, side, name):
        super().__init__(side, name)
        self.acknowledged = []
        self._source = Source(name, None, now_ms)

    def _session(self):
        source = self._source
        source.bd_seq = (source.bd_seq + 1) % 256
        with self._connect(will=mqtt.Will(*source.will(), qos=1)) as wire:
            source.publish = wire.publish_done
            source.births()
            while not self._stopping.wait(1):
                source.data()
                self.acknowledged.append(source.made[-1])
            source.death(None)


class SparkplugHost(Client):
    """A primary host that fails on data without a birth or out of sequence."""

    def __init__(self, side, name, password):
        super().__init__(side, name, name, password)
        self.received = set()
        self.view = StrictHost()  # of the current connection

    def _session(self):
        self.view = StrictHost()
        topic, at = f"spBv1.0/STATE/{self.name}", now_ms()
        offline, online = (json.dumps({"online": state, "timestamp": at}).encode() for state in (False, True))
        with self._connect(will=mqtt.Will(topic, offline, qos=1, retain=True)) as wire:
            wire.subscribe("spBv1.0/#", qos=1)
            wire.publish_done(topic, online, retain=True)
            for packet in self._messages(wire):
                if packet["topic"] != topic and "CMD/" not in packet["topic"]:
                    self.view.take(packet["topic"], packet["payload"])
                    self.received |= self.view.got
