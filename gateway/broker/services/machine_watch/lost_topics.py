"""Tell by their times which topics keep sending, which have stopped, and which have replaced others."""

from collections.abc import Collection, Mapping
from typing import Final

from gateway.broker.machines.known_sources import OVERLAP_MS, KnownTopic, Move

GRACE_MS: Final = 30_000  # for the other topics of a device to be heard
PAUSES: Final = 3  # a topic that has missed so many of its messages has stopped
MESSAGES_MIN: Final = 3  # fewer may be a notice, as at a shutdown
STEADY_MS: Final = 300_000  # messages over less time may be a test by hand
STEADY_MESSAGES: Final = 10  # so many are no such test,
STEADY_OCCASIONS: Final = 3  # if they were not sent in a burst or two
STEADY_BEATS: Final = 3  # nor are so many equal pauses, as of a sensor that sleeps between its messages
SERIES_ENDS_MS: Final = 90_000_000  # a day and an hour, after which a message continues no series


def note_unread(topic: KnownTopic, count: int, pause_ms: int) -> None:
    """Count missed messages that are no commands. ``pause_ms`` has passed since the topic's earlier messages."""
    if not topic.unread or pause_ms > SERIES_ENDS_MS:
        topic.unread = topic.unread_ms = topic.occasions = topic.rhythm_ms = topic.beats = pause_ms = 0
    topic.unread += count
    topic.unread_ms += pause_ms
    if pause_ms or not topic.occasions:  # a filter stands for many topics of one check
        topic.occasions += 1
    if pause_ms >= GRACE_MS:
        is_in_rhythm = abs(pause_ms - topic.rhythm_ms) <= OVERLAP_MS + topic.rhythm_ms // 10
        topic.beats = topic.beats + 1 if is_in_rhythm else 1
        topic.rhythm_ms = pause_ms


def is_steady(topic: KnownTopic) -> bool:
    """Tell whether the missed messages of a topic look like those of a machine, and not of a person."""
    are_many = topic.unread >= STEADY_MESSAGES and topic.occasions >= STEADY_OCCASIONS
    return topic.unread > 0 and topic.unread_ms >= STEADY_MS and (are_many or topic.beats >= STEADY_BEATS)


def worth_comparing(
    collected: Mapping[str, KnownTopic], missed: Collection[KnownTopic], now: int
) -> dict[str, KnownTopic]:
    """Return the collected topics that a missed one may have replaced, and one for all the others.

    ``has_replaced`` gives the same answers with these, and need not compare hundreds of topics with each other.
    """
    begun, heard = max(topic.missed_by for topic in missed), max(topic.last for topic in missed)
    found, has_other = {}, False
    for name, known in collected.items():
        if has_stopped(known, now if known.last <= begun else heard):
            found[name] = known
        elif not has_other:
            found[name], has_other = known, True
    return found


def has_replaced(name: str, topic: KnownTopic, collected: Mapping[str, KnownTopic], now: int) -> bool:
    """Tell whether a topic that was never collected has taken the place of a ``collected`` one."""
    if any(_has_taken_over(topic, known) and _is_same_data(name, other) for other, known in collected.items()):
        return True
    return bool(replaced_topic(name, topic, collected, now))


def replaced_topic(name: str, new: KnownTopic | Move, collected: Mapping[str, KnownTopic], now: int) -> str:
    """Return the ``collected`` topic that has stopped in favour of the one with this name, or ""."""
    stopped = {
        other: known for other, known in collected.items() if known.last <= new.missed_by and has_stopped(known, now)
    }
    for other in stopped:
        if _is_same_data(name, other):
            return other
    if not stopped or new.missed < MESSAGES_MIN:
        return ""
    for other, known in stopped.items():
        if known.pause and not has_stopped(known, new.missed_since):
            return other
    return max(stopped, key=lambda other: stopped[other].last) if len(stopped) == len(collected) else ""


def replaced_so_far(name: str, new: KnownTopic | Move, collected: Mapping[str, KnownTopic]) -> str:
    """Like ``replaced_topic``, for a topic that gets its destination before a slow one can be known to have stopped."""
    others = {other: known for other, known in collected.items() if other != name and known.first < new.missed_by}
    unheard = [other for other, known in others.items() if known.last <= new.missed_by]
    for other in unheard:
        if _is_same_data(name, other):
            return other
    return unheard[0] if unheard and len(unheard) == len(others) and new.missed >= MESSAGES_MIN else ""


def may_yet_replace(new: Move, collected: Mapping[str, KnownTopic], now: int) -> bool:
    """Tell whether ``replaced_topic`` may find one later."""
    unheard = [known for known in collected.values() if known.last <= new.missed_by]
    return any(new.missed < MESSAGES_MIN or not has_stopped(known, now) for known in unheard)


def has_stopped(topic: KnownTopic, at: int) -> bool:
    return at - topic.last > _patience(topic)


def is_revived(topic: KnownTopic, newest: int, now: int) -> bool:
    """Tell whether a topic that is sent now had stopped by the time at which the device's ``newest`` one began."""
    return topic.pause > 0 and has_stopped(topic, now) and newest > max(topic.first, topic.last - OVERLAP_MS)


def has_returned(topic: KnownTopic, collected: Mapping[str, KnownTopic]) -> bool:
    """Tell whether a lost topic that was never collected has stopped, while the device sends on a collected one."""
    if not topic.is_lost or topic.was_collected or topic.is_beside:
        return False
    return any(has_stopped(topic, known.last) for known in collected.values())


def _has_taken_over(topic: KnownTopic, former: KnownTopic) -> bool:
    """Tell whether a topic has begun after the other and outlasted it, even if both were sent for a while."""
    return topic.first - former.first > GRACE_MS and topic.last - former.last > _patience(former) and former.pause > 0


def _patience(topic: KnownTopic) -> int:
    return max(PAUSES * topic.pause, GRACE_MS)


def _is_same_data(name: str, other: str) -> bool:
    """A machine that is moved keeps the last level of its topics."""
    return name.removesuffix("/#").rpartition("/")[2] == other.removesuffix("/#").rpartition("/")[2]
