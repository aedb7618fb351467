"""Devices that have kept one reading a second during an outage, and now send them all."""

import contextlib
import functools
import json
import random
import socket
import threading

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.senders import MosquittoPub, MqttJs, Paho, PahoJava

TAGS = [f"tag{number}" for number in range(8)]
VARIANTS = 7  # of the readings; more would only take longer to make
PING = b"\xc0\0"
LIBRARIES = (Paho, MqttJs, PahoJava, MosquittoPub)
KEEP_ALIVES_S = (10, 60)


@functools.cache
def readings(variant, count, until_ms):
    """Return the time and the values of each reading."""
    noise = random.Random(variant).random
    return [(until_ms - 1000 * (count - at), [round(50 + 9 * noise(), 2) for _ in TAGS]) for at in range(count)]


@functools.cache
def json_payloads(variant, count, until_ms):
    documents = (
        {"timestamp": at, **dict(zip(TAGS, values, strict=True))} for at, values in readings(variant, count, until_ms)
    )
    return [json.dumps(document, separators=(",", ":")).encode() for document in documents]


@functools.cache
def sparkplug_payloads(variant, count, until_ms):
    """Return a birth, and then the readings as history."""
    born = [Metric(tag, alias, until_ms, DataType.Double, 0.0) for alias, tag in enumerate(TAGS, 1)]
    payloads = [encode(Payload(until_ms, [Metric("bdSeq", None, until_ms, DataType.Int64, 0), *born], seq=0))]
    for seq, (at, values) in enumerate(readings(variant, count, until_ms), 1):
        metrics = [
            Metric(None, alias, at, DataType.Double, value, is_historical=True) for alias, value in enumerate(values, 1)
        ]
        payloads.append(encode(Payload(until_ms, metrics, seq=seq % 256)))
    return payloads


class Device:
    """``closes`` counts the connections that have ended before ``stop``."""

    def __init__(self, number, qos, keep_alive_s, count, until_ms):
        self.name, self.qos, self.keep_alive_s = f"dev{number}", qos, keep_alive_s
        self.topic = f"plant/{self.name}/data"
        self.buffer = (number % VARIANTS, count, until_ms)
        self.prepare()

    @property
    def kind(self):
        return type(self).__name__

    def prepare(self):
        self.payloads = json_payloads(*self.buffer)

    def sum_of_values(self):
        return sum(sum(values) for _, values in readings(*self.buffer))


class Firmware(Device):
    """Writes its whole buffer to the socket, and pings only after that."""

    closes = 0

    def packets(self):
        for at, payload in enumerate(self.payloads):
            yield mqtt.publish(self.topic, payload, self.qos, pid=at % 65_535 + 1)

    def prepare(self):
        super().prepare()
        self._data = b"".join(self.packets())

    def start(self, port):
        self._socket, self._is_stopped = socket.create_connection(("127.0.0.1", port)), False
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self):
        with contextlib.suppress(OSError):
            self._socket.sendall(mqtt.connect(self.name, keepalive=self.keep_alive_s))
            self._socket.recv(4)
            self._socket.sendall(self._data)
            self._socket.settimeout(self.keep_alive_s / 2)
            while True:
                try:
                    if not self._socket.recv(65_536):
                        break
                except TimeoutError:
                    with contextlib.suppress(TimeoutError):
                        self._socket.sendall(PING)
        self.closes += not self._is_stopped

    def stop(self):
        self._is_stopped = True
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


class SparkplugNode(Firmware):
    def packets(self):
        birth, *history = sparkplug_payloads(*self.buffer)
        yield mqtt.publish(f"spBv1.0/plant/NBIRTH/{self.name}", birth)
        for payload in history:
            yield mqtt.publish(f"spBv1.0/plant/NDATA/{self.name}", payload)


class RealClient(Device):
    def __init__(self, library, *arguments):
        self._library = library
        super().__init__(*arguments)

    @property
    def kind(self):
        return self._library.__name__

    @property
    def closes(self):
        return self._sender.closes

    def start(self, port):
        self._sender = self._library(port, self.name, self.topic, self.qos, self.keep_alive_s)
        self._sender.send(self.payloads)

    def stop(self):
        self._sender.stop()


def devices_of(count, messages, until_ms):
    """Return four of each real client, and firmware for the rest. Each has either QoS and either keep alive."""
    found = []
    for number in range(count):
        arguments = (number, number % 2, KEEP_ALIVES_S[number // 2 % 2], messages, until_ms)
        if number // 4 < len(LIBRARIES):
            found.append(RealClient(LIBRARIES[number // 4], *arguments))
        else:
            found.append((Firmware, Firmware, SparkplugNode)[number % 3](*arguments))
    return found
