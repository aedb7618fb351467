"""The parts of a session's state that belong to one module each.

Every session has one instance of each class, and none of it is stored. Other modules read ``QueueLimits`` and
``AckPace`` directly, but change them only through their methods, since some fields are derived from others. Times are
monotonic ms.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.retained import RetainedCursor
from gateway.common.base.fifo import Fifo
from gateway.common.base.token_bucket import DrainLimit
from gateway.common.base.topics import Subscription


@final
class QueueLimits:
    """The limits of a session's durable queues, which its policy sets; 0 = no limit."""

    def __init__(self) -> None:
        self.max_bytes: i64 = 0  # above this size, the oldest messages are dropped
        self.max_age_ms: i64 = 0
        self.full_bytes: i64 = 0  # above this size, new messages are dropped
        self.max_messages: i64 = 0  # of a DEVICE client: older ones are dropped at delivery
        self.ttl_ms: i64 = 0  # of a DEVICE client, for messages without an expiry of their own
        # What has entered the queues in this run, and since when. It tells how long the limits last.
        self.entered: i64 = 0
        self.entered_bytes: i64 = 0
        self.entered_since: i64 = 0
        self.drain_rate: int = 0  # the configured messages per second
        self.drain: DrainLimit | None = None  # the rate limit in effect
        self.paces_live: bool = False  # ``drain`` also applies to messages that find the queue empty
        self._drain_bytes: int = 0
        self._always_paced: bool = False
        self._throttled: int = 0

    def set_size(self, max_bytes: int, max_age_s: int, drop_newest: bool = False) -> None:
        self.max_bytes = 0 if drop_newest else max_bytes
        self.full_bytes = max_bytes if drop_newest else 0
        self.max_age_ms = 1000 * max_age_s

    def count_entry(self, size: i64, now: i64) -> None:
        if self.entered == 0:
            self.entered_since = now
        self.entered += 1
        self.entered_bytes += size

    def set_device_limits(self, max_messages: i64, ttl_ms: i64) -> None:
        self.max_messages = max_messages
        self.ttl_ms = ttl_ms

    def set_rate(self, messages_s: int, bytes_s: int = 0, paces_live: bool = False) -> None:
        self.drain_rate = messages_s
        self._drain_bytes = bytes_s
        self._always_paced = paces_live
        self.throttle(self._throttled)

    def throttle(self, messages_s: int) -> None:
        """Lower the rate below the configured one; 0 ends that."""
        self._throttled = messages_s
        self.paces_live = messages_s != 0 or self._always_paced
        rate = min([limit for limit in (messages_s, self.drain_rate) if limit], default=0)
        if not rate and not self._drain_bytes:
            self.drain = None
        elif self.drain is None or self.drain.rates != (rate, self._drain_bytes):
            self.drain = DrainLimit(rate, self._drain_bytes)


TIMELY_ACKS: Final = 20  # acknowledgements, each in time to save a write, that clear the slow flag
QUICK_SCORE_MAX: Final = 8
RATE_MS: Final = 100  # the shortest period over which a rate is measured


@final
class AckPace:
    """How fast a subscriber acknowledges, which decides whether writes are deferred (deferred_write.py)."""

    def __init__(self) -> None:
        self.slow: bool = False  # an acknowledgement missed the commit window
        self.rate: i64 = 0  # acknowledgements per second
        self.measured_at: i64 = 0
        self._timely_acks: i64 = 0  # consecutive acknowledgements in time
        self._count: i64 = 0
        self._quick_score: i64 = 1

    def is_quick(self) -> bool:
        """Tell whether most recent acknowledgements that a publisher waited for were faster than a commit."""
        return self._quick_score > 0

    def record_awaited(self, was_quick: bool) -> None:
        self._quick_score = min(self._quick_score + 1, QUICK_SCORE_MAX) if was_quick else max(self._quick_score - 3, -2)

    def set_slow(self, slow: bool) -> None:
        self.slow = slow
        self._timely_acks = 0

    def record(self, in_window: bool, now: i64) -> None:
        """Count a PUBACK. ``in_window`` says that it came in time to save the message's write."""
        if self.slow:
            self._timely_acks = self._timely_acks + 1 if in_window else 0
            self.slow = self._timely_acks < TIMELY_ACKS
        self._count += 1
        passed = now - self.measured_at
        if passed >= RATE_MS:
            self.rate = self._count * 1000 // passed
            self._count = 0
            self.measured_at = now


@final
class PendingRetained:
    """The retained messages that a session has yet to receive (retained_delivery.py)."""

    def __init__(self) -> None:
        self.new_subscriptions: list[Subscription] = []  # new subscriptions, which get theirs after the commit
        self.cursors: Fifo[RetainedCursor] = Fifo()  # deliveries that wait for room
        self.last_queued_offset: i64 = 0  # log offset of the last retained message that joined the durable queue

    def subscribed(self, subscription: Subscription, again: bool) -> None:
        if again:  # a repeated SUBSCRIBE before the SUBACK gets the messages once
            self.unsubscribed(subscription.filter)
        self.new_subscriptions.append(subscription)

    def unsubscribed(self, filter: str) -> None:
        self.new_subscriptions = [
            subscription for subscription in self.new_subscriptions if subscription.filter != filter
        ]

    def take_fresh(self) -> list[Subscription]:
        fresh = self.new_subscriptions
        self.new_subscriptions = []
        return fresh

    def cancel(self) -> None:
        self.new_subscriptions = []
        self.cursors = Fifo()


@final
class Checkpoint:
    """The progress of storing a cursor, for a policy with ``checkpoint_acks``."""

    def __init__(self) -> None:
        self.advanced: i64 = 0  # acknowledgements of stored messages since the start
        self.scheduled: i64 = 0  # the value of ``advanced`` when the last checkpoint was scheduled
        self.stored: i64 = 0  # the value of ``advanced`` that is on disk
        self.due: i64 = 0  # deadline of the last scheduled checkpoint
