"""The signed datagrams in which the boxes tell each other their state.

The boxes run different releases during an update, so unknown keys are ignored, and a new one needs a default.
"""

import contextlib
import hmac
import json
import math
import socket
from typing import Final, NamedTuple, final

from gateway.appliance.pair.link import PEER_PORT, Ends
from gateway.appliance.pair.rules import Condition, Peer, Phase

INTERVAL_S: Final = 0.5
_SIGNATURE_BYTES: Final = 32
_DATAGRAM_BYTES: Final = 8192
_BURST_MAX: Final = 1000  # datagrams that are read at once


class Heartbeat(NamedTuple):
    boot_id: str
    hostname: str
    version: str
    may_change_version: bool
    volume_id: str
    volume_bytes: int  # 0 unless its disk is whole
    partition_bytes: int
    phase: str
    priority: int
    has_address: bool
    has_cable: bool
    has_disk: bool
    failure: str  # a recent one
    is_split: bool
    rescue_error: str
    equal_at_ms: int
    clock_ms: int
    clock_is_valid: bool
    broker_answers: bool = True
    is_on_trial: bool = False

    def as_peer(self) -> Peer:
        condition = Condition(self.has_address, self.has_cable, not self.failure, was_mirror=self.equal_at_ms > 0)
        return Peer(self.boot_id, Phase(self.phase), self.priority, condition)


def encode(beat: Heartbeat, key: bytes) -> bytes:
    body = json.dumps(beat._asdict()).encode()
    return hmac.digest(key, body, "sha256") + body


def decode(datagram: bytes, key: bytes) -> Heartbeat | None:
    """Return None if it was not signed with this key."""
    signature, body = datagram[:_SIGNATURE_BYTES], datagram[_SIGNATURE_BYTES:]
    if not hmac.compare_digest(signature, hmac.digest(key, body, "sha256")):
        return None
    return Heartbeat(**{name: value for name, value in json.loads(body).items() if name in Heartbeat._fields})


def refusal(own: Heartbeat, other: Heartbeat) -> str:
    """Return why these disks must not be joined, or ""."""
    if own.volume_id and other.volume_id and own.volume_id != other.volume_id:
        return "the box on the link has the data of another pair: a spare must be freshly flashed"
    for box in (own, other):
        if box.has_disk and box.partition_bytes < max(own.volume_bytes, other.volume_bytes):
            return f"the disk of {box.hostname} is too small: it needs the size of the other"
    return ""


def bound_socket(ends: Ends, kind: socket.SocketKind) -> socket.socket:
    """Return a non-blocking socket on the link, whose port need not be up yet."""
    ip_freebind = 15
    sock = socket.socket(socket.AF_INET, kind)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.setsockopt(socket.IPPROTO_IP, ip_freebind, 1)
    sock.bind((ends.own, PEER_PORT))
    sock.setblocking(False)
    return sock


@final
class Heartbeats:
    """Sends this box's heartbeats, and keeps the last one of the other."""

    def __init__(self, ends: Ends) -> None:
        self._socket = bound_socket(ends, socket.SOCK_DGRAM)
        self._other = (ends.other, PEER_PORT)
        # a key for each direction, so that a box does not take its own echo for the other
        self._own_key = ends.key_for(f"heartbeat of {ends.own}")
        self._other_key = ends.key_for(f"heartbeat of {ends.other}")
        self._last: Heartbeat | None = None
        self._heard_at = self._refused_at = -math.inf
        self._refusal = ""

    def fileno(self) -> int:
        return self._socket.fileno()

    def send(self, own: Heartbeat) -> None:
        with contextlib.suppress(OSError):  # no cable
            self._socket.sendto(encode(own, self._own_key), self._other)

    def receive(self, own: Heartbeat, now: float) -> None:
        for _ in range(_BURST_MAX):
            try:
                beat = decode(self._socket.recv(_DATAGRAM_BYTES), self._other_key)
            except OSError:
                return
            if beat is None:
                reason = "the box on the link belongs to another pair: its setup file has another password or address"
            else:
                reason = refusal(own, beat)
            if reason:
                self._refusal, self._refused_at = reason, now
            else:
                self._last, self._heard_at = beat, now

    def heard_since(self, time: float) -> Heartbeat | None:
        return self._last if self._heard_at >= time else None

    def refusal_since(self, time: float) -> str:
        return self._refusal if self._refused_at >= time else ""
