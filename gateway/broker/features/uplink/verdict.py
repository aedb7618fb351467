"""Classify an uplink's failed deliveries, and decide whether the message itself causes the failure.

A message is the cause if it keeps failing while others are accepted. Without other messages, only a reason code can
show that.

``isolation`` calls ``is_poison`` after each failure, and dead-letters the message if it returns True. An outage must
not empty the queue that way, so in doubt the answer is False. ``suspect.proofs`` counts the times that another message
was accepted after it had failed. Nothing here changes any state.
"""

from typing import Final

from gateway.broker.core.model.message import Message
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.progress import (
    CLOSED,
    PERMANENT,
    SILENT,
    TEMPORARY,
    THROTTLED,
    Suspect,
    UplinkProgress,
)
from gateway.common.status import failures
from gateway.mqtt.reasons import (
    IMPLEMENTATION_SPECIFIC_ERROR,
    MESSAGE_RATE_TOO_HIGH,
    NOT_AUTHORIZED,
    PACKET_IDENTIFIER_IN_USE,
    PACKET_TOO_LARGE,
    PAYLOAD_FORMAT_INVALID,
    QUOTA_EXCEEDED,
    RECEIVE_MAXIMUM_EXCEEDED,
    RETAIN_NOT_SUPPORTED,
    SERVER_BUSY,
    TOPIC_NAME_INVALID,
    UNSPECIFIED_ERROR,
    reason_name,
)

THROTTLING: Final = frozenset({SERVER_BUSY, RECEIVE_MAXIMUM_EXCEEDED, MESSAGE_RATE_TOO_HIGH, QUOTA_EXCEEDED})
UNEXPLAINED: Final = frozenset({UNSPECIFIED_ERROR, IMPLEMENTATION_SPECIFIC_ERROR, PACKET_IDENTIFIER_IN_USE})
BAD_MESSAGE: Final = frozenset({TOPIC_NAME_INVALID, PACKET_TOO_LARGE, PAYLOAD_FORMAT_INVALID, RETAIN_NOT_SUPPORTED})
WHY_CLOSED: Final = "closed"
WHY_SILENT: Final = "no_ack"

# by kind of failure
# Attempts before a later message may pass.
TRIES: Final = {PERMANENT: 1, TEMPORARY: 2, THROTTLED: 3, CLOSED: 3, SILENT: 1}
# How often another message must be accepted after it has failed.
PROOFS: Final = {PERMANENT: 1, TEMPORARY: 12, THROTTLED: 8, CLOSED: 5, SILENT: 2}
# Attempts before the verdict, if the queue offers no more proof.
LAST_TRIES: Final = {PERMANENT: 3, TEMPORARY: 5, THROTTLED: 8, CLOSED: 6, SILENT: 2}
PROBES: Final = {PERMANENT: 32, TEMPORARY: 4, THROTTLED: 2, CLOSED: 8, SILENT: 2}  # later messages tried per round
CHEAP_PROBES: Final = 32  # instead, when a failure costs no connection
EXTRA_PROOFS_MAX: Final = 12  # extra proofs and attempts required, after suspects have turned out to be good
UNPROVEN_MAX: Final = 4  # messages in a row that go to a dead-letter topic without proof
TAIL_MAX: Final = 16  # messages in a row that are judged by how they differ from the accepted ones
SAMPLE_MIN: Final = 50  # accepted messages that this comparison needs
TOPICS_MAX: Final = 1000
SIZE_MARGIN: Final = 256  # bytes
CROWD_MAX: Final = 4  # extra proofs required while other messages fail too


def kind_of_ack(code: int) -> int:
    if code in THROTTLING:
        return THROTTLED
    return TEMPORARY if code in UNEXPLAINED else PERMANENT


def kind_of_disconnect(code: int) -> int:
    if code in THROTTLING:
        return THROTTLED
    return PERMANENT if code in BAD_MESSAGE else CLOSED


def why_of(code: int) -> str:
    return f"0x{code:02X}"


def describe(why: str) -> str:
    if why == WHY_CLOSED:
        return "the connection ends"
    if why == WHY_SILENT:
        return "no acknowledgement"
    return f"{reason_name(int(why, 16))}, {why}"


def cause_of(why: str) -> str:
    if why == why_of(NOT_AUTHORIZED):
        return failures.LACKS_RIGHT
    return failures.AT_LIMIT if why == why_of(QUOTA_EXCEEDED) else failures.REJECTS_MESSAGES


def is_backpressure(remote: Remote, suspect: Suspect) -> bool:
    """Tell whether a refusal is backpressure: a remote Forebay sends 0x97 while its store or its retained-message quota
    cannot take messages.
    """
    return remote.is_gateway and suspect.kind == THROTTLED and not suspect.delivery.retain


def is_poison(progress: UplinkProgress, suspect: Suspect, has_untried: bool, has_dead_letter_topic: bool) -> bool:
    """Tell whether a suspect that has just failed again is a poison message.

    ``has_untried``: the queue has untried messages to compare it with. ``has_dead_letter_topic``: a program reads the
    dead letters, and expects a few refused messages without waiting for other traffic.
    """
    if suspect.kind == PERMANENT:
        few = (
            has_dead_letter_topic
            and not has_untried
            and progress.dead_lettered_in_a_row + len(progress.suspects) <= UNPROVEN_MAX
        )
        if suspect.proofs or (few and suspect.failures > 1 and suspect is next(iter(progress.suspects.values()))):
            return True
    elif suspect.proofs >= PROOFS[suspect.kind] + progress.extra_proofs + min(len(progress.suspects) - 1, CROWD_MAX):
        return True
    extra_tries = 0 if suspect.kind == PERMANENT else progress.extra_proofs
    if has_untried or suspect.failures < LAST_TRIES[suspect.kind] + extra_tries:
        return False
    return suspect.proofs > 0 or is_poison_tail(progress, suspect)


def is_poison_tail(progress: UplinkProgress, suspect: Suspect) -> bool:
    """Tell whether a refused message at the end of the queue is a poison message.

    The permission for all topics might have been revoked. So the message must be the only suspect, or every suspect
    must differ from all accepted messages.
    """
    if suspect.kind != PERMANENT:
        return False
    if len(progress.suspects) == 1 and not progress.dead_lettered_in_a_row and not progress.rejecting:
        return suspect.why != why_of(NOT_AUTHORIZED) or progress.accepted > 0
    if suspect.why == why_of(PACKET_TOO_LARGE) and 0 < progress.largest_accepted < suspect.delivery.message.size // 2:
        return True
    if progress.accepted < SAMPLE_MIN or progress.dead_lettered_in_a_row + len(progress.suspects) > TAIL_MAX:
        return False
    return all(is_unusual(progress, other.delivery.message) for other in progress.suspects.values())


def is_unusual(progress: UplinkProgress, message: Message) -> bool:
    """Tell whether a message is far larger than any accepted one, or has a new topic although topics usually repeat."""
    if message.size > 2 * progress.largest_accepted + SIZE_MARGIN:
        return True
    return (
        len(progress.accepted_topics) < min(TOPICS_MAX, progress.accepted // 2)
        and hash(message.topic) not in progress.accepted_topics
    )
