"""Hold the state of one uplink connection: the remote broker's limits, the topic mapping and the timers.

``handshake.dial`` creates a ``Remote`` for each connection, and the modules of this package update it. State that
must outlast the connection belongs in ``UplinkProgress``. Times are monotonic ms. PINGREQs are numbered by ``pings``,
so number n is answered once ``pongs >= n``.
"""

from typing import Final, cast, final

from mypy_extensions import i64

from gateway.broker.core.model.session import Connection
from gateway.broker.features.uplink.progress import UplinkProgress
from gateway.common.base.loop_prevention import first_mark
from gateway.common.base.uplink_config import Login, Rule, TopicLimits, renamed, rule_for
from gateway.mqtt.encode import publish_properties
from gateway.mqtt.packets import V5, Connack, Packet

NAMES_MAX: Final = 10_000
CACHED_TOPIC_BYTES_MAX: Final = 256


@final
class Leaving:
    """The shutdown phase of an uplink connection whose replacement is ready."""

    def __init__(self, since: i64, until: i64) -> None:
        self.since = since
        self.until = until
        self.ping: int = 0  # number of the PINGREQ that tests for the end of the remote's queue
        self.received: int = 0  # ``UplinkProgress.received`` when it was sent; -1 = handshakes were open
        self.done: bool = False


@final
class CatchUp:
    """How one connection sends a backlog (catch_up.py)."""

    def __init__(self) -> None:
        self.has_auto_window: bool = False
        self.is_paced: bool = False
        self.pace_lifted_by: str = ""  # the limit to which the pace has given way on this connection
        self.is_spared_by_eviction: bool = False  # the store is full, but only other queues lose messages
        self.was_busy_at_tick: bool = False  # messages were queued or inflight a second ago
        self.delivered_at_tick: i64 = 0  # ``Session.delivered_count`` a second ago
        self.has_session: bool = False  # Session Present, at any address
        self.keeps_session: bool = False  # the remote broker has agreed to a session that outlasts the connection
        self.reads_answers: bool = False  # "no matching subscribers" means that nobody got the message


@final
class Remote:
    """The state of one connection to a remote broker. ``origin`` is this gateway's id."""

    def __init__(self, login: Login, rules: list[Rule], origin: str, hops_max: int) -> None:
        self.login = login
        self.rules = rules
        self.heartbeat_topic: bytes = login.beat_topic.encode()
        self.hops_max = hops_max
        self.hop_properties: bytes = first_mark(origin)  # user properties that count hops and reveal loops
        # the encoded properties, with their length, of a message that has none itself
        self.hop_property_block: bytes = (
            publish_properties(self.hop_properties, -1, 0, None) if login.version == V5 else b""
        )
        self.qos_max: i64 = 2
        self.has_identifiers: bool = False  # the remote broker supports subscription identifiers
        self.retains: bool = True
        self.window: i64 = 0  # inflight window when not paused
        self.outgoing_topic: bytes = b""  # remote topic of the message being sent
        self.session_present: bool = False  # Session Present, at the address of the last connection
        self.trusts_session_present: bool = False  # Session Present 1 will mean the session of the last connection
        self.doubted_before: bool = False  # ``RemoteSessions.doubted`` before the CONNECT
        self.connack_awaiting_probe: Connack | None = None  # the CONNACK that waits for the result of session_probe.py
        self.knows_qos2: bool = True
        self.is_gateway: bool = False  # another Forebay: its silence and its 0x97 are backpressure
        self.last_accepted_number: i64 = 0  # the last accepted message's place in the order of sending
        self.keep_alive_ms: i64 = 0
        self.last_ping_at: i64 = 0  # monotonic ms
        self.pending_subscribes: dict[int, list[str]] = {}  # filters of pending SUBSCRIBEs, by packet id
        self.unsubscribing: dict[int, bool] = {}  # packet ids of pending UNSUBSCRIBEs
        self.pings: int = 0
        self.pongs: int = 0
        self.progress = UplinkProgress()  # the uplink's, which outlasts the connection
        self.accepted_before: int = 0  # ``UplinkProgress.accepted`` at the CONNACK
        self.max_payload: i64 = 0  # bytes, 0 = no limit
        self.topic_limits: TopicLimits | None = None
        self.catch_up = CatchUp()
        # the age of incoming commands
        self.takes_commands: bool = False
        self.received_at: i64 = 0  # time of the last message
        self.fresh_at: i64 = 0  # what arrives now was published after this time; 0 = it may be backlog
        self.freshness_ping: int = 0  # number of the pending PINGREQ that will advance it
        self.freshness_ping_at: i64 = 0
        # acknowledgement timeout
        self.ack_timeout_ms: i64 = 0
        self.oldest_id: i64 = 0  # the oldest unacknowledged packet, 0 = none
        self.oldest_since: i64 = 0
        self.timeout_ping: int = 0  # number of the PINGREQ that was sent behind it
        self.timeout_ping_answered_at: i64 = 0  # when its PINGRESP was seen
        # status message and heartbeat
        self.withheld: list[str] = []  # those of the two that are not sent yet (side_traffic.py)
        self.withheld_heartbeat: bytes = b""
        self.on_trial: str = ""  # the one that is being tried alone, or ""
        self.side_traffic_sent_at: i64 = 0  # when either was last sent, or the connection began
        self.side_traffic_unconfirmed: bool = False  # both were sent lately, and no heartbeat has returned
        # replacing one connection by another
        self.connack_awaiting_handover: Connack | None = (
            None  # the CONNACK that waits for the end of the old connection
        )
        self.buffered_packets: list[Packet] = []  # packets that arrived after that CONNACK
        self.connack_at: i64 = 0
        self.leaving: Leaving | None = None
        # how the connection ended
        self.unprovoked: bool = False  # the remote closed it, and no inflight message seems to be the cause
        self.failure: int = 0  # kind of failure; 0 = this gateway closed the connection for reasons of its own
        self.blamed: bool = False  # a message, the status or the heartbeat is taken for the cause
        self.close_reason: str = ""
        self.disconnect_code: int = 0  # reason code of the remote's DISCONNECT
        self.refused: bool = False  # the CONNACK was a refusal
        self._remote_topics: dict[bytes, bytes] = {}

    def is_handing_over_filters(self) -> bool:
        """Tell whether this connection takes over the subscriptions of the connection that it replaces."""
        return self.connack_awaiting_handover is not None and len(self.login.ends_filters) > 0

    def remote_topic(self, topic: bytes) -> bytes:
        """Map a local topic to the remote topic; b"" if no rule covers it or the remote broker would reject it."""
        known = self._remote_topics.get(topic)
        if known is not None:
            return known
        text = topic.decode()
        rule = rule_for(self.rules, text, outwards=True)
        remote_topic = b"" if rule is None else rule.remote_name(text).encode()
        limits = self.topic_limits
        if len(remote_topic) > 65_535 or (limits is not None and limits.violation(remote_topic.decode())):
            remote_topic = b""
        if len(topic) <= CACHED_TOPIC_BYTES_MAX:
            if len(self._remote_topics) >= NAMES_MAX:
                self._remote_topics = {}
            self._remote_topics[topic] = remote_topic
        return remote_topic

    def violation(self, topic: bytes) -> str:
        """Return which of the remote broker's topic limits a local topic exceeds, "" if none."""
        text = topic.decode()
        rule = rule_for(self.rules, text, outwards=True)
        limits = self.topic_limits
        return "" if rule is None or limits is None else limits.violation(rule.remote_name(text))

    def local_topic(self, topic: str) -> str:
        """Map a remote topic to the local one; "" if no rule covers it or the result is too long."""
        rule = rule_for(self.rules, topic, outwards=False)
        local_topic = "" if rule is None else renamed(topic, rule.remote, rule.local)
        return local_topic if len(local_topic.encode()) <= 65_535 else ""


def remote_of(connection: Connection) -> Remote | None:
    """Return the state of an uplink's connection; None for any other connection."""
    return cast(Remote | None, connection.remote)
