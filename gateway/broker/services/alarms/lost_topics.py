"""Tell a device's lost data from a topic that nobody needs, such as its status beside its collected values."""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from gateway.broker.services.report.known_sources import KnownTopic, Move
from gateway.broker.services.report.traffic_summary import machine_of

GRACE_MS: Final = 30_000  # for the other topics of a device to be heard
OVERLAP_MS: Final = 7500  # times are those of the checks, so successive topics can seem to overlap by one
PAUSES: Final = 3  # a topic that has missed so many of its messages has stopped
MESSAGES_MIN: Final = 3  # fewer may be a notice, as at a shutdown
STEADY_MESSAGES: Final = 10  # so many, over at least the next time, are no test by hand
STEADY_MS: Final = 300_000
STATUS_LEVELS: Final = frozenset(  # as the first or the last level of a topic
    {"status", "stat", "state", "lwt", "will", "online", "connected", "availability", "alive", "heartbeat", "health"}
)


def keeps_sending(topic: KnownTopic) -> bool:
    """Tell whether the missed messages of a client that nobody has added look like those of a machine."""
    return topic.missed >= STEADY_MESSAGES and topic.last - topic.missed_by >= STEADY_MS


def further_machines(missed: Mapping[str, KnownTopic], collected: Iterable[str]) -> list[str]:
    """Return the topics of other machines behind a device's login, which keep sending what nobody reads."""
    steady = [
        name
        for name, topic in missed.items()
        if not topic.is_lost and topic.unread >= STEADY_MESSAGES and topic.unread_ms >= STEADY_MS
    ]
    if not steady:
        return []
    own_prefixes = tuple({machine_of(name).removesuffix("/#") + "/" for name in collected})
    return [name for name in steady if not f"{name}/".startswith(own_prefixes) and not _is_status(name)]


def _is_status(name: str) -> bool:
    levels = name.lower().split("/")
    return levels[0] in STATUS_LEVELS or levels[-1] in STATUS_LEVELS


def worth_comparing(
    collected: Mapping[str, KnownTopic], missed: Collection[KnownTopic], now: int
) -> dict[str, KnownTopic]:
    """Return the collected topics that a missed one may have replaced, and one for all the others.

    ``is_lost`` gives the same answers with these, and need not compare hundreds of topics with each other.
    """
    begun, heard = max(topic.missed_by for topic in missed), max(topic.last for topic in missed)
    found, has_other = {}, False
    for name, known in collected.items():
        if has_stopped(known, now if known.last <= begun else heard):
            found[name] = known
        elif not has_other:
            found[name], has_other = known, True
    return found


def is_lost(name: str, topic: KnownTopic, collected: Mapping[str, KnownTopic], now: int) -> bool:
    """Judge a topic that was never collected: the device has no ``collected`` one, or this has replaced one."""
    if now - topic.missed_since < GRACE_MS:
        return False
    if any(_has_taken_over(topic, known) and _is_same_data(name, other) for other, known in collected.items()):
        return True
    return not collected or bool(replaced_topic(name, topic, collected, now))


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
    if not topic.is_lost or topic.was_collected or topic.is_further_machine:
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
