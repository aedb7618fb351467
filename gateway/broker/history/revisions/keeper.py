"""Keep the revisions in the broker: record each change of the settings and each correction, and store them."""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, final

from gateway.broker.features.revision_port import RevisionPort
from gateway.broker.history.revisions.revisions import NOBODY, Correction, Revisions
from gateway.common.base.output_notes import LogPosition
from gateway.common.settings.table import Settings
from gateway.common.status.resend import CountPeriod
from gateway.common.util.log import Log
from gateway.common.util.safe_csv import utc_text

_TOPICS_CACHED: Final = 10_000


@final
class RevisionKeeper:
    """Create it when the log is loaded, and before any message is sent. ``rows`` are those of the state table."""

    def __init__(self, port: RevisionPort, rows: Iterable[tuple[str, bytes]], now: Callable[[], int], log: Log) -> None:
        self._port, self._now, self._log = port, now, log
        self.revisions = Revisions(rows)
        self.revisions.end_at(port.present(now()).offset)
        self._corrections: dict[tuple[str, str, tuple[str, ...]], list[Correction]] = {}  # by receiver, topic, reread
        self._is_corrected = False  # since the last save
        self._forgotten_until = self._latest_forgotten()
        if self.revisions.damaged:
            log.warning("the record of earlier reading options and tags is damaged: today's apply to all messages")
        port.past.look_up = self.revisions.look_up
        port.past.before_answer = self.revisions.before_answer
        self._publish()

    def configure(self, settings: Settings) -> None:
        """Call this before the core gets the settings, so that no message is sent by rules that are not recorded."""
        now, had_past = self._now(), self._port.past.end_offset > 0
        self.revisions.note(settings, self._port.present(now), lambda name: self._port.first_unsent(name, now))
        # A book without a past can wait for the commit of the destination's first message.
        if self._save() and (had_past or self._port.past.end_offset > 0):
            self._port.commit(now)

    def correct(
        self,
        receiver: str,
        topic: str,
        reread: Collection[str],
        first: LogPosition,
        end: LogPosition,
        periods: Sequence[CountPeriod] = (),
    ) -> None:
        """Record that a destination gets a topic's messages from ``first`` to ``end`` by today's reading options, and
        by today's tags if its source is in ``reread``. Call this before the copies are queued, and ``save`` later.
        """
        past = self._port.past
        for correction in self._corrections_for(receiver, topic, tuple(reread), periods):
            until = end if correction.end is None else LogPosition(*map(min, end, correction.end, strict=True))
            since = LogPosition(*map(max, first, correction.start, strict=True))
            if correction.timeline.assign(correction.digest, since, until):
                self._is_corrected = True
                past.end_offset, past.end_utc = max(past.end_offset, until.offset), max(past.end_utc, until.utc)

    def backdate_device_field(self, receiver: str, topic: str) -> None:
        """Correct the whole past of a source that has just this topic. Call ``save`` later."""
        offset = self._port.present(self._now()).offset
        self.revisions.books[receiver].backdate_device_field(topic, offset, self.revisions.texts)
        self._is_corrected = True

    def note_outdated(self, topic: str, names: set[str]) -> None:
        """Record the names that an answer has taken from a topic. Call ``save`` later."""
        for book in (book for book in self.revisions.books.values() if topic in book.answered):
            book.answered[topic].outdated.update(names)
        self._is_corrected = True

    def _corrections_for(
        self, receiver: str, topic: str, reread: tuple[str, ...], periods: Sequence[CountPeriod]
    ) -> list[Correction]:
        found = self._corrections.get((receiver, topic, reread))
        if found is None:
            # A destination that is added later begins with the corrected tags.
            for_later = [one for one in self.revisions.corrections(NOBODY, reread, periods) if one.is_of_tags]
            found = [
                correction
                for correction in (*self.revisions.corrections(receiver, reread, periods), *for_later)
                if correction.concerns(topic)
            ]
            if len(self._corrections) >= _TOPICS_CACHED:
                self._corrections.clear()
            self._corrections[receiver, topic, reread] = found
        return found

    def save(self) -> None:
        """Store the corrections with the next commit."""
        self._corrections.clear()  # the next resend may have other periods
        if self._is_corrected:
            self.revisions.keep_within_limits()
            self._save()

    def _save(self) -> bool:
        self._is_corrected = False
        self._corrections.clear()
        self._publish()
        if (forgotten_until := self._latest_forgotten()) > self._forgotten_until:
            self._forgotten_until = forgotten_until
            self._log.warning(
                f"the reading options and tags from before {utc_text(forgotten_until)} are no longer all kept: "
                "a resend or a repair of that time can give other rows"
            )
        rows = self.revisions.take_rows()
        self._port.state_port.put_rows(rows, counts_as_pending=True)
        return bool(rows)

    def _latest_forgotten(self) -> int:
        return max((book.forgotten_until for book in self.revisions.books.values()), default=0)

    def _publish(self) -> None:
        self._port.past.end_offset, self._port.past.end_utc = self.revisions.last_change()
