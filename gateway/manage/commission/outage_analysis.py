"""Determine what happened to a device's messages during an outage, from a counter metric or from their timestamps.

A counter is an integer metric that rises by one with each value. A message is late if it was made during the outage and
arrived afterwards. ``offset`` converts the device's timestamps to the gateway's monotonic time.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import median
from typing import Final, final

from gateway.manage.commission.probe_events import DATA, Message

SLACK_MS: Final = 250  # between a device's clock and what a message needs to come
WITH_SEQ: Final = ("NBIRTH", "DBIRTH", "NDATA", "DDATA", "DDEATH")


@final
@dataclass(frozen=True, slots=True)
class Window:
    """The period of an outage. ``messages[start:]`` arrived after the link was cut. All times are monotonic ms."""

    start: int
    cut_at: int
    back_at: int
    making_ms: int  # for so long after the cut the device surely went on making data
    end_at: int  # when the observation ended


@final
@dataclass(slots=True)
class Outage:
    """The result of an outage. None means unknown."""

    away_ms: int = 0
    made: int | None = None  # data made from the cut to the last that came
    missing: int | None = None  # of them
    made_away: int | None = None  # of ``made``, those of the outage itself
    late: int = 0  # counts, or messages where nothing counts, that came afterwards and were made within the outage
    dropped: str | None = None  # of what is missing: "oldest" or "newest" were given up
    historical: int = 0  # messages after the reconnect that are marked is_historical
    original_timestamps: bool | None = None  # the late messages are dated within the outage
    before_birth: int = 0  # of the late ones
    order: str | None = None  # "history_first", "live_first", "mixed"
    seq_given: str | None = None  # "enqueue", "send"
    seq_gaps: bool | None = None  # in the sequence numbers after the new birth
    idle: bool = False  # the counter stood still while it was away

    @property
    def complete(self) -> bool | None:
        """Whether everything arrived."""
        return None if self.missing is None else self.missing == 0


def account(messages: Sequence[Message], window: Window, counter: str | None, interval_ms: int) -> Outage:
    """Analyse the messages created within the window. ``interval_ms`` is the usual time between data messages."""
    outage = Outage(away_ms=window.back_at - window.cut_at)
    before = [message for message in messages[: window.start] if message.type in DATA]
    since = [message for message in messages[window.start :] if message.type in DATA]
    offset = _offset(before)
    if counter is not None:
        late = _by_counter(outage, before, since, window, counter, interval_ms, offset)
    else:
        late = _by_time(outage, since, window, interval_ms, offset)
        outage.late = len(late)
    outage.historical = sum(message.historical for message in since if message.at >= window.back_at)
    if late and offset is not None:
        outage.original_timestamps = all(_made(message, offset) < window.back_at - SLACK_MS for message in late)
    _place(outage, messages, window, late)
    return outage


def _offset(before: Sequence[Message]) -> int | None:
    """Return the gateway's monotonic time minus the device's clock, estimated from live messages."""
    found = [message.at - message.made_at for message in before[-20:] if message.made_at is not None]
    return int(median(found)) if found else None


def _made(message: Message, offset: int) -> int:
    """Return a message's creation time in the gateway's monotonic ms, or its arrival time if it has no timestamp."""
    return message.at if message.made_at is None else message.made_at + offset


def _by_counter(
    outage: Outage,
    before: Sequence[Message],
    since: Sequence[Message],
    window: Window,
    counter: str,
    interval_ms: int,
    offset: int | None,
) -> list[Message]:
    """Count the missing counter values, and return the late messages."""
    counts_before = [count for message in before for count in message.integers.get(counter, ())]
    counted = [message for message in since if counter in message.integers]
    if not counts_before or not counted:
        return []
    last = counts_before[-1]
    made = {count for message in counted for count in message.integers[counter]}
    back = [message for message in counted if message.at >= window.back_at]
    restarted = any(min(message.integers[counter]) < last for message in back if not _resent(message, before))
    highest = max(made)
    expected = (window.end_at - window.cut_at) / interval_ms
    throughout = window.making_ms >= window.back_at - window.cut_at
    if throughout and not restarted and highest - last < expected - 0.5 * window.making_ms / interval_ms:
        outage.idle = True
        return []
    within = last + max(1, int(0.9 * window.making_ms / interval_ms))  # the highest count surely made in the outage
    dated_earlier = {
        id(message) for message in back if offset is not None and _made(message, offset) < window.back_at - SLACK_MS
    }
    late = [
        message
        for message in back
        if _among(message, counter, last, within) or (id(message) in dated_earlier and not restarted)
    ]
    late = [message for message in late if max(message.integers[counter]) > last]
    if restarted:  # it counts anew: what is late must say so by its time
        late = [message for message in late if id(message) in dated_earlier]
    delivered_counts = {count for message in late for count in message.integers[counter] if count > last}
    outage.late = len(delivered_counts)
    if restarted:
        if offset is not None:
            outage.made = within - last
            outage.missing = len(set(range(last + 1, within + 1)) - delivered_counts)
        return late
    # Just before the cut, retransmissions may have followed newer messages, which have arrived too.
    link = [message for message in before if message.connection == before[-1].connection]
    early = {count for message in link for count in message.integers.get(counter, ())}
    missing = set(range(last + 1, highest + 1)) - made - early
    outage.made, outage.missing = highest - last, len(missing)
    outage.made_away = len(missing | delivered_counts)
    if missing and delivered_counts:
        if max(missing) < min(delivered_counts):
            outage.dropped = "oldest"
        elif min(missing) > max(delivered_counts):
            outage.dropped = "newest"
        else:
            outage.dropped = None
    return late


def _among(message: Message, counter: str, low: int, high: int) -> bool:
    return any(low < count <= high for count in message.integers[counter])


def _resent(message: Message, before: Sequence[Message]) -> bool:
    """Return whether a message is a retransmission from before the link was cut.

    The inflight limit bounds the search.
    """
    return any(message.digest == other.digest for other in before[-1000:])


def _by_time(
    outage: Outage, since: Sequence[Message], window: Window, interval_ms: int, offset: int | None
) -> list[Message]:
    """Count the messages whose timestamp lies in the window, for a node without a counter."""
    if offset is None:
        return [message for message in since if message.historical]
    edge = max(SLACK_MS, interval_ms)
    late = [
        message
        for message in since
        if message.at >= window.back_at
        and window.cut_at + edge < _made(message, offset) < min(window.back_at, window.cut_at + window.making_ms) - edge
    ]
    made = int(max(window.making_ms - 2 * edge, 0) / interval_ms)
    if made and (not late or len(late) >= 0.9 * made):
        outage.made = made
        outage.missing = 0 if late else made
    return late


def _place(outage: Outage, messages: Sequence[Message], window: Window, late: Sequence[Message]) -> None:
    """Determine the order of the late messages relative to the new birth, the live data and seq."""
    session = [message for message in messages[window.start :] if message.at >= window.back_at]
    born = next((at for at, message in enumerate(session) if message.type == "NBIRTH"), None)
    if born is not None:
        numbers = [message.seq for message in session[born:] if message.type in WITH_SEQ and message.seq is not None]
        outage.seq_gaps = any((b - a) % 256 != 1 for a, b in pairwise(numbers))
    if not late:
        return
    late_ids = {id(message) for message in late}
    places = [at for at, message in enumerate(session) if id(message) in late_ids]
    outage.before_birth = sum(born is not None and at < born for at in places)
    live = [at for at, message in enumerate(session) if message.type in DATA and id(message) not in late_ids]
    if live:
        if places[-1] < live[0]:
            outage.order = "history_first"
        elif live[0] < places[0]:
            outage.order = "live_first"
        else:
            outage.order = "mixed"
    outage.seq_given = _seq_given(messages[: window.start], session, places[0])


def _seq_given(before: Sequence[Message], session: Sequence[Message], at: int) -> str | None:
    """Tell whether the first late message got its seq when it was queued or when it was sent."""
    seq = session[at].seq
    ahead = [message.seq for message in session[:at] if message.type in WITH_SEQ and message.seq is not None]
    older = [message.seq for message in before if message.type in WITH_SEQ and message.seq is not None]
    if seq is None:
        return None
    if ahead and seq == (ahead[-1] + 1) % 256:
        return "send"
    if older and 0 < (seq - older[-1]) % 256 < 128:  # it goes on from the session before, perhaps with some lost
        return "enqueue"
    return None
