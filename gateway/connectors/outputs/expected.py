"""What an output expects its database to have. The broker keeps it for the output's next process."""

import secrets
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, final

from gateway.connectors.outputs.database import Found, Mark

SAMPLES_MAX: Final = 40
RESENDS_MAX: Final = 16
PREDECESSORS_MAX: Final = 16
BEGINNING: Final = Mark(0, 0, 0)


class ExpectedRow(NamedTuple):
    """A stored row. A copy of the table that has it, has all rows before ``mark``."""

    point: str
    mark: Mark


def new_writer() -> str:
    return secrets.token_hex(8)


@final
@dataclass
class Expected:
    writer: str = field(default_factory=new_writer)
    has_rows: bool = False
    start: Mark = BEGINNING  # from where this database has got the messages
    last: Mark = BEGINNING  # of the last check
    needed: int = 0  # the number of the first stored mark after the last write; an older one means lost rows
    receipts: list[int] = field(default_factory=list)  # of the confirmed writes that no check has seen yet
    table: str = ""  # see ``Found.table``
    samples: list[ExpectedRow] = field(default_factory=list)  # the oldest first
    deleted: list[ExpectedRow] = field(default_factory=list)  # the samples of a table that was emptied a short time ago
    deleted_at: int = 0  # UTC ms
    deleted_looks: int = 0  # chooses the deleted sample that a check looks for
    newest_point: str = ""  # becomes a sample at the next check
    is_newest_a_copy: bool = False  # of an earlier message, so an older copy of the table may have that row too
    predecessors: list[str] = field(default_factory=list)  # the earlier writers to this database, the latest first
    resends: list[Mark] = field(default_factory=list)  # before each number, copies from that place on were stored
    held_at: str = ""  # the output's ``place`` when values have waited for a name that another gateway was using

    @classmethod
    def from_json(cls, document: dict[str, Any]) -> Expected:
        found = cls(**{key: value for key, value in document.items() if key in cls.__dataclass_fields__})
        found.start, found.last = Mark(*found.start), Mark(*found.last)
        found.samples = [ExpectedRow(point, Mark(*mark)) for point, mark in found.samples]
        found.deleted = [ExpectedRow(point, Mark(*mark)) for point, mark in found.deleted]
        found.resends = [Mark(*mark) for mark in found.resends]
        return found

    def forget_writes(self) -> None:
        """Expect neither the stored mark nor any receipt."""
        self.needed = 0
        self.receipts = []

    def forget_rows(self) -> None:
        self.samples, self.deleted, self.newest_point = [], [], ""

    def note_point(self, point: str, is_copy: bool) -> None:
        """Offer a stored point as the next sample.

        Without any sample, the first point stays, since it shows a later loss best. Only then does a copy serve.
        """
        if self.samples and not is_copy:
            self.newest_point, self.is_newest_a_copy = point, False
        elif not self.samples and (not self.newest_point or (self.is_newest_a_copy and not is_copy)):
            self.newest_point, self.is_newest_a_copy = point, is_copy

    def next_sample(self) -> ExpectedRow:
        """A copy proves nothing about the rows before it."""
        mark = self.start._replace(number=self.last.number) if self.is_newest_a_copy else self.last
        return ExpectedRow(self.newest_point, mark)

    def is_at_start(self, mark: Mark) -> bool:
        return (mark.offset, mark.utc) == (self.start.offset, self.start.utc)

    def inherit(self, former: Expected, found: Found, is_whole: bool) -> None:
        """Take over a database from an output that has left it. ``is_whole`` says that it has lost no rows."""
        if former.has_rows and not self.has_rows and not found.lacks_table:
            self.has_rows, self.samples, self.table = True, former.samples, found.table
            if is_whole and not self.samples:
                self.newest_point, self.is_newest_a_copy = former.newest_point, True
        writers = dict.fromkeys([former.writer, *self.predecessors, *former.predecessors])
        self.predecessors = [writer for writer in writers if writer != self.writer][:PREDECESSORS_MAX]
        resends, self.resends = sorted([*self.resends, *former.resends]), []
        for resend in resends:
            self.add_resend(resend)

    def is_replaced_by(self, table: str) -> bool:
        return bool(self.table) and table != self.table

    def add_sample(self, sample: ExpectedRow) -> None:
        """Thin the older ones out, so that the distance between two grows with their age."""
        samples = self.samples
        samples.append(sample)

        def relative_distance(index: int) -> float:
            before, after = samples[index - 1].mark.utc, samples[index + 1].mark.utc
            return abs(after - before) / (abs(sample.mark.utc - after) + 1)

        if len(samples) > SAMPLES_MAX:
            del samples[min(range(1, len(samples) - 1), key=relative_distance)]

    def add_resend(self, resend: Mark) -> None:
        """Merge older ones first, or a recent backup would be repaired from an ever earlier time."""
        resends = self.resends
        resends.append(resend)

        def relative_distance(index: int) -> float:
            before, after = resends[index].number, resends[index + 1].number
            return (after - before) / (abs(resend.number - after) + 1)

        if len(resends) > RESENDS_MAX:
            at = min(range(len(resends) - 1), key=relative_distance)
            resends[at : at + 2] = [_earliest(resends[at : at + 2])]

    def lost_from(self, mark: Mark) -> Mark:
        """Return from where a database lacks messages if it is back at this mark. It lacks later resends too."""
        return _earliest([mark, *(resend for resend in self.resends if resend.number > mark.number)])


def _earliest(marks: list[Mark]) -> Mark:
    numbers, offsets, times = zip(*marks, strict=True)
    return Mark(max(numbers), min(offsets), min(times))
