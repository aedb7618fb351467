"""What has become of each destination's messages, by arrival time, until the completeness report collects it.

A destination is a persistent session or shared group, and its "sid" is its stored id. ``log/outcomes.py`` counts
deliveries in a ``Tally`` and adds a ``Loss`` for dropped messages. The report's recorder takes both from ``Outcomes``.

Memory is bounded by making the notes coarser, never by leaving a loss out: intervals are joined and topics widened.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.traffic import Traffic
from gateway.common.base.counters import DropCount
from gateway.common.status.drop_reasons import QOS0_OFFLINE

MINUTE_MS: Final = 60_000
HOUR_MS: Final = 3_600_000
JOIN_MS: Final = 60_000  # losses this close together are one interval
REFUSED_MAX: Final = 4096  # subscriptions between two collections
LATE_MS: Final = 30_000  # a message that is committed later than this after its arrival is backdated
LOSSES_MAX: Final = 20_000  # intervals between two collections; further losses are joined, however far apart
SOURCES_MAX: Final = 4000  # pairs of destination and topic between two saves, and as many with prefixes
TOPIC_BYTES_MAX: Final = 1024  # longer topics are truncated
ABSENCES_MAX: Final = 256  # between two collections; then they are handed to their sessions early
MISSED_TOPICS_MAX: Final = 10_000  # likewise, in all absences
REJECTIONS_MAX: Final = 100  # between two collections; further gaps lack their sender
CLEANED_MAX: Final = 100
AT_RISK_MAX: Final = 200  # if a crash can lose messages of more destinations, it counts for all
NOW: Final = -1  # a time that stands for the period since the last collection

# the totals of an hour, by index
ACKNOWLEDGED: Final = 0
SENT: Final = 1  # sent at QoS 0, without an acknowledgement
DROPPED: Final = 2
DEAD_LETTERED: Final = 3

# kinds of intervals; these numbers are stored
LOST: Final = 0
UNCERTAIN: Final = 1  # the number of lost messages is unknown, and may be 0
DEAD: Final = 2  # kept as dead letters
UNCONFIRMED: Final = 3  # dropped after they were sent
REQUEUED: Final = 4  # cancels DEAD
CONFIRMED: Final = 5  # cancels UNCONFIRMED
DELIVERED: Final = -1  # not a loss: only a copy that was no longer needed is dropped

# Some messages of a queue: (first arrival time, last arrival time, count). Times are UTC ms; a first of 0 is unknown.
type ArrivalRange = tuple[int, int, int]


@final
class Tally:
    """The totals of one destination, by hour of arrival."""

    def __init__(self) -> None:
        self.hours: dict[int, list[int]] = {}
        # the latest hour's acknowledgements, which are too frequent for a lookup
        self.start: i64 = -HOUR_MS
        self.acknowledged: i64 = 0

    def acknowledge(self, utc_ms: i64) -> None:
        if not self.start <= utc_ms < self.start + HOUR_MS:
            self.finish()
            self.start = utc_ms - utc_ms % HOUR_MS
        self.acknowledged += 1

    def finish(self) -> None:
        if self.acknowledged:
            self.add(self.start, ACKNOWLEDGED, self.acknowledged)
            self.acknowledged = 0

    def add(self, utc_ms: i64, index: int, count: int) -> None:
        hour: int = utc_ms // HOUR_MS
        totals = self.hours.get(hour)
        if totals is None:
            totals = [0, 0, 0, 0]
            self.hours[hour] = totals
        totals[index] += count


@final
class Backdated:
    """The messages of one stream in one segment that did not arrive at the time of their commit."""

    def __init__(self, committed: int, offset: int) -> None:
        self.committed = committed  # the segment's UTC time when it was read; a step of the clock changes it
        self.first = offset  # the range of their offsets
        self.last = offset
        self.minutes: dict[int, int] = {}  # message count by minute of arrival, before any clock step


@final
class Loss:
    """Messages on one topic or filter (b"" = unknown) that arrived from ``first`` to ``last``, in UTC ms."""

    def __init__(self, sid: int, cause: str, kind: int, topic: bytes, first: i64, last: i64) -> None:
        self.sid = sid  # 0 = before any queue
        self.cause = cause
        self.kind = kind
        self.topic = topic
        self.first = first
        self.last = last
        self.count: int = 0


@lru_cache(maxsize=1024)  # an eviction asks for each topic once for every queue
def _wider(topic: bytes) -> bytes:
    """Return one topic for all those of a Sparkplug node, or a filter for the first one or two levels."""
    levels = topic.split(b"/", 4)
    if levels[0] == b"spBv1.0" and len(levels) >= 4:
        return b"/".join([levels[0], levels[1], b"NDATA", levels[3]])
    return b"/".join([*levels[: min(2, len(levels) - 1)], b"#"])


@final
class Absence:
    """Some offline sessions, and the QoS 0 messages that all of them have missed (log/drops.py)."""

    def __init__(self, counts: list[DropCount], destinations: list[int]) -> None:
        self.counts = counts  # one for each session
        self.destinations = destinations  # the sids of the sessions for which a missed message is a gap
        self.topics: dict[bytes, Loss] = {}
        self.first_utc: i64 = 0  # of the first of these messages. All are of the same minute.


def _merged(losses: list[Loss], topic_of: Callable[[bytes], bytes]) -> list[Loss]:
    by_topic: dict[bytes, Loss] = {}
    for loss in losses:
        topic = topic_of(loss.topic)
        merged = by_topic.get(topic)
        if merged is None:
            merged = by_topic[topic] = Loss(loss.sid, loss.cause, loss.kind, topic, loss.first, loss.last)
        merged.first = min(merged.first, loss.first)
        merged.last = max(merged.last, loss.last)
        merged.count += loss.count
    return list(by_topic.values())


@final
class Ended:
    """A persistent session or shared group that has ended."""

    def __init__(self, sid: int, name: str, filters: list[str], utc_ms: int) -> None:
        self.sid = sid
        self.name = name
        self.filters = filters
        self.utc_ms = utc_ms


@final
class Rejected:
    """A message that was refused for its size or topic name. ``topics`` are those under which its gap is noted."""

    def __init__(self, client_id: str, why: str, topics: list[str]) -> None:
        self.client_id = client_id
        self.why = why
        self.topics = topics


@final
class Outcomes:
    """Destinations are persistent sessions and groups, by sid. Nothing is noted unless ``on`` is set."""

    def __init__(self) -> None:
        self.on: bool = False
        self.urgent: bool = False  # the next commit must include these notes
        self.before_commit: Callable[[], None] | None = None  # the recorder's callback that adds them
        # Gets the sid, topic, offset, arrival time and drop reason of a stream's message, and returns the kind of loss.
        self.judge: Callable[[int, bytes, int, int, str], int] | None = None
        self.tallies: dict[int, Tally] = {}
        self.losses: list[Loss] = []
        self._latest: dict[tuple[int, str, int, bytes], Loss] = {}  # by sid, cause, kind and topic
        self.sources: set[tuple[int, bytes]] = set()  # sid and topic of each loss since the last save
        self.ignored: set[int] = set()  # sids that do not count; their losses are noted without topics
        self.changed: dict[int, bool] = {}  # sids whose subscriptions have changed
        self.withdrawn: list[tuple[int, str]] = []  # subscriptions that the ACL has ended
        self.refused: list[tuple[int, str]] = []  # and those that it has not granted
        self.ended: list[Ended] = []
        self.at_risk: dict[int, bool] = {}  # sids for which a crash can lose messages, or the record of their loss
        self.at_risk_commit: int = 0  # the number of the commit that stores the last of them
        self.at_risk_targets: object = None  # the last list of targets that was added to those
        self.backdated: dict[int, tuple[int, int]] = {}  # by sid: start and end of the backdated arrival times
        self.read_to: dict[int, int] = {}  # the offset up to which a stream's service has handled its messages
        self.rejected: list[Rejected] = []
        self.absences: dict[tuple[int, ...], Absence] = {}  # by the sids of their sessions
        self._missed_topics: int = 0  # in all absences
        self.traffic = Traffic()
        self.cleaned: dict[str, int] = {}  # by client id: the queued messages that its clean start has discarded

    def tally(self, sid: int) -> Tally:
        found = self.tallies.get(sid)
        if found is None:
            found = Tally()
            self.tallies[sid] = found
        return found

    def add_loss(self, sid: int, cause: str, kind: int, topic: bytes, first: i64, last: i64, count: int) -> None:
        """Note lost messages that arrived from ``first`` to ``last``. Nearby intervals are joined."""
        crowded = len(self.losses) >= LOSSES_MAX
        source = b"" if sid in self.ignored else self._source(sid, topic[:TOPIC_BYTES_MAX])
        key = (sid, cause, kind, source)
        loss = self._latest.get(key)
        joins = loss is not None and (last == NOW) == (loss.last == NOW)
        if loss is not None and joins and (crowded or (first <= loss.last + JOIN_MS and last >= loss.first - JOIN_MS)):
            loss.first = min(loss.first, first)
            loss.last = max(loss.last, last)
        else:
            loss = Loss(sid, cause, kind, source, first, last)
            self._latest[key] = loss
            self.losses.append(loss)
        loss.count += count

    def _source(self, sid: int, topic: bytes) -> bytes:
        """Widen a topic once there are too many, since some plants use a new one for each message."""
        if (sid, topic) not in self.sources:
            if len(self.sources) >= SOURCES_MAX:
                topic = _wider(topic)
            if len(self.sources) >= 2 * SOURCES_MAX and (sid, topic) not in self.sources:
                return b""
            self.sources.add((sid, topic))
        return topic

    def add_absence(self, sids: tuple[int, ...], absence: Absence) -> None:
        if len(self.absences) >= ABSENCES_MAX:
            self._end_absences()
        self.absences[sids] = absence

    def add_missed(self, absence: Absence, topic: bytes, utc_ms: i64, noted_at: i64) -> None:
        """Note a message that the sessions of an absence have missed. ``noted_at`` is ``utc_ms``, or NOW if the message
        has no time.
        """
        if utc_ms // MINUTE_MS != absence.first_utc // MINUTE_MS or noted_at == NOW:
            self._hand_out(absence)
        if not absence.topics:
            absence.first_utc = utc_ms
        loss = absence.topics.get(topic)
        if loss is None:
            loss = absence.topics[topic] = Loss(0, QOS0_OFFLINE, LOST, topic, noted_at, noted_at)
            self._missed_topics += 1
        loss.first = min(loss.first, noted_at)
        loss.last = max(loss.last, noted_at)
        loss.count += 1
        if noted_at == NOW:
            self._hand_out(absence)
        elif self._missed_topics >= MISSED_TOPICS_MAX:
            self._end_absences()

    def _end_absences(self) -> None:
        for absence in self.absences.values():
            self._hand_out(absence)
        self.absences = {}

    def _hand_out(self, absence: Absence) -> None:
        """Give each destination the notes of its absence. Many topics are first widened, as ``_source`` would do."""
        losses = list(absence.topics.values())
        if not losses:
            return
        absence.topics = {}
        self._missed_topics -= len(losses)
        if len(losses) * len(absence.destinations) > SOURCES_MAX:
            losses = _merged(losses, _wider)
        if len(losses) * len(absence.destinations) > SOURCES_MAX:
            losses = _merged(losses, lambda _topic: b"")
        count = sum([loss.count for loss in losses])
        for sid in absence.destinations:
            self.tally(sid).add(absence.first_utc, DROPPED, count)
            for loss in losses:
                self.add_loss(sid, loss.cause, loss.kind, loss.topic, loss.first, loss.last, loss.count)

    def take_losses(self) -> list[Loss]:
        self._end_absences()
        losses = self.losses
        self.losses = []
        self._latest = {}
        return losses

    def take_tallies(self) -> dict[int, Tally]:
        self._end_absences()
        tallies = self.tallies
        self.tallies = {}
        for tally in tallies.values():
            tally.finish()
        return tallies
