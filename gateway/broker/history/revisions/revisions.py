"""The books of all destinations of values: take in the settings, look a message up, and correct the past."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Final, NamedTuple, final

from gateway.broker.features.conversion.rules_in_force import BY_TIME, Place, Rules, RulesOf
from gateway.broker.history.revisions.book import Book, unpack_book
from gateway.broker.history.revisions.count_periods import tables_by_period
from gateway.broker.history.revisions.takeovers import with_formers_apart
from gateway.broker.history.revisions.texts import Texts
from gateway.broker.history.revisions.timeline import BEGINNING, UNSET, Timeline, TimelineStep
from gateway.broker.history.revisions.today import Today
from gateway.common.base.acl import covers
from gateway.common.base.output_notes import LogPosition
from gateway.common.base.source_tags import head_of, is_of_source, series_filter
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import FORMER, Part, rebased
from gateway.common.settings.table import Settings
from gateway.common.status.resend import ALL_SOURCES, CountPeriod, names_sources
from gateway.common.util.filter_index import beginning_of, index_of

ROW_PREFIX: Final = "revision "
CHANGES_MAX: Final = 2000  # in one book
PAST_BYTES_MAX: Final = 4 << 20  # of the compressed texts that today's settings no longer have
REMOVED_MAX: Final = 20  # destinations whose books are kept, since they may be added again for the same database
NOBODY: Final = ""  # this book serves the topics that no destination takes as values, and begins each new book
_BOOK_ROW: Final = ROW_PREFIX + "book "
_TEXT_ROW: Final = ROW_PREFIX + "text "
_TOPICS_CACHED: Final = 4096


class Correction(NamedTuple):
    """A timeline, and what a resend with today's rules makes of it."""

    filter: str  # "" for the destination's own options
    source: str  # today's name; "" if it has none
    is_of_tags: bool
    timeline: Timeline
    digest: str
    end: LogPosition | None = None  # of a replaced device: when its successor took over
    start: LogPosition = BEGINNING  # of a device that was on another machine before: when it left that machine

    def concerns(self, topic: str) -> bool:
        return not self.filter or is_of_source(self.filter, topic)


class _Feeding(NamedTuple):
    series: str  # "" = the filter's own topics
    end: LogPosition


@final
class Revisions:
    """Call ``note`` before anything else but ``look_up``."""

    def __init__(self, rows: Iterable[tuple[str, bytes]] = ()) -> None:
        self.texts = Texts()
        self.books: dict[str, Book] = {}  # by ``Stamp.receiver``
        self.damaged: set[str] = set()  # the names of the books that could not be loaded
        self.settings = Settings()  # as they were last noted
        self.today = Today(self.settings, self.texts)
        self._stored = {key: data for key, data in rows if key.startswith(ROW_PREFIX)}
        for key, data in self._stored.items():
            if key.startswith(_TEXT_ROW):
                self.texts.packed[key.removeprefix(_TEXT_ROW)] = data
        for key, data in self._stored.items():
            if key.startswith(_BOOK_ROW):
                self._load_book(key.removeprefix(_BOOK_ROW), data)

    def _load_book(self, name: str, packed: bytes) -> None:
        try:
            book = unpack_book(packed)
        except ValueError, TypeError, LookupError, AttributeError:
            self.damaged.add(name)
            return
        if all(timeline.digests() <= self.texts.packed.keys() for timeline in book.timelines()):
            self.books[name] = book
        else:
            self.damaged.add(name)

    # Changes of the settings

    def settled_sources(self, settings: Settings, taken_over: Collection[str] = ()) -> list[SourceRule]:
        """Return the sources with the former devices apart that were so before, and those of the ``taken_over``."""
        timelines = self.books[NOBODY].tags if NOBODY in self.books else {}

        def is_finished(source: str, former: Part) -> bool:
            latest = timelines[former.filter].latest if former.filter in timelines else UNSET
            return source in taken_over or self._series_of(former.filter, latest).startswith(FORMER)

        return with_formers_apart(settings.source, is_finished)

    def note(self, settings: Settings, present: LogPosition, first_unsent: Callable[[str], LogPosition]) -> None:
        """Begin a revision for whatever has changed.

        Tags apply from the ``present``. Reading options apply from a destination's ``first_unsent`` message, so a new
        destination reads everything with today's.
        """
        self.settings = settings
        today = self.today = Today(settings, self.texts)
        is_first = present.offset <= 1 or NOBODY in self.damaged
        for name in dict.fromkeys((NOBODY, *today.receivers, *self.books)):
            is_new = name not in self.books
            if is_new:
                self.books[name] = self.books[NOBODY].copy() if name != NOBODY else Book()
            book = self.books[name]
            if name in self.damaged:
                book.forgotten_until = present.utc
            book.removed_at = 0 if name == NOBODY or name in today.receivers else book.removed_at or present.utc
            self._note_tags(book, BEGINNING if is_new and is_first else present)
            if is_new or name == NOBODY:
                self._note_options(name, BEGINNING, present)
            else:
                self._note_options(name, first_unsent(name), present)
        self.damaged = set()
        self.keep_within_limits()

    def _note_tags(self, book: Book, first: LogPosition) -> None:
        """Of equally narrow filters, the first wins. So new timelines get the order of the settings."""
        for filter in dict.fromkeys((*book.tags, *self.today.tags)):
            _revise(book.tags.setdefault(filter, Timeline()), self.today.tags.get(filter, UNSET), first)

    def _note_options(self, name: str, first: LogPosition, present: LogPosition) -> None:
        """The queued messages of a source that was retired or replaced keep its options."""
        book, today = self.books[name], self.today
        if name in today.receivers:
            _revise(book.own, today.receivers[name].own, first)
        for filter, digest in today.options.items():
            _revise(book.options.setdefault(filter, Timeline()), digest, first)
        for filter in book.options.keys() - today.options.keys():
            _revise(book.options[filter], UNSET, present)

    def end_at(self, offset: int) -> None:
        """A crash may have left the log shorter than it was at the last change. Its offsets are then used again."""
        for book in self.books.values():
            for timeline in book.timelines():
                timeline.end_at(offset)

    def keep_within_limits(self) -> None:
        """Forget the oldest revisions. The oldest that is left then stands in for them."""
        removed = sorted((book.removed_at, name) for name, book in self.books.items() if book.removed_at)
        for _, name in removed[:-REMOVED_MAX]:
            del self.books[name]
        for book in self.books.values():
            for _ in range(sum(timeline.changes for timeline in book.timelines()) - CHANGES_MAX):
                book.forget_oldest()
        while self.texts.bytes_of(self._digests() - self.today.digests()) > PAST_BYTES_MAX:
            changed = [book for book in self.books.values() if any(timeline.changes for timeline in book.timelines())]
            if not changed:
                break
            min(changed, key=_first_change_of).forget_oldest()
        for book in self.books.values():
            book.tidy()
        self.texts.keep_only(self._digests() | self.today.digests())

    def _digests(self) -> set[str]:
        return {digest for book in self.books.values() for line in book.timelines() for digest in line.digests()}

    def last_change(self) -> LogPosition:
        changes = [timeline.last_change for book in self.books.values() for timeline in book.timelines()]
        offset, utc = max([0, *(last.offset for last in changes)]), max([0, *(last.utc for last in changes)])
        return LogPosition(max(offset, 1) if utc else offset, utc)

    def take_rows(self) -> dict[str, bytes | None]:
        """Return the state rows that have changed since the last call. None deletes a row."""
        rows = {_TEXT_ROW + digest: self.texts.packed[digest] for digest in self._digests()}
        for name, book in self.books.items():
            if name != NOBODY or book.tags or any(timeline.changes for timeline in book.timelines()):
                rows[_BOOK_ROW + name] = book.packed()
        before, self._stored = self._stored, rows
        return {key: rows.get(key) for key in {*before, *rows} if before.get(key) != rows.get(key)}

    # Reading

    def look_up(self, receiver: str, topic: str, place: Place) -> Rules | None:
        book = self.books.get(receiver)
        return None if book is None else book.rules(receiver, topic, place, self.texts)

    def before_answer(self, receiver: str, topic: str, offset: int) -> tuple[list[str], set[str]]:
        answered = self.books[receiver].answered.get(topic) if receiver in self.books else None
        return (answered.fields, answered.outdated) if answered and offset < answered.offset else ([], set())

    def as_sent_to(self, receiver: str) -> RulesOf:
        book = self.books.get(receiver) or self.books[NOBODY]
        return lambda topic, place: book.rules(receiver, topic, place, self.texts)

    def as_stored(self) -> RulesOf:
        """Read each topic as its database does, for trends and exports."""

        @lru_cache(_TOPICS_CACHED)
        def receiver_of(topic: str) -> str:
            takers = (name for name, receiver in self.today.receivers.items() if receiver.takes(topic))
            return next(takers, NOBODY)

        def rules_of(topic: str, place: Place) -> Rules:
            receiver = receiver_of(topic)
            return self.books[receiver].rules(receiver, topic, place, self.texts)

        return rules_of

    def stored_topics(self, topic: str) -> set[str]:
        """Return the topic itself, and each under which a series has ever had its values."""
        found = {topic}
        for book in self.books.values():
            for filter in book.filters_of(topic).with_tags:
                for digest in book.tags[filter].digests():
                    found.add(self.texts.tag_set(filter, digest).for_topic(topic).topic)
        return found

    def beginnings_of(self, filters: Collection[str]) -> tuple[str, ...]:
        """Return the beginnings of all topics whose values may be stored under these filters."""
        wanted, found = index_of(filters), set(map(beginning_of, filters))
        for book in self.books.values():
            for filter, timeline in book.tags.items():
                for digest in timeline.digests():
                    series = self.texts.tag_set(filter, digest).series
                    if series and wanted.overlaps(series_filter(filter, series)):
                        found.add(beginning_of(filter))
        return tuple(found)

    # Corrections

    def corrections(
        self, receiver: str, reread: Collection[str], periods: Sequence[CountPeriod] = ()
    ) -> list[Correction]:
        """List the timelines that a resend with today's reading options, and the tags of ``reread``, would change.

        A resend of some sources changes no timeline that also decides the rows of other sources.
        ``reread`` may also have the filter of an undone replacement, which gets its own series back.
        """
        for topic in {period["topic"] for period in periods} & self.today.tags.keys() if receiver in self.books else ():
            self.books[receiver].begin_tags(topic)  # a PLC has no table otherwise
        changed = []
        for whole in self._corrections(receiver):
            pieces = list(self._by_period(whole, periods)) if whole.is_of_tags else [whole]
            changed += pieces if whole.timeline.changes or len(pieces) > 1 else []
        if names_sources(reread):
            tags = self.books[receiver].tags if receiver in self.books else {}
            undone = [Correction(own, "", True, tags[own], UNSET) for own in self.given_up(reread) if own in tags]
            return [*(correction for correction in changed if correction.source in reread), *undone]
        return [correction for correction in changed if not correction.is_of_tags or ALL_SOURCES in reread]

    def _by_period(self, whole: Correction, periods: Sequence[CountPeriod]) -> Iterator[Correction]:
        for first, end, digest in tables_by_period(self.texts, whole.filter, whole.digest, periods):
            until = LogPosition(*map(min, end, whole.end, strict=True)) if end and whole.end else end or whole.end
            yield whole._replace(
                digest=digest, start=LogPosition(*map(max, first, whole.start, strict=True)), end=until
            )

    def filters_of(self, sources: Collection[str]) -> list[str]:
        """Return the topic filters of these sources, and of the devices that they have replaced."""
        present = {filter for name in sources for filter in self.today.filters.get(name, ())}
        corrections = (correction for name in self.books for correction in self._corrections(name))
        former = {correction.filter for correction in corrections if correction.source in sources}
        return sorted({*present, *former, *self.given_up(sources)})

    def given_up(self, names: Collection[str]) -> list[str]:
        """Return those of the names that are filters which once had a table, and which no source has today."""
        unowned = (name for name in names if name not in self.today.tags and name not in self.today.filters)
        return [name for name in unowned if any(name in book.tags for book in self.books.values())]

    def _corrections(self, receiver: str) -> Iterator[Correction]:
        book, today = self.books.get(receiver), self.today
        if book is None:
            return
        yield Correction("", "", False, book.own, book.own.latest)
        for filter, timeline in book.options.items():
            if filter in today.options:
                yield Correction(filter, today.names[filter], False, timeline, today.options[filter])
            elif successor := today.successor_of(filter, self._last_feeding(book, filter).series):
                digest = today.options[successor]
                yield Correction(filter, today.names[successor], False, timeline, digest, timeline.last_change)
            else:
                yield Correction(filter, "", False, timeline, UNSET)
        present = (filter for filter in book.tags if filter in today.tags and filter not in today.set_apart)
        of_present = {one.filter: one for filter in present for one in self._of_present_device(book, filter)}
        for filter, timeline in book.tags.items():
            if filter in of_present:
                yield of_present[filter]
                continue
            series, end = self._last_feeding(book, filter)
            owner = filter if filter in today.set_apart else today.successor_of(filter, series)
            if owner and owner != filter and series and not self._was_replaced(book, filter, series, end.utc):
                yield Correction(filter, today.names[owner], True, timeline, UNSET)
            elif owner:
                yield Correction(
                    filter, today.names[owner], True, timeline, today.tags_as_fed(owner, filter, series), end
                )
            elif narrower := self._narrowed_to(book, filter):
                yield Correction(filter, today.names[narrower], True, timeline, UNSET)

    def _last_feeding(self, book: Book, filter: str) -> _Feeding:
        """Tell which series a former filter has last fed, and until when."""
        timeline = book.tags.get(filter) or Timeline()

        def series_of(digest: str) -> str:
            return "" if digest == UNSET else self.texts.tag_set(filter, digest).series

        def end_among(steps: list[TimelineStep]) -> int:
            """Return the position of the first step after those that fed it. It is the last step at the latest."""
            end = len(steps) - 1
            while end > 0 and series_of(steps[end - 1].digest).startswith(FORMER):
                end -= 1
            return end

        by_offset, by_time = end_among(timeline.by_offset), end_among(timeline.by_time)
        series = series_of(timeline.by_offset[by_offset - 1].digest) if by_offset else ""
        return _Feeding(series, LogPosition(timeline.by_offset[by_offset].start, timeline.by_time[by_time].start))

    def _was_replaced(self, book: Book, filter: str, series: str, end: int) -> bool:
        """Tell whether a later device had the series when a filter lost it. If not, its replacement was undone."""

        def first_feeding(own: str) -> int | None:
            steps = (step for step in book.tags[own].by_time if step.digest != UNSET)
            return next((step.start for step in steps if self.texts.tag_set(own, step.digest).series == series), None)

        began = first_feeding(filter) or 0
        if self._has_returned(book, filter, series, began, end):
            return False
        others = (first_feeding(other) for other in book.tags if other != filter)
        return any(first is not None and began <= first <= end for first in others)

    def _has_returned(self, book: Book, filter: str, series: str, began: int, end: int) -> bool:
        """Tell whether the device that fed a series before a filter did has fed it afterwards too.

        A resend moves the beginning of a later device back in time, but never the end of an earlier device.
        """
        for other, timeline in book.tags.items():
            if other != filter and self._series_of(other, timeline.at(BY_TIME, max(began - 1, 1))) == series:
                feeding = self._last_feeding(book, other)
                if (feeding.series or head_of(other)) == series and feeding.end.utc > end:
                    return True
        return False

    def _of_present_device(self, book: Book, filter: str) -> Iterator[Correction]:
        """A device that was on another machine is corrected only from when it has left that machine.

        It may have had narrower filters there. Those are corrected too, since the narrowest decides.
        """
        today = self.today
        name, series = today.names[filter], self._series_of(filter, today.tags[filter])
        start = self._left_other_machine(book, filter, series)
        continues_a_series = series != head_of(filter)
        for other in book.tags.keys() - today.tags.keys() if continues_a_series else ():
            if covers(filter, other):
                own_series = rebased(head_of(other), head_of(filter), series) or series
                left = self._left_other_machine(book, other, own_series)
                if left != BEGINNING:
                    digest, timeline = today.tags_as_fed(filter, other, own_series), book.tags[other]
                    yield Correction(other, name, True, timeline, digest, timeline.last_change, left)
                start = max(start, left)
        yield Correction(filter, name, True, book.tags[filter], today.tags[filter], start=start)

    def _left_other_machine(self, book: Book, filter: str, present: str) -> LogPosition:
        """Return when a device has last been replaced in another series than the ``present``, or the beginning."""

        def is_of_other_machine(step: TimelineStep, following: TimelineStep) -> bool:
            series, next_series = self._series_of(filter, step.digest), self._series_of(filter, following.digest)
            if series == present or series.startswith(FORMER):
                return False
            was_undone = series != head_of(filter) and following.digest == UNSET
            return next_series.startswith(FORMER) or (self.today.is_continued(series) and not was_undone)

        def end_among(steps: list[TimelineStep]) -> int:
            return max((later.start for step, later in pairwise(steps) if is_of_other_machine(step, later)), default=0)

        return LogPosition(end_among(book.tags[filter].by_offset), end_among(book.tags[filter].by_time))

    def _series_of(self, filter: str, digest: str) -> str:
        """Return the head under which a filter's values are stored with this table."""
        return ("" if digest == UNSET else self.texts.tag_set(filter, digest).series) or head_of(filter)

    def _narrowed_to(self, book: Book, filter: str) -> str:
        """Return one of today's filters to which a wider filter has passed its table on, or ""."""
        steps = book.tags[filter].by_time
        if len(steps) < 2 or steps[-2].digest == UNSET:
            return ""
        rows = self.texts.rows_of(steps[-2].digest)
        for other, timeline in book.tags.items():
            if other in self.today.tags and covers(filter, other):
                began = (step for step in timeline.by_time if step.start == steps[-1].start and step.digest != UNSET)
                if any(self.texts.rows_of(step.digest) == rows for step in began):
                    return other
        return ""


def _revise(timeline: Timeline, digest: str, first: LogPosition) -> None:
    if timeline.latest != digest:
        timeline.assign(digest, first)


def _first_change_of(book: Book) -> int:
    return min(timeline.first_change_utc() for timeline in book.timelines() if timeline.changes)
