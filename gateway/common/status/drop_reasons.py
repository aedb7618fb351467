"""The reasons for which a message is dropped, and how each is reported. The names are stored with the counters."""

from typing import Final, NamedTuple

QUEUE_FULL: Final = "queue_full"
EXPIRED: Final = "expired"
QOS0_OFFLINE: Final = "qos0_offline"
TOO_LARGE: Final = "too_large"
SESSION_END: Final = "session_end"
DISK: Final = "disk"
EVICTED: Final = "evicted"
SHARED_QOS2: Final = "shared_qos2"  # no other member may get it [MQTT-4.8.2-5]
CONGESTED: Final = "congested"
ACL: Final = "acl"
DISCARDED: Final = "discarded"
DAMAGED: Final = "damaged"
REFUSED: Final = "refused"
NO_RULE: Final = "no_rule"
LOOP: Final = "loop"
DELAYED: Final = "delayed"
RETENTION: Final = "retention"
BACKPRESSURE: Final = "backpressure"
RETAINED_FULL: Final = "retained_full"


class DropReason(NamedTuple):
    description: str
    best_effort: bool = False  # QoS 0 promises nothing, so the web UI does not count it as a loss
    alarm: bool = True  # it raises the alarm messages_dropped
    fix: str | None = None  # doctor's advice; None if the drop is intended or another finding covers it


DROP_REASONS: Final = {
    QUEUE_FULL: DropReason("the queue of a client was full", fix="mqtt.max_mqueue_len"),
    EXPIRED: DropReason("message expiry reached", fix="mqtt.message_expiry_interval"),
    QOS0_OFFLINE: DropReason("QoS 0, and the client was offline", best_effort=True, alarm=False),
    TOO_LARGE: DropReason("larger than the client's maximum packet size"),
    SESSION_END: DropReason("their queue was removed, with its destination or by a clean session", alarm=False),
    DISK: DropReason("the disk failed", fix="store.max_bytes"),
    EVICTED: DropReason("deleted because the disk limit was reached", fix="store.max_bytes"),
    SHARED_QOS2: DropReason("QoS 2 in flight to a group member that has left"),
    CONGESTED: DropReason("QoS 0, and the receiver was too slow", best_effort=True, alarm=False),
    ACL: DropReason("denied by an ACL", alarm=False),
    DISCARDED: DropReason("deleted by an operator", alarm=False),
    DAMAGED: DropReason("stored in a damaged part of the log", fix="the disk"),
    REFUSED: DropReason(
        "rejected by the receiver or a mapping, too large as values, or Sparkplug data that cannot be read or named",
        fix="the log, permissions and size limit of the receiver that rejected them",
    ),
    NO_RULE: DropReason("no longer matched by a rule of the destination", fix="the rules of that destination"),
    LOOP: DropReason("routing loop, or too many hops", alarm=False, fix="the rules of that destination"),
    DELAYED: DropReason("a malformed $delayed/ topic, or too many delayed messages", fix="delayed.max_messages"),
    RETENTION: DropReason(
        "its queue exceeded its own size or age limit",
        fix="max_bytes and max_age of that destination, or else application_log.max_bytes and max_age",
    ),
    BACKPRESSURE: DropReason(
        "discarded unacknowledged while the publisher was paused", alarm=False, fix="store.max_bytes"
    ),
    RETAINED_FULL: DropReason("not retained: retained messages are at their limit", fix="mqtt.max_retained_bytes"),
}


def drop_reason(name: str) -> DropReason:
    """Look up a reason. An unknown one, counted by a later release, is reported as a loss."""
    return DROP_REASONS.get(name) or DropReason("", fix=name)
