"""The QoS 1 and 2 messages that each client has just sent, by which its retransmissions are recognised.

A record belongs to a client id and not to a session, because many libraries also retransmit after a clean start. It
keeps no payload, only a checksum and what the gateway has decided at the first arrival. inbound/repeats.py has the
rules. Times are UTC ms.
"""

from base64 import b64decode, b64encode
from struct import Struct
from typing import Any, Final, NamedTuple, final

from mypy_extensions import i64

BYTES_MAX: Final = 4_194_304  # of all clients: about 180,000 messages
MESSAGES_MAX: Final = 32_768  # of one client; half of the packet ids
CLIENTS_MAX: Final = 20_000

_KEY: Final = Struct("<HI")  # packet id and checksum
_ENTRY: Final = Struct("<HIqBq")  # the key, arrival time, clock state and log offset
_ENTRY_BYTES: Final = 23
_DECISIONS_OVERHEAD_BYTES: Final = 150


class FirstArrival(NamedTuple):
    utc_ms: int
    clock_state: int
    offset: int  # 0 = it is not in the log
    decisions: bytes  # the properties that the converter has added


@final
class Publishes:
    """The recent messages of one client, the oldest first. A *position* is the index of a message among them."""

    def __init__(self, has_unknown_past: bool) -> None:
        self.entries = bytearray()
        self.decisions: dict[bytes, bytes] = {}  # by entry, for the few messages that have any
        self.size: i64 = 0  # in bytes
        self.last_id: i64 = 0
        self.has_wrapped: bool = False  # its packet ids have last begun again within a connection, so by no restart
        self.new_after_wrap: list[int] = []  # the checksums of the low ids since then, unless it had sent them before
        self.connections: int = 0  # clients without an id of their own share a record
        self.was_cut: bool = False  # its last connection has ended without a DISCONNECT
        self.sets_dup: bool = False  # it has sent a message with the DUP flag
        self.has_unknown_past = has_unknown_past  # it may retransmit messages that arrived before this record began

    def count(self) -> int:
        return len(self.entries) // _ENTRY_BYTES

    def position_of(self, packet_id: int, checksum: int) -> int:
        """Return the position of the newest such message, or -1."""
        key = _KEY.pack(packet_id, checksum)
        at = self.entries.rfind(key)
        while at > 0 and at % _ENTRY_BYTES != 0:
            at = self.entries.rfind(key, 0, at + len(key) - 1)
        return at // _ENTRY_BYTES

    def count_of(self, checksum: int) -> int:
        """Count the messages with this checksum. Other bytes of an entry add to that by rare chance."""
        return self.entries.count(checksum.to_bytes(4, "little"))

    def packet_id_at(self, position: int) -> int:
        """Return 0 if there is no such position."""
        if not 0 <= position < self.count():
            return 0
        return int(_KEY.unpack_from(self.entries, position * _ENTRY_BYTES)[0])

    def first_arrival_at(self, position: int) -> FirstArrival:
        entry = self._entry_at(position)
        _packet_id, _checksum, utc_ms, clock_state, offset = _ENTRY.unpack(entry)
        return FirstArrival(utc_ms, clock_state, offset, self.decisions.get(entry, b""))

    def count_before(self, utc_ms: int) -> int:
        """Count the messages that arrived before this time."""
        low, high = 0, self.count()
        while low < high:
            middle = (low + high) // 2
            if self.first_arrival_at(middle).utc_ms < utc_ms:
                low = middle + 1
            else:
                high = middle
        return low

    def forget_oldest(self, count: int) -> int:
        """Return the bytes that this frees."""
        freed = count * _ENTRY_BYTES
        if self.decisions:
            for position in range(count):
                freed += _size_of(self.decisions.pop(self._entry_at(position), b""))
        del self.entries[: count * _ENTRY_BYTES]
        self.size -= freed
        return freed

    def _entry_at(self, position: int) -> bytes:
        return bytes(self.entries[position * _ENTRY_BYTES : (position + 1) * _ENTRY_BYTES])


@final
class RecentPublishes:
    def __init__(self, bytes_max: int = BYTES_MAX, clients_max: int = CLIENTS_MAX) -> None:
        self.by_client: dict[str, Publishes] = {}
        self.size: i64 = 0
        self.is_complete: bool = True  # no crash has lost the records of an earlier run
        self._offline: dict[str, bool] = {}  # the client that left first comes first
        self._bytes_max: i64 = bytes_max
        self._clients_max = clients_max

    def open(self, client: str) -> Publishes:
        """Return the record of a client that begins to publish on a connection."""
        publishes = self.by_client.get(client)
        if publishes is None:
            publishes = self.by_client[client] = Publishes(has_unknown_past=not self.is_complete)
        publishes.connections += 1
        self._offline.pop(client, False)
        return publishes

    def close(self, client: str, may_retransmit: bool) -> None:
        publishes = self.by_client[client]
        publishes.connections -= 1
        if publishes.connections > 0:
            return
        if not may_retransmit:
            self._forget(client)
            return
        self._offline[client] = True
        if len(self._offline) > self._clients_max:
            self._forget(next(iter(self._offline)))

    def add(
        self,
        publishes: Publishes,
        packet_id: i64,
        checksum: int,
        utc_ms: i64,
        clock_state: i64,
        offset: i64,
        decisions: bytes,
    ) -> None:
        entry = _ENTRY.pack(packet_id, checksum, utc_ms, clock_state, offset)
        publishes.entries += entry
        publishes.last_id = packet_id
        size: i64 = _ENTRY_BYTES
        if len(decisions) > 0:
            publishes.decisions[entry] = decisions
            size += _size_of(decisions)
        publishes.size += size
        self.size += size
        if publishes.size > MESSAGES_MAX * _ENTRY_BYTES:
            self.size -= publishes.forget_oldest(publishes.count() // 2)
        if self.size > self._bytes_max:
            self._shrink()

    def forget_before(self, publishes: Publishes, utc_ms: int) -> None:
        self.size -= publishes.forget_oldest(publishes.count_before(utc_ms))

    def _shrink(self) -> None:
        """Take from the clients that have most, so that a flood displaces nobody else's messages."""
        kept = MESSAGES_MAX
        while 4 * self.size > 3 * self._bytes_max:
            kept //= 2
            for publishes in self.by_client.values():
                if publishes.count() > kept:
                    self.size -= publishes.forget_oldest(publishes.count() - kept)

    def _forget(self, client: str) -> None:
        self._offline.pop(client, False)
        self.size -= self.by_client.pop(client).size

    def described(self) -> list[list[Any]]:
        """Return the records as JSON values, for a normal restart."""
        clients: list[list[Any]] = []
        for client, publishes in self.by_client.items():
            decisions = [[entry.hex(), added.hex()] for entry, added in publishes.decisions.items()]
            was_cut = publishes.was_cut or publishes.connections > 0
            clients.append([client, was_cut, publishes.sets_dup, b64encode(publishes.entries).decode(), decisions])
        return clients

    def restore(self, clients: list[list[Any]]) -> None:
        """Take the result of ``described``. A client that has published since the start stays as it is."""
        for client, was_cut, sets_dup, entries, decisions in clients:
            if client in self.by_client:
                continue
            publishes = self.by_client[client] = Publishes(has_unknown_past=False)
            publishes.was_cut = was_cut
            publishes.sets_dup = sets_dup
            publishes.entries = bytearray(b64decode(entries))
            publishes.decisions = {bytes.fromhex(entry): bytes.fromhex(added) for entry, added in decisions}
            publishes.last_id = publishes.packet_id_at(publishes.count() - 1)
            publishes.size = len(publishes.entries) + sum([_size_of(added) for added in publishes.decisions.values()])
            self.size += publishes.size
            self._offline[client] = True
        self.is_complete = True


@final
class Publishing:
    """What one connection has published so far."""

    def __init__(self, client: str, has_own_id: bool, publishes: Publishes, began_at: i64) -> None:
        self.client = client  # the key of its record
        self.has_own_id = has_own_id
        self.publishes = publishes
        self.began_at = began_at  # monotonic ms of its first message
        self.messages: i64 = 0  # of QoS 1 and 2
        self.went_back: i64 = 0  # by so many messages, if its last one was a retransmission
        self.has_sent_new: bool = False  # retransmissions come first, so they are over


def _size_of(decisions: bytes) -> int:
    return len(decisions) + _DECISIONS_OVERHEAD_BYTES if decisions else 0
