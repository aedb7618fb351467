"""What an uplink knows about the subscribers behind its remote broker.

An MQTT 5 broker may acknowledge a message with "no matching subscribers". Such a message is *unheard*, and any other
accepted message is *heard*. This module holds the state, and ``subscriber_wait`` acts on it.
"""

from typing import Final, final
from zlib import crc32

from mypy_extensions import i64

from gateway.common.base.commands import is_from_host
from gateway.common.base.uplink_config import Rule, rule_for

TOPICS_MAX: Final = 200  # heard topics of a rule, and as many unheard ones
ADDRESSES_MAX: Final = 16
FORGOTTEN_MAX: Final = 20
CACHED_TOPICS_MAX: Final = 10_000
CACHED_TOPIC_BYTES_MAX: Final = 256


@final
class Audience:
    """The subscribers of one rule, who may want only some of its topics. Topics are kept as checksums."""

    def __init__(self, filter: str) -> None:
        self.filter = filter
        self.heard: set[int] = set()
        self.unheard: set[int] = set()
        self.was_last_heard: bool = False
        self.expects_new_topics: bool = False  # until the first heard message after an outage
        # The topics that it has missed since a wait, and the UTC arrival times of the first and last such message.
        self.missed: set[int] = set()
        self.first_missed: i64 = 0
        self.last_missed: i64 = 0

    def expects(self, topic: bytes) -> bool:
        """Tell whether a topic should have a subscriber."""
        key = crc32(topic)
        return key in self.heard or (self.expects_new_topics and key not in self.unheard)

    def learn(self, topic: bytes, is_heard: bool) -> bool:
        """Record an answer, and return whether the known topics have changed."""
        self.was_last_heard = is_heard
        key = crc32(topic)
        if is_heard:
            self.expects_new_topics = False
        same = self.heard if is_heard else self.unheard
        opposite = self.unheard if is_heard else self.heard
        if key in same:
            return False
        has_turned = key in opposite
        if has_turned:  # a subscriber has come or gone, and which other topics that concerns is unknown
            opposite.clear()
        if len(same) >= TOPICS_MAX:
            return has_turned
        same.add(key)
        return True

    def has_missed(self, topic: bytes) -> bool:
        """With more topics than can be kept, any topic counts."""
        return len(self.missed) > 0 and (len(self.missed) >= TOPICS_MAX or crc32(topic) in self.missed)

    def note_missed(self, topic: bytes, utc_ms: i64) -> None:
        self.first_missed = min(self.first_missed, utc_ms) if self.missed else utc_ms
        self.last_missed = max(self.last_missed, utc_ms)
        if len(self.missed) < TOPICS_MAX:
            self.missed.add(crc32(topic))

    def note_returned(self, topic: bytes) -> None:
        if len(self.missed) >= TOPICS_MAX:
            self.missed.clear()
        self.missed.discard(crc32(topic))
        self.first_missed = self.last_missed  # the time before is reported

    def is_present(self) -> bool:
        """Tell whether the last message was heard, and no missed message waits to be reported."""
        return self.was_last_heard and (not self.missed or self.first_missed == self.last_missed)


@final
class Audiences:
    """The audiences of an uplink's rules, and the fate of its own sessions, which the subscribers probably share."""

    def __init__(self) -> None:
        self.by_filter: dict[str, Audience] = {}
        self.is_unsaved: bool = False
        self.persistent_at: list[str] = []  # the addresses that should have a session of the uplink
        self.forgotten_at: list[int] = []  # the last UTC times at which such a session was gone
        self._reads_answers: bool = False
        self._rules: list[Rule] = []
        self._by_topic: dict[bytes, Audience] = {}

    def note_session(self, address: str, is_present: bool, is_persistent: bool, utc_ms: int) -> bool:
        """Record a CONNACK, and return whether the broker has forgotten a persistent session."""
        was_persistent = address in self.persistent_at
        if was_persistent != is_persistent:
            others = [other for other in self.persistent_at if other != address]
            self.persistent_at = [*others, address][-ADDRESSES_MAX:] if is_persistent else others
            self.is_unsaved = True
        if is_present or not (was_persistent and is_persistent):
            return False
        self.forgotten_at = [*self.forgotten_at, utc_ms][-FORGOTTEN_MAX:]
        self.is_unsaved = True
        return True

    def heard_filters(self) -> list[str]:
        return [filter for filter, audience in self.by_filter.items() if audience.is_present()]

    def was_forgotten_within(self, span_ms: int, utc_ms: int) -> bool:
        return len(self.forgotten_at) > 0 and 0 <= utc_ms - self.forgotten_at[-1] < span_ms

    def begin(self, out_rules: list[Rule], reads_answers: bool, has_session: bool) -> bool:
        """Begin a connection, and return whether any topic should have a subscriber.

        A new topic is judged by the rule's last answer if the broker has lost its state, or if there are too many
        topics to know them all.
        """
        self._rules = out_rules
        self._reads_answers = reads_answers
        self._by_topic = {}
        self.by_filter = {rule.here: self.by_filter.get(rule.here) or Audience(rule.here) for rule in out_rules}
        for audience in self.by_filter.values():
            is_all_lost = not has_session and not audience.unheard
            if audience.was_last_heard and (is_all_lost or len(audience.heard) >= TOPICS_MAX):
                audience.expects_new_topics = True
        return reads_answers and any(len(audience.heard) > 0 for audience in self.by_filter.values())

    def end(self) -> None:
        """End the watch. Subscribers that have missed the whole backlog are not awaited after the next outage."""
        for audience in self.by_filter.values():
            audience.expects_new_topics = False
            if audience.missed:
                audience.heard.difference_update(audience.missed)
                audience.was_last_heard = False
                self.is_unsaved = True

    def awaits(self, topic: bytes) -> bool:
        """Tell whether a message should find a subscriber. A command or a host's STATE is never repeated."""
        audience = self.of(topic) if self._reads_answers else None
        return audience is not None and audience.expects(topic) and not is_from_host(topic.decode())

    def of(self, topic: bytes) -> Audience | None:
        """Return the audience of a local topic, or None if no rule covers it."""
        known = self._by_topic.get(topic)
        if known is not None:
            return known
        rule = rule_for(self._rules, topic.decode(), outwards=True)
        if rule is None:
            return None
        if len(self._by_topic) >= CACHED_TOPICS_MAX:
            self._by_topic = {}
        if len(topic) <= CACHED_TOPIC_BYTES_MAX:
            self._by_topic[topic] = self.by_filter[rule.here]
        return self.by_filter[rule.here]


@final
class Wait:
    """An uplink's watch for its subscribers, from an outage until its backlog is sent. Times are monotonic ms."""

    def __init__(self, limit_ms: i64) -> None:
        self.limit_ms = limit_ms
        self.left_ms = limit_ms  # for further steps
        self.step_ends_at: i64 = 0
        self.is_holding: bool = False  # a step is running
        self.is_probing: bool = False  # messages go out one at a time, until one is heard
        self.has_command: bool = False  # a command was queued during a step, and would expire
        self.backlog_end: i64 = 0  # the log's next offset at the last tick
        self.has_caught_up: bool = False  # the messages before that offset have left the queue
        self.retained: set[int] = set()  # the offsets of the messages that are repeated without their retain flag
