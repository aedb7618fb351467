"""Per-client history for ``forebay doctor``, kept after the client disconnects.

It is updated at CONNECT, SUBSCRIBE, disconnect and on route cache misses. A PUBLISH on a cached route is only counted.
A route is the cached list of a topic's subscribers. Sizes and expiries are therefore only samples.

The records are only in RAM, and do not affect delivery. Clients choose their ids and topics freely, so every collection
here needs a limit. Times are monotonic ms.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.common.base.loop_prevention import ORIGIN
from gateway.mqtt.packets import V5, Connect, Publish

ASSIGNED_PREFIX: Final = "auto-"  # of the ids that the broker gives to clients without one
CLIENTS_MAX: Final = 4096  # the least recently connected are evicted
# limits on recorded topics and filters, which clients can invent freely
NAMES_MAX: Final = 200  # per client
NAMES_MIN: Final = 5  # each client may record this many, however many clients there are
NAMES_ALL: Final = 20_000  # shared by all; names already recorded stay
NAME_CHARS_MAX: Final = 256
TAKEOVER_MS: Final = 60_000
TAKEOVERS_KEPT_MS: Final = 900_000  # after so long without a takeover, the earlier ones are forgotten
OVERLAP_MS: Final = 120_000  # for which a main and a failover collector may both run
RATE_MS: Final = 15_000  # a rate is that of the last one to two such periods
REJECTION_MS: Final = 300_000  # how long a rejected packet is remembered

# bits of a topic: the QoS at which it was published
AT_QOS: Final = (1, 2, 4)
DENIED: Final = 8  # the last attempt was not allowed


@final
class ClientHistory:
    """The history of one client id. ``expiry_s`` is -1 if the client requested no session expiry."""

    def __init__(self, client_id: str) -> None:
        self.client_id = client_id
        self.peer: str = ""
        self.user: str = ""
        self.version: int = 0
        self.assigned: bool = False  # the broker assigned the id
        self.is_gateway: bool = False  # it has announced itself as the uplink of another Forebay gateway
        self.clean: bool = False
        self.keep_alive_s: int = 0
        self.expiry_s: int = -1
        self.max_packet: int = 0
        self.connected_at: i64 = 0
        self.left_at: i64 = 0  # 0 = it is connected
        # ``Session.routed_count`` at the last connect or disconnect, plus resent copies since
        self.routed_count: i64 = 0
        self.connects: int = 0
        self.takeovers: int = 0  # takeovers of a connection younger than TAKEOVER_MS
        self.taken_at: i64 = 0
        self.takeover_address: str = ""  # address of the last such connection
        self.overlap_since: i64 = 0  # the first and the last of a run of takeovers by a failover pair
        self.overlap_until: i64 = 0
        self.timeouts: int = 0  # keep-alive timeouts, which timers.py counts
        self.rejections: int = 0  # connections in a row that were closed for this reason:
        self.rejection: str = ""
        self.rejected_at: i64 = 0
        self.stuck_offset: i64 = 0  # the oldest unacknowledged message at the last disconnect
        self.stuck_ends: int = 0  # disconnects in a row at which it was that
        self.suback_codes: dict[str, int] | None = None  # filter -> SUBACK code, for this connection
        self.suback_codes_truncated: bool = False  # ``suback_codes`` is truncated
        self.topics: dict[str, int] | None = None  # published, with the bits of their QoS
        self.topics_truncated: bool = False  # ``topics`` is truncated
        self._earlier_topics: set[str] | None = None  # those that it has not published since it connected
        self.message_expiry_s: int = -1  # the shortest seen
        self.expiries: dict[str, int] | None = None  # the shortest expiry of each topic that had one
        self.largest: int = 0  # frame size in bytes
        self.messages: i64 = 0  # published
        self._period_start: i64 = 0
        self._period_messages: i64 = 0  # ``messages`` at that time
        self._earlier_start: i64 = 0  # the same for the period before
        self._earlier_messages: i64 = 0

    def count_message(self, now: i64) -> None:
        self.messages += 1
        if self.messages == 1:
            self._period_start = now
            self._earlier_start = now
        elif now - self._period_start >= RATE_MS:
            self._earlier_start = self._period_start
            self._earlier_messages = self._period_messages
            self._period_start = now
            self._period_messages = self.messages

    def rate(self, now: i64) -> float:
        """Return the messages that it has lately published per second."""
        if now - self._period_start >= 4 * RATE_MS:
            return 0.0
        if now - self._earlier_start >= 4 * RATE_MS:  # it has resumed after a pause
            return per_second(self.messages - self._period_messages, now - self._period_start)
        return per_second(self.messages - self._earlier_messages, now - self._earlier_start)

    def came(self, connect: Connect, peer: str, assigned: bool, routed_count: i64, now: i64) -> None:
        """Record an admitted CONNECT, and reset what applies to one connection only."""
        self.peer = peer
        self.user = connect.username or ""
        self.version = connect.version
        self.assigned = assigned
        self.clean = connect.clean_start
        self.keep_alive_s = connect.keep_alive
        properties = connect.properties
        self.is_gateway = properties is not None and ORIGIN in dict(properties.user_properties)
        self.expiry_s = -1 if properties is None or connect.version != V5 else properties.session_expiry_interval
        self.max_packet = 0 if properties is None else max(properties.maximum_packet_size, 0)
        self.connected_at = now
        self.left_at = 0
        self.routed_count = routed_count
        self.connects += 1
        self.suback_codes = None
        self.suback_codes_truncated = False
        self._earlier_topics = set(self.topics) if self.topics else None

    def left(self, routed_count: i64, now: i64) -> None:
        self.left_at = now
        self.routed_count = routed_count

    def left_unacknowledged(self, offset: i64) -> None:
        """Record the oldest unacknowledged message at a disconnect, to find one that makes the client fail."""
        self.stuck_ends = self.stuck_ends + 1 if offset == self.stuck_offset else 1
        self.stuck_offset = offset

    def rejected(self, why: str, now: i64) -> None:
        """Record a disconnect for an invalid or oversized packet."""
        why = why[:NAME_CHARS_MAX]
        self.rejections = self.recent_rejections(now) + 1 if why == self.rejection else 1
        self.rejection = why
        self.rejected_at = now

    def recent_rejections(self, now: i64) -> int:
        return self.rejections if now - self.rejected_at < REJECTION_MS else 0

    def taken(self, replaced_peer: str, now: i64) -> None:
        """Record a session takeover, before ``came``. ``replaced_peer`` is the address of the replaced connection.
        It is not counted if that connection was old, and so presumably dead.
        """
        if now - self.connected_at < TAKEOVER_MS:
            self.takeovers = self.recent_takeovers(now) + 1
            self.taken_at = now
            self.takeover_address = replaced_peer

    def overlaps(self, now: i64) -> bool:
        """Record a takeover between a collector and its standby, which share a session (session/failover.py). Tell
        whether it is still part of a handover.
        """
        if not self.overlap_until or now - self.overlap_until >= TAKEOVER_MS:
            self.overlap_since = now
        self.overlap_until = now
        return now - self.overlap_since < OVERLAP_MS

    def recent_takeovers(self, now: i64) -> int:
        return self.takeovers if now - self.taken_at < TAKEOVERS_KEPT_MS else 0

    def subscribed(self, filter: str, reason: int, limit: int) -> None:
        """Record a subscription and its reason code. ``limit`` is the limit from names_per_client()."""
        codes = self.suback_codes
        if codes is None:
            codes = {}
            self.suback_codes = codes
        if filter not in codes and (len(codes) >= limit or len(filter) > NAME_CHARS_MAX):
            self.suback_codes_truncated = True
            return
        codes[filter] = reason

    def published(self, topic: str, packet: Publish, limit: int, denied: bool = False) -> bool:
        """Return whether the topic is recorded for the first time in this connection."""
        topics = self.topics
        if topics is None:
            topics = {}
            self.topics = topics
        bits = topics.get(topic, 0)
        if bits == 0 and (len(topics) >= limit or len(topic) > NAME_CHARS_MAX):
            self.topics_truncated = True
            return False
        earlier = self._earlier_topics
        if earlier and topic in earlier:  # its settings may have been corrected between two connections
            earlier.remove(topic)
            bits = 0
            self._forget_expiry(topic)
        topics[topic] = (bits & ~DENIED) | AT_QOS[packet.qos] | (DENIED if denied else 0)
        self.largest = max(self.largest, len(packet.frame))
        if packet.expiry >= 0:  # -1 = the PUBLISH has none
            expiry: int = packet.expiry
            expiries = self.expiries or {}
            self.expiries = expiries
            expiries[topic] = min(expiry, expiries.get(topic, expiry))
            if self.message_expiry_s < 0 or expiry < self.message_expiry_s:
                self.message_expiry_s = expiry
        return bits == 0

    def _forget_expiry(self, topic: str) -> None:
        expiries = self.expiries
        if expiries is not None and topic in expiries:
            del expiries[topic]
            self.message_expiry_s = min(expiries.values(), default=-1)


def per_second(messages: int, elapsed_ms: int) -> float:
    return round(1000 * messages / max(elapsed_ms, 1000), 2)


def names_per_client(records: dict[str, ClientHistory]) -> int:
    """Return the current per-client limit on recorded names."""
    return max(NAMES_MIN, min(NAMES_MAX, NAMES_ALL // max(1, len(records))))


def remember(records: dict[str, ClientHistory], client_id: str) -> ClientHistory:
    """Get or create a client's history, with LRU eviction."""
    record = records.pop(client_id, None)
    if record is None:
        record = ClientHistory(client_id)
        if len(records) >= CLIENTS_MAX:
            del records[next(iter(records))]
    records[client_id] = record
    return record
