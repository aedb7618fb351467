"""An uplink's configuration (topic rules, limits, login) and its events."""

from typing import Final, NamedTuple, final
from urllib.parse import quote

from gateway.common.base.acl import covers
from gateway.common.base.commands import COMMANDS, STATES
from gateway.common.base.destinations import uplink_id
from gateway.common.base.limits import NEVER
from gateway.common.base.stamp import NO_STAMP, Stamp
from gateway.common.base.topics import matches, overlap

# directions of a rule
OUT: Final = "out"
IN: Final = "in"
BOTH: Final = "both"

AUTO_WINDOW: Final = -1  # as ``Uplink.window``: as wide as the remote broker allows

# an uplink's own publications
STATUS: Final = "status"
HEARTBEAT: Final = "heartbeat"
HEARTBEAT_PREFIX: Final = "forebay/heartbeat/"  # of its usual topic, to which the uplink also subscribes
_PREFIXED_HEARTBEAT: Final = "/" + HEARTBEAT_PREFIX
STATE_TOPIC: Final = "forebay-state-topic"  # a user property of CONNECT: the topic of the heartbeat, or of the status
# A line's summary is this user property of an empty message on the heartbeat topic. An empty message makes no row at a
# central gateway that does not know the property.
SUMMARY: Final = b"forebay-summary"
SUMMARY_BYTES_MAX: Final = 1024
# A message with only this user property has a line's facts. The value is its number in the round, from 0.
FACTS: Final = b"forebay-facts"
COMPLETE_SUFFIX: Final = b" complete"  # follows the number if the message says up to when the line has delivered all

RELAYED_PREFIX: Final = b":"  # ends that value with the name of a line behind the sender, if they are that line's facts
# User properties of the CONNACK for an admitted line; see ``Admission``.
VALUES_ASKED_AT: Final = "forebay-values-asked-at"
HOST_TOPIC: Final = "forebay-host-topic"

# kinds of events
CONNECTED: Final = "connected"  # ``present`` is the remote's Session Present flag
REFUSED: Final = "refused"  # a failing CONNACK; ``code`` is its reason code (3.1.1: return code 1 to 5)
LOST: Final = "lost"  # a connection or attempt ended; ``code`` is from the remote's DISCONNECT, or 0
BEAT: Final = "beat"  # a heartbeat came back: ``data``
FORGOTTEN: Final = "forgotten"  # the remote has acknowledged all UNSUBSCRIBEs
UNWELCOME: Final = "unwelcome"  # the remote disconnects for ``text``: STATUS or HEARTBEAT
DENIED: Final = "denied"  # SUBACK: the remote does not grant the filter in ``text``, with ``code``


@final
class Rule(NamedTuple):
    """A forwarding rule: maps ``local`` + ``filter`` to ``remote`` + ``filter``.

    The prefixes are literal; no slash is added. ``qos`` is a maximum.
    """

    direction: str
    filter: str
    local: str = ""
    remote: str = ""
    qos: int = 1
    live_first: bool = False  # after an outage, new messages overtake the backlog
    encodes: bool = False  # what follows the remote prefix is URL-encoded, as the value of a property

    @property
    def here(self) -> str:
        return self.local + self.filter

    @property
    def there(self) -> str:
        return self.remote + self.filter

    def remote_name(self, topic: str) -> str:
        """Return the remote topic of a local topic that this rule covers."""
        rest = topic[len(self.local) :]
        return self.remote + (quote(rest, safe="") if self.encodes else rest)


@final
class TopicLimits(NamedTuple):
    """The topics that a remote broker accepts; 0 = no limit."""

    levels: int = 0
    size: int = 0  # bytes
    reserved: str = ""  # topics with this prefix are rejected
    open: tuple[str, ...] = ()  # except those with one of these
    uncounted: tuple[str, ...] = ()  # prefixes that, with the level behind them, do not count against the limits

    def violation(self, topic: str) -> str:
        """Return why the remote broker would reject a topic, or "" if it is acceptable."""
        if self.reserved and topic.startswith(self.reserved) and not any(topic.startswith(p) for p in self.open):
            return f"topics that start with {self.reserved} are reserved"
        for prefix in self.uncounted:
            if topic.startswith(prefix):
                topic = topic[len(prefix) :].partition("/")[2]
        if self.levels and topic.count("/") >= self.levels:
            return f"the topic has more than {self.levels} levels"
        if self.size and len(topic.encode()) > self.size:
            return f"the topic is longer than {self.size} bytes"
        return ""


@final
class Uplink:
    """The settings of one uplink; a limit of 0 = no limit. If several rules match a topic, the first gives the remote
    topic.
    """

    def __init__(self, name: str, rules: list[Rule]) -> None:
        self.name = name
        self.rules = rules
        self.max_bytes: int = 0  # queue size above which the oldest messages are dropped
        self.drop_newest: bool = False  # drop new messages instead
        self.max_age_s: int = 0  # age above which queued messages are dropped
        self.max_rate: int = 0  # messages/s from the queue
        self.max_bytes_s: int = 0  # bytes/s from the queue
        self.window: int = 0  # inflight limit, capped by the remote's Receive Maximum; 0 = as for clients
        self.is_paced: bool = False  # a backlog goes out only a little faster than the live traffic
        self.subscriber_wait_ms: int = 0  # how long a backlog may wait for the remote broker's subscribers
        self.needs_subscribers: bool = True  # False: the remote broker's rules take messages without a subscriber
        self.paces_live: bool = False  # the rates also limit messages that find the queue empty
        self.max_qos: int = 2  # this and the next two are remote limits that the CONNACK does not announce
        self.max_payload: int = 0
        self.topic_limits: TopicLimits | None = None
        self.ack_timeout_ms: int = 0
        self.queue_qos0: bool = False  # queue QoS 0 messages on disk, and forward them at QoS 1
        self.retain: bool = True  # forward the RETAIN flag
        self.dead_topic: str = ""  # topic prefix for dead letters, which subscribers can read; "" = none
        self.dead_queue: bool = True  # without a topic, keep dead letters in a private queue; False = drop them
        self.stamp: Stamp = NO_STAMP  # how the remote gets arrival times
        self.trusts_time: bool = False  # keep the arrival times that the remote sends
        self.node_rules: list[Rule] = []  # those of the ``rules`` that take the place of its Sparkplug replay

    @property
    def client_id(self) -> str:
        return uplink_id(self.name)

    def key(self) -> str:
        """Return the settings whose change requires a reconnect."""
        limits = f"{self.max_qos} {self.max_payload} {self.topic_limits}"
        return f"{self.rules} {self.window} {self.retain} {limits} {self.trusts_time} {self.is_paced}"

    def out_rules(self) -> list[Rule]:
        return [rule for rule in self.rules if rule.direction != IN]

    def in_rules(self) -> list[Rule]:
        return [rule for rule in self.rules if rule.direction != OUT]


@final
class Login:
    """Connection settings for one remote broker; a failover list has several.

    ``remote`` is the host and port.
    """

    def __init__(self, uplink: str, remote: str, client_id: str) -> None:
        self.uplink = uplink  # name
        self.remote = remote
        self.ip: str = ""  # the address that the connection reached, "" = unknown
        self.client_id = client_id
        self.version: int = 5  # 5 = MQTT 5, 4 = 3.1.1
        self.username: str | None = None
        self.password: bytes | None = None
        self.keep_alive_s: int = 60  # 0 = none
        self.session_expiry_s: int = NEVER  # how long the remote keeps the session; only on 5.0
        self.clean: bool = False  # the remote session starts and ends with the connection
        self.connack_timeout_ms: int = 10_000
        self.records_first: bool = False  # with QoS 2 rules, the CONNECT is sent once the attempt is on disk
        self.replaces: bool = False  # the current connection stays until this one has its CONNACK
        self.ends_filters: list[str] = []  # subscriptions that the current connection then removes
        self.visits: bool = False  # the connection only collects what the remote session has queued
        self.contested: bool = False  # another client may use the session, so QoS 2 is sent as QoS 1
        self.id_offset: int = 0  # packet ids to skip, to differ from those of such a client
        self.announces: bool = True  # 5.0: send the gateway's id as a user property of CONNECT
        self.bridge: bool = False  # 3.1.1: set mosquitto's bridge bit in the protocol level
        self.status_topic: str = ""  # remote, retained: "1" while connected, "0" as the will; "" = none
        self.beat_topic: str = ""  # remote heartbeat topic, published and subscribed to; "" = none


@final
class Admission(NamedTuple):
    """What a central gateway tells a line that it has admitted."""

    values_asked_at: str  # changes when one of its destinations needs the line's current values
    host_topic: str  # the STATE topic of the primary host to which it replays the nodes, or ""


@final
class Event:
    def __init__(self, login: Login, kind: str, code: int = 0, text: str = "") -> None:
        self.login = login  # identifies the connection
        self.uplink = login.uplink
        self.kind = kind
        self.code = code
        self.text = text
        self.present: bool = False
        self.expiry_s: int = -1  # CONNECTED: the session expiry that the remote imposes, -1 = as requested
        self.is_gateway: bool = False  # CONNECTED: the remote is a Forebay
        self.admission: Admission | None = None  # CONNECTED: it has admitted this gateway
        self.data: bytes = b""
        self.blamed: bool = False  # LOST: the core is looking for the cause, and paces the attempts itself
        self.moved: bool = False  # LOST: the remote accepted messages on that connection
        self.unanswered: list[str] = []  # LOST: filters without a SUBACK
        self.replaced: bool = False  # LOST: its replacement was under way
        self.vacated: bool = False  # LOST: its session is drained and unsubscribed, or the replacement has taken it
        self.unprovoked: bool = False  # LOST: the remote closed it, and no message is the likely cause


@final
class Activity(NamedTuple):
    """An uplink's counters, from which the driver measures its progress."""

    delivered: int = 0  # messages whose handshake has ended
    dead_lettered: int = 0
    waiting: bool = False  # messages are queued or inflight
    received: int = 0  # messages, including heartbeats
    pongs: int = 0  # PINGRESPs on this connection
    heard: int = 0  # time of its last packet
    self_limited: bool = False  # only this gateway's own rate limit or backpressure holds it up


def renamed(topic: str, prefix: str, other: str) -> str:
    """Return ``topic`` with ``prefix`` replaced by ``other``."""
    return other + topic[len(prefix) :]


def looping(rules: list[Rule]) -> str:
    """Describe the first pair of rules that forms a routing loop; "" = none.

    MQTT 5 prevents the loop with No Local and the origin property. 3.1.1 has neither, so such rules are invalid there.
    """
    for out in rules:
        if out.direction == IN:
            continue
        for back in rules:
            if back.direction != OUT and (overlap(out.here, back.here) or overlap(out.there, back.there)):
                if out is back:
                    return f"{out.direction} {out.filter}"
                return f"{out.direction} {out.filter} and {back.direction} {back.filter}"
    return ""


def host_rules(rules: list[Rule]) -> list[Rule]:
    """Return the "in" rules for Sparkplug commands and STATE that overlap only with wider "out" rules.

    On MQTT 3.1.1 the topics of these "in" rules are not forwarded outwards, so they form no routing loop.
    """
    outs = [rule for rule in rules if rule.direction != IN]
    return [
        rule
        for rule in rules
        if rule.direction == IN and _is_from_host(rule) and not any(_conflicts(out, rule) for out in outs)
    ]


def _is_from_host(rule: Rule) -> bool:
    return any(covers(filter, rule.here) for filter in COMMANDS + STATES)


def _conflicts(out: Rule, back: Rule) -> bool:
    if not overlap(out.here, back.here) and not overlap(out.there, back.there):
        return False
    return _is_from_host(out) or out.local != back.local or out.remote != back.remote


def rule_for(rules: list[Rule], topic: str, outwards: bool) -> Rule | None:
    """Return the first rule for a local (``outwards``) or remote topic.

    The prefix is checked separately, because a/# also matches the topic a, which lacks the prefix a/.
    """
    for rule in rules:
        if outwards:
            if rule.direction != IN and topic.startswith(rule.local) and matches(rule.here, topic):
                return rule
        elif rule.direction != OUT and topic.startswith(rule.remote) and matches(rule.there, topic):
            return rule
    return None


def is_heartbeat(topic: str) -> bool:
    """Tell whether a topic is the usual one of a heartbeat, to which an uplink on the way may have added a prefix."""
    return topic.startswith(HEARTBEAT_PREFIX) or _PREFIXED_HEARTBEAT in topic
