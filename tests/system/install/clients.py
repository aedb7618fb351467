"""Clients that show whether a restart loses a message or refuses a connection."""

import socket
import threading
import time

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire

FOREVER = [(mqtt.SESSION_EXPIRY, 0xFFFFFFFF)]


class Queue:
    """An offline session that queues messages. ``check`` reads all acknowledged ones in order."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._kept: list[bytes] = []

    def open(self) -> None:
        with Wire.connect(self._port, "reader", 5, props=FOREVER) as wire:
            assert wire.subscribe("kept", qos=1) == [1]

    def publish(self, text: bytes) -> None:
        with Wire.connect(self._port, "writer", 5) as wire:
            wire.publish_done("kept", text)
        self._kept.append(text)

    def check(self) -> None:
        with Wire.connect(self._port, "reader", 5, clean=False, props=FOREVER, present=1) as wire:
            assert [packet["payload"] for packet in wire.take(len(self._kept))] == self._kept


class Knocking(threading.Thread):
    """Connects repeatedly. Each attempt must get its CONNACK, however late."""

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self.came_in = 0
        self.refused: list[str] = []
        self.cut: list[str] = []
        self.longest_s = 0.0
        self._port = port
        self._ended = threading.Event()

    def __enter__(self) -> Knocking:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self.join()

    def run(self) -> None:
        while not self._ended.is_set():
            begun = time.monotonic()
            try:
                sock = socket.create_connection(("127.0.0.1", self._port), 30)
            except OSError as error:
                self.refused.append(str(error))
                continue
            with Wire(sock, 5, 30) as wire:
                try:
                    wire.send(mqtt.connect("", 5))
                    wire.expect(mqtt.CONNACK, code=0)
                    self.came_in += 1
                except (OSError, AssertionError) as error:  # the broker that had accepted it went away
                    self.cut.append(str(error))
            self.longest_s = max(self.longest_s, time.monotonic() - begun)
