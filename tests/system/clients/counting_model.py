"""Models of two edge nodes that depart from the specification: NAME PORT. They count, and print each value.

- ``nodered`` behaves as node-red-contrib-mqtt-sparkplug-plus 2.1.11. It keeps its bdSeq, and after a reconnect answers
  each rebirth request twice, each time with an NDEATH first.
- ``proto3`` omits every number that is 0, as Eclipse Tahu's C# classes do. It is fast, so that its seq wraps.
"""

import json
import secrets
import sys
import threading
import time

import paho.mqtt.client as paho

from tests.support.sparkplug.spb_bytes import chunk, metric, number, payload

NAME, PORT = sys.argv[1], int(sys.argv[2])
REBIRTH = chunk(1, b"Node Control/Rebirth") + number(4, 11) + number(14, 0)


def now() -> int:
    return time.time_ns() // 1_000_000


class Node:
    def __init__(self) -> None:
        self.count = self.seq = self.bd_seq = self.connects = 0
        self.is_born = False
        self.lock = threading.RLock()
        client_id = f"mqtt_{secrets.token_hex(4)}" if NAME == "nodered" else NAME
        self.client = paho.Client(paho.CallbackAPIVersion.VERSION2, client_id)
        self.client.on_connect, self.client.on_message = self.connected, self.asked
        self.client.on_disconnect = self.disconnected
        self.client.reconnect_delay_set(1, 2)
        self.set_will()
        self.client.connect("127.0.0.1", PORT)
        self.client.loop_start()

    def death(self) -> tuple[str, bytes]:
        return f"spBv1.0/Plant/NDEATH/{NAME}", payload(metric("bdSeq", self.bd_seq), time=now())

    def set_will(self) -> None:
        self.client.will_set(*self.death())

    def connected(self, *_: object) -> None:
        self.connects += 1
        self.client.subscribe(f"spBv1.0/Plant/NCMD/{NAME}")
        self.births()

    def disconnected(self, *_: object) -> None:
        self.is_born = False
        if NAME == "proto3":
            self.bd_seq = (self.bd_seq + 1) % 256
            self.set_will()

    def asked(self, *_: object) -> None:
        with self.lock:
            for _answer in range(min(self.connects, 2) if NAME == "nodered" else 1):
                if NAME == "nodered":
                    self.client.publish(*self.death())
                self.births()

    def births(self) -> None:
        with self.lock:
            self.seq = 0
            self.say(f"NBIRTH/{NAME}", now(), metric("bdSeq", self.bd_seq), REBIRTH)
            self.say(f"DBIRTH/{NAME}/plc", now(), metric("Counter", self.count))
            self.is_born = True

    def say(self, topic: str, at: int, *metrics: bytes) -> None:
        seq = None if NAME == "proto3" and self.seq == 0 else self.seq
        self.client.publish(f"spBv1.0/Plant/{topic}", payload(*metrics, time=at, seq=seq))
        self.seq = (self.seq + 1) % 256

    def count_up(self) -> None:
        with self.lock:
            self.count, at = self.count + 1, now()
            print(json.dumps({"event": "published", "timestamp": at, "value": self.count}), flush=True)
            if self.is_born:
                self.say(f"DDATA/{NAME}/plc", at, metric("Counter", self.count))


node = Node()
while not node.is_born:
    time.sleep(0.1)
while True:
    time.sleep(0.02 if NAME == "proto3" else 0.1)
    node.count_up()
