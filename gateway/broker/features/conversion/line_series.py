"""Which admitted lines send on each source, and which series are from before lines had names of their own.

A source is a topic or a Sparkplug node. An *earlier* source had been sent when the gateway was upgraded. The
destinations of that time go on storing it under this gateway's name, until a second line of that time sends it too.
"""

import json
from collections.abc import Iterable
from typing import Final, final

from gateway.common.base.line_marks import RELAYED_BY, LineMark
from gateway.common.base.source_tags import SPARKPLUG, SourceFilters

ROW_PREFIX: Final = "line source "  # in the state table
EARLIER_KEY: Final = "lines.earlier"  # in meta; gateway/broker/upgrade/line_series.py writes it
SOURCES_MAX: Final = 50_000  # further ones are not remembered
LINES_MAX: Final = 256  # of one source; likewise


def source_of(topic: str) -> str:
    """Return the name under which the report counts a topic's messages."""
    levels = topic.split("/", 4) if topic.startswith(SPARKPLUG) else []
    return f"{SPARKPLUG}{levels[1]}/+/{levels[3]}/#" if len(levels) > 3 else topic


def _login_of(line: str) -> str:
    return line.partition(RELAYED_BY)[0]


@final
class _Senders:
    def __init__(self) -> None:
        self.lines: set[str] = set()  # their names
        self.earlier: list[str] = []  # the lines that were admitted before the upgrade, if it is an earlier source
        self.has_local: bool = False  # a client that is no line has sent on it in this run

    def pack(self) -> bytes:
        """The stored row has a flag for each line, which 0.10.0 reads after a rollback."""
        return json.dumps([dict.fromkeys(sorted(self.lines), True), self.earlier]).encode()


@final
class LineSeries:
    """``unsaved`` collects the state rows that the caller must write."""

    def __init__(self) -> None:
        self.by_source: dict[str, _Senders] = {}
        self.unsaved: dict[str, bytes | None] = {}
        self.earlier_receivers: list[str] = []
        self._earlier_lines: list[str] = []
        self._earlier_sources = SourceFilters([])
        self._logins: set[str] = set()  # of the lines in ``by_source``

    def load(self, earlier: str, rows: Iterable[tuple[str, bytes]]) -> None:
        """Damaged entries are left out."""
        try:
            record = json.loads(earlier)
            self._earlier_sources = SourceFilters([str(source) for source in record["sources"]])
            self._earlier_lines = [str(line) for line in record["lines"]]
            self.earlier_receivers = [str(receiver) for receiver in record["receivers"]]
        except ValueError, TypeError, LookupError:
            self._earlier_lines = []
        for key, data in rows:
            if key.startswith(ROW_PREFIX):
                self._load_row(key.removeprefix(ROW_PREFIX), data)

    def _load_row(self, source: str, data: bytes) -> None:
        senders = _Senders()
        try:
            lines, earlier = json.loads(data)
            senders.lines = {str(line) for line in lines}
            senders.earlier = [str(line) for line in earlier]
        except ValueError, TypeError:
            return
        self.by_source[source] = senders
        self._logins.update(_login_of(line) for line in senders.lines)

    def mark(self, topic: str, login: str, line: str, sends_rules: bool) -> LineMark:
        """Note a message that the ``login`` has brought from a line, and return its mark."""
        source = source_of(topic)
        senders = self.by_source.get(source)
        if senders is None:
            senders = _Senders()
            if len(self.by_source) >= SOURCES_MAX:
                return LineMark(line, sends_rules, [])
            self.by_source[source] = senders
        if line not in senders.lines:
            self._add(source, senders, topic, login, line)
        return LineMark(line, sends_rules, self.earlier_receivers if senders.earlier == [line] else [])

    def _add(self, source: str, senders: _Senders, topic: str, login: str, line: str) -> None:
        before = senders.pack()
        self._logins.add(login)
        if len(senders.lines) < LINES_MAX:
            senders.lines.add(line)
        may_be_earlier = login in self._earlier_lines and line not in senders.earlier and len(senders.earlier) < 2
        if may_be_earlier and self._earlier_sources.positions_for(topic):
            senders.earlier.append(line)
        if senders.pack() != before:
            self.unsaved[ROW_PREFIX + source] = senders.pack()

    def forget_dismissed(self, admitted: set[str]) -> None:
        """A source stays known if two earlier lines have collided in it, so that neither gets its series back."""
        if self._logins <= admitted:
            return
        self._logins &= admitted
        for source, senders in list(self.by_source.items()):
            staying = {line for line in senders.lines if _login_of(line) in admitted}
            if len(staying) == len(senders.lines):
                continue
            senders.lines = staying
            if staying or len(senders.earlier) > 1:
                self.unsaved[ROW_PREFIX + source] = senders.pack()
            else:
                del self.by_source[source]
                self.unsaved[ROW_PREFIX + source] = None

    def is_shared(self, topic: str) -> bool:
        """Tell whether several lines may send on a topic's source."""
        senders = self.by_source.get(source_of(topic))
        return senders is None or len(senders.lines) > 1

    def is_read_by_lines(self, topic: str) -> bool:
        """Tell whether only lines send on a topic's source, and none of this gateway's tags applies to it."""
        senders = self.by_source.get(source_of(topic))
        if senders is None or senders.has_local or len(senders.earlier) == 1:
            return False
        return len(senders.lines) > 0

    def note_local(self, topic: str) -> None:
        senders = self.by_source.get(source_of(topic))
        if senders is not None:
            senders.has_local = True

    def own_rows(self, topic: str, receivers: list[str]) -> list[str]:
        """Return which of the receivers get a row that this gateway makes for a topic, such as the end of a series.

        A line makes such rows itself, except for the destinations that keep an earlier source.
        """
        senders = self.by_source.get(source_of(topic))
        if senders is None or senders.has_local or not senders.lines:
            return receivers
        is_kept = len(senders.earlier) == 1
        return [receiver for receiver in receivers if is_kept and receiver in self.earlier_receivers]

    def take_unsaved(self) -> dict[str, bytes | None]:
        rows, self.unsaved = self.unsaved, {}
        return rows
