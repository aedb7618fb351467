"""Write mosquitto.db in formats and for architectures that the installed mosquitto cannot produce."""

import struct
from typing import Literal

NEVER = 0xFFFFFFFF


class Writer:
    """Writes a mosquitto.db file. ``padding`` is False for 32-bit x86, which aligns 64-bit fields to 4 bytes."""

    def __init__(self, version: int = 6, order: Literal["little", "big"] = "little", padding: bool = True) -> None:
        self.version, self.order, self.padding = version, order, bytes(4 * padding)
        self.data = b"\x00\xb5\x00mosquitto db" + struct.pack(">II", 0, version)
        last = self._native(1000)
        self._chunk(1, last + b"\1\x08\0\0" + self.padding if version >= 5 else b"\1\x08" + last)

    def _native(self, number: int) -> bytes:
        return number.to_bytes(8, self.order)

    def _chunk(self, kind: int, body: bytes) -> None:
        self.data += struct.pack(">II" if self.version >= 5 else ">HI", kind, len(body)) + body

    def message(self, number: int, topic: str, payload: bytes, expires: int = 0, props: bytes = b"") -> None:
        if self.version >= 5:
            sizes = struct.pack(">IHHHHHBB", len(payload), 0, 3, 0, len(topic), 1883, 1, 0)
            tail = bytes([len(props)]) + props if props else b""
            body = self._native(expires) + sizes + b"plc" + topic.encode() + payload + tail
        else:
            source = _text("plc") + (_text("ann") + b"\x07\x5b" if self.version == 4 else b"")
            body = source + bytes(4) + _text(topic) + struct.pack(">BBI", 1, 0, len(payload)) + payload
        self._chunk(2, self._native(number) + body)

    def client(self, name: str, user: str = "", expiry_s: int = NEVER, expires: int = 0) -> None:
        if self.version < 5:
            self._chunk(6, _text(name) + b"\0\7" + bytes(4) + self.padding)
            return
        body = self._native(expires) + struct.pack(">IHH", expiry_s, 7, len(name))
        if self.version == 6:
            body += struct.pack(">HH", 0, len(user)) + self.padding + name.encode() + user.encode()
        self._chunk(6, body if self.version == 6 else body + name.encode())

    def delivery(self, name: str, number: int, qos: int = 1, state: int = 11, direction: int = 1) -> None:
        if self.version >= 5:
            fixed = struct.pack(">HHBBBB", number, len(name), qos, state, 0, direction)
            self._chunk(3, self._native(number) + fixed + name.encode())
        else:
            fixed = struct.pack(">HBBBBB", number, qos, 0, direction, state, 0)
            self._chunk(3, _text(name) + self._native(number) + fixed)

    def retained(self, number: int) -> None:
        self._chunk(4, self._native(number))

    def subscription(self, name: str, filter: str, qos: int = 1) -> None:
        if self.version >= 5:
            self._chunk(5, struct.pack(">IHHBBxx", 0, len(name), len(filter), qos, 0) + (name + filter).encode())
        else:
            self._chunk(5, _text(name) + _text(filter) + bytes([qos]))


def _text(text: str) -> bytes:
    return struct.pack(">H", len(text)) + text.encode()


def sample(version: int = 6, order: Literal["little", "big"] = "little", padding: bool = True) -> bytes:
    """Build a database with one session that has a subscription and a message in each state, and one
    retained message.
    """
    writer = Writer(version, order, padding)
    for number in range(1, 6):
        writer.message(number, f"line/{number}", b"value", expires=4_000_000_000, props=b"\x03\0\4json")
    writer.client("historian", "ann")
    writer.delivery("historian", 4, qos=2, state=7, direction=0)
    writer.delivery("historian", 1, qos=2, state=9)
    writer.delivery("historian", 2, qos=2, state=5)
    writer.delivery("historian", 3)
    writer.subscription("historian", "line/#")
    writer.retained(5)
    return writer.data
