"""What an uplink knows about the subscribers behind its remote broker.

An MQTT 5 broker may acknowledge a message with "no matching subscribers". Such a message is *unheard*, and any other
accepted message is *heard*. This module holds the state, and ``subscriber_wait`` acts on it.
"""

from typing import Final, final
from zlib import crc32

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Delivery
from gateway.common.base.uplink_config import Rule, rule_for

TOPICS_MAX: Final = 200  # heard topics of a rule, and as many unheard ones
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
        self.is_awaited: bool = False  # it existed before the outage, and has heard nothing since
        self.unconfirmed: set[int] = set()  # topics that were heard before the outage, and not since
        # The UTC arrival times of the first and last message that it has missed since the wait, 0 = none.
        self.first_missed: i64 = 0
        self.last_missed: i64 = 0

    def has_heard(self, topic: bytes) -> bool:
        return crc32(topic) in self.heard

    def is_unconfirmed(self, topic: bytes) -> bool:
        return len(self.unconfirmed) > 0 and crc32(topic) in self.unconfirmed

    def expects(self, topic: bytes) -> bool:
        """Tell whether a topic should have a subscriber. An unknown topic is judged by the rule's last message."""
        return self.has_heard(topic) or (self.was_last_heard and crc32(topic) not in self.unheard)

    def learn(self, topic: bytes, is_heard: bool) -> bool:
        """Record an answer, and return whether the known topics have changed."""
        self.was_last_heard = is_heard
        key = crc32(topic)
        if is_heard and self.unconfirmed:
            self.unconfirmed.discard(key)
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

    def note_missed(self, utc_ms: i64) -> None:
        self.first_missed = min(self.first_missed, utc_ms) if self.first_missed else utc_ms
        self.last_missed = max(self.last_missed, utc_ms)

    def returned(self) -> None:
        self.is_awaited = False
        self.first_missed = 0
        self.last_missed = 0

    def stop_awaiting(self) -> None:
        """End the watch. Subscribers that have missed the whole backlog are not awaited after the next outage."""
        if self.is_awaited and self.first_missed:
            self.heard.clear()
            self.was_last_heard = False
        self.is_awaited = False


@final
class Audiences:
    """The audiences of an uplink's rules."""

    def __init__(self) -> None:
        self.by_filter: dict[str, Audience] = {}
        self.is_unsaved: bool = False
        self._rules: list[Rule] = []
        self._by_topic: dict[bytes, Audience] = {}

    def use(self, out_rules: list[Rule]) -> None:
        self._rules = out_rules
        self._by_topic = {}
        self.by_filter = {rule.here: self.by_filter.get(rule.here) or Audience(rule.here) for rule in out_rules}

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

    def is_any_awaited(self) -> bool:
        return any(audience.is_awaited for audience in self.by_filter.values())


@final
class Wait:
    """An uplink's wait for its subscribers after one outage. Times are monotonic ms."""

    def __init__(self, limit_ms: i64) -> None:
        self.left_ms = limit_ms  # runs down only while messages are held
        self.has_begun: bool = False  # a message was unheard
        self.backlog_end: i64 = 0  # the log offset from which messages have nothing to do with the outage
        self.ticked_at: i64 = 0
        # the present round, in which each topic is tried at most once
        self.is_first_round: bool = True
        self.retry_at: i64 = 0
        self.held: list[Delivery] = []
        self.held_bytes: i64 = 0
        self.held_topics: set[bytes] = set()
        self.held_rules: set[str] = set()  # none of their topics is tried any more

    def hold(self, delivery: Delivery) -> None:
        self.has_begun = True
        self.held.append(delivery)
        self.held_bytes += delivery.message.size
        self.held_topics.add(delivery.message.topic)

    def end_round(self) -> list[Delivery]:
        """Return the held deliveries that are still in their queues."""
        held = self.held
        if held:
            self.is_first_round = False
        self.held = []
        self.held_bytes = 0
        self.held_topics = set()
        self.held_rules = set()
        return [delivery for delivery in held if delivery.is_inflight]
