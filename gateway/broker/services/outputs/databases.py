"""Follow the databases while outputs come, move and go, so that a repair restores all that the gateway has written."""

import secrets
from collections.abc import Container, Iterable
from typing import Any, NamedTuple, final

from gateway.broker.services.base import Context
from gateway.broker.services.outputs.reach import (
    FORMERS_MAX,
    PERIODS_MAX,
    REACH_PREFIX,
    ROW_PREFIX,
    Former,
    Reach,
    unpack_formers,
    unpack_reach,
)
from gateway.broker.services.outputs.record import OutputRecord
from gateway.common.base.destinations import output_id
from gateway.common.base.output_notes import LogPosition
from gateway.common.settings.groups.output import OutputRow
from gateway.common.status.outputs import FormerWriter
from gateway.common.util.periods import Period, joined


class Move(NamedTuple):
    """What is known of the database that an output has moved to."""

    reach: Reach  # it has the past of the old database if this one lacks that
    lost: list[Period] | None  # what it had lost for good when an output moved away from it; None = not known


@final
class Databases:
    """Keeps the ``Reach`` of each output, by its name, and the ``Former`` outputs. Call ``save`` after a change."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._saved = context.take_rows(ROW_PREFIX)
        self._formers = unpack_formers(self._saved)
        self._reaches = {
            key.removeprefix(REACH_PREFIX): reach
            for key, data in self._saved.items()
            if key.startswith(REACH_PREFIX) and (reach := unpack_reach(data)) is not None
        }

    def reach_of(self, row: OutputRow, record: OutputRecord) -> Reach:
        if row.name not in self._reaches:
            is_new = not record.expected.get("has_rows")
            reach = self._reaches[row.name] = _new_reach(row, self._context.utc() if is_new else 0)
            for _number, _offset, arrived in record.expected.get("resends", ()):  # of a record that has no reach
                reach.reach_back(arrived)
        self._reaches[row.name].filters = list(row.topics)
        return self._reaches[row.name]

    def confirm(self, row: OutputRow) -> None:
        """Note that an output has found its database, perhaps at another address."""
        reach = self._reaches[row.name]
        reach.database, reach.series = row.database_id, row.series_id

    def move(self, row: OutputRow, record: OutputRecord, stored: LogPosition, former_ids: Iterable[str]) -> Move:
        """An output has left its database for another one, to which these former outputs have written."""
        formers = [self._formers[id] for id in former_ids if id in self._formers]
        left = self._leave(row.name, record, stored)
        if (recorder := self._context.recorder) is not None:
            left.writer["lost"] = joined(recorder.lost_rows.recorded(row.client_id), most=PERIODS_MAX)
        reach = self._reaches[row.name] = _new_reach(row, stored.utc)
        if left.reach.database == row.database_id:  # under other tags, in which a resend would double the rows
            return Move(reach, None)
        for former in formers:
            if 0 < former.reach.oldest <= left.reach.oldest:
                return Move(reach, former.writer.get("lost"))
        reach.take_in(left.reach)
        return Move(reach, None)

    def remove(self, name: str, record: OutputRecord, stored: LogPosition) -> None:
        former = self._leave(name, record, stored)
        former.removed_as = "" if record.loss else name

    def _leave(self, name: str, record: OutputRecord, stored: LogPosition) -> Former:
        """The database of the output ``name`` has all messages before ``stored``, apart from the record's loss."""
        reach = self._reaches.pop(name, None) or Reach("", "", [])
        now, recorder = self._context.utc(), self._context.recorder
        reach.add_former_filters((filter, now) for filter in reach.filters)
        if recorder is not None:
            reach.add_former_filters(recorder.lost_rows.former_filters(output_id(name), 0))
            if record.expected.get("has_rows"):
                reach.reach_back(_start_in(record.expected) or recorder.lost_rows.start_of(output_id(name)))
        if (loss := record.loss) is not None:
            stored = LogPosition(min(stored.offset, loss.offset), min(stored.utc, loss.first))
        writer: FormerWriter = {
            "id": record.expected.get("writer") or secrets.token_hex(8),
            "expected": record.expected,
            "database": reach.database,
            "series": reach.series,
        }
        for earlier in self._formers.values():
            if earlier.removed_as == name:  # that name has written elsewhere since
                earlier.removed_as = ""
        if len(self._formers) >= FORMERS_MAX:
            del self._formers[min(self._formers, key=lambda id: self._formers[id].left_at)]
        former = self._formers[writer["id"]] = Former(writer, reach, now, *stored)
        return former

    def formers(self, without: Container[str]) -> list[FormerWriter]:
        """Return the former outputs, the latest first."""
        formers = sorted(self._formers.values(), key=lambda former: -former.left_at)
        return [former.writer for former in formers if former.writer["id"] not in without]

    def inherit(self, name: str, id: str) -> Former | None:
        """Give an output the reach of a former one. Return None if another output has been faster."""
        if (former := self._formers.pop(id, None)) is not None:
            self._reaches[name].take_in(former.reach)
        return former

    def save(self) -> None:
        if self._context.held:
            return
        rows = {REACH_PREFIX + name: reach.pack() for name, reach in self._reaches.items()}
        rows |= {former.key: former.pack() for former in self._formers.values()}
        for key in rows.keys() | self._saved.keys():
            if rows.get(key) != self._saved.get(key):
                self._context.keep(key, rows.get(key))
        self._saved = rows


def _new_reach(row: OutputRow, since: int) -> Reach:
    return Reach(row.database_id, row.series_id, list(row.topics), since)


def _start_in(expected: dict[str, Any]) -> int:
    """Return when an output was moved to its database, or 0 if it has always written there."""
    _number, _offset, utc = expected.get("start", (0, 0, 0))
    return int(utc)
