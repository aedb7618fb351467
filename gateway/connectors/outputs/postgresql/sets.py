"""Write the rows of sets of tags, to the tables of ``set_schema``."""

from base64 import b64encode
from collections import Counter
from collections.abc import Collection
from itertools import batched
from typing import Final, final

import psycopg
from psycopg.sql import SQL

from gateway.connectors.outputs.new_sources import NewSources
from gateway.connectors.outputs.postgresql import set_schema
from gateway.connectors.outputs.postgresql.cells import SetRow, Sorted, columns_of, masks_by_step
from gateway.connectors.outputs.postgresql.connection import SHORT_LOCK_WAIT, Session, Statement
from gateway.connectors.outputs.postgresql.names import Names
from gateway.connectors.outputs.postgresql.readings import CELL_COLUMNS, has_cell
from gateway.connectors.outputs.postgresql.rows import DAY_MS, Rows, array_of, id_of
from gateway.connectors.outputs.postgresql.statements import ABOUT_VALUES, TIME_AND_TIE, Statements
from gateway.connectors.outputs.postgresql.tag_book import StoredTag, TagBook

MOVED_ROWS_MAX: Final = 1000  # a tag with more narrow rows keeps them, since moving them would hold up all writers
SETS_AT_ONCE: Final = 50  # that are made in one transaction
STEPS_KEPT: Final = 16  # of a set's covered ones
# The writer has left out the tags that have a set, so the trigger need not look for any.
IS_SORTED: Final[Statement] = (f"SELECT set_config('{set_schema.SORTED}', 'on', true)", None)
_STEP_NS: Final = set_schema.STEP_S * 10**9
_GIVEN: Final = {"ns": "bigint", "set_id": "bigint"} | CELL_COLUMNS


@final
class Sets:
    """Call its methods while the session is connected."""

    def __init__(self, session: Session, names: Names, gateway: str, book: TagBook, new_sources: NewSources) -> None:
        self._session, self._names, self._gateway, self._book = session, names, gateway, book
        self._new_sources = new_sources

    # Tags

    def sort(self, points: list[bytes], narrow: Statements) -> Sorted:
        """Look up the new tags, and make the sets that these points show to be worth it."""
        self._book.trim()
        found = self._book.sort(points)
        if found.unknown:
            self._new_sources.note(found.unknown)
            self.look_up(found.unknown)
            found = self._book.sort(points)
        if found.candidates and (new_sets := self._book.new_sets(points, found.candidates)):
            self._make(new_sets, [points[at] for at in found.candidates], narrow)
            self.look_up([series for tags in new_sets for series in tags])
            found = self._book.sort(points)
        return found

    def look_up(self, series: Collection[bytes]) -> None:
        ids = {tags: int(id_of(self._gateway, tags)) for tags in series}
        given, table = array_of([b"%d" % id for id in ids.values()]), SQL(self._names.tags)
        query = t"""\
WITH found AS (SELECT id, unit, set_id, place FROM {table:q} WHERE id = ANY ({given}::bigint[]))
SELECT id, unit, set_id, place, coalesce(size, 0) FROM found LEFT JOIN (
    SELECT coalesce(set_id, id) AS set_id, count(*) AS size FROM {table:q}
    WHERE coalesce(set_id, id) = ANY (ARRAY(SELECT DISTINCT set_id FROM found)) GROUP BY 1
) AS sizes USING (set_id)"""
        stored = {row[0]: StoredTag(*row) for row in self._session.run(query)}
        self._book.learn((tags, stored.get(id) or StoredTag(id)) for tags, id in ids.items())

    def _make(self, new_sets: list[list[bytes]], points: list[bytes], narrow: Statements) -> None:
        """If the server refuses, the tags keep their narrow rows until the next process tries again."""
        make = t"{SQL(self._names.make_set):q}(ids::bigint[], {MOVED_ROWS_MAX:l})"
        given = [array_of([id_of(self._gateway, series) for series in tags]) for tags in new_sets]
        try:
            self._session.run(SHORT_LOCK_WAIT, (narrow.add_tags(), Rows(points, self._gateway).tag_arrays()))
            for some in batched(given, SETS_AT_ONCE, strict=False):
                self._session.run(t"SELECT {make:q} FROM unnest({list(some)}::text[]) AS ids")
        except ValueError:
            return  # the write refuses that point
        except psycopg.Error as error:
            if not error.sqlstate or self._session.is_broken():
                raise
            if isinstance(error, psycopg.errors.LockNotAvailable):
                self._book.forget()  # they are sampled again

    # Rows

    def cover(self, rows: list[SetRow], is_resent: bool) -> Counter[int]:
        """Widen the tags' stored periods to these rows, before the rows are written. Return a count for each day."""
        if is_resent:
            self._book.forget_periods()  # the database may be an older copy
        masks = masks_by_step(rows, _STEP_NS)
        due = {key: mask for key, mask in masks.items() if mask & ~key[0].covered.get(key[1], 0)}
        if due:
            cells = f"""\
SELECT id AS tag_id, to_timestamp(step * {set_schema.STEP_S}) AS time
FROM unnest(%s::bigint[], %s::bigint[], %s::bigint[]) AS given (stored_set, step, mask)
    JOIN {self._names.tags} ON coalesce(set_id, id) = stored_set WHERE mask >> place - 1 & 1 = 1"""
            columns = zip(*((key[0].id, b"%d" % key[1], b"%d" % mask) for key, mask in due.items()), strict=True)
            self._session.run((set_schema.widen_days(self._names, cells), list(map(array_of, columns))))
        for (tag_set, step), mask in due.items():
            covered = tag_set.covered if len(tag_set.covered) < STEPS_KEPT else {}
            tag_set.covered = covered | {step: mask | covered.get(step, 0)}
        days = Counter(step * set_schema.STEP_S * 1000 // DAY_MS for _, step in masks)
        return Counter({day: max(len(rows) * count // len(masks), 1) for day, count in days.items()})

    def _insert(self, rows: str, may_exist: bool = True) -> str:
        columns = f"set_id, {', '.join(CELL_COLUMNS)}"
        insert = f"""\
INSERT INTO {self._names.sets} AS stored (time, tie, {columns}) SELECT {TIME_AND_TIE}, {columns} FROM {rows}"""
        return f"{insert}\n{set_schema.merge_on_conflict(self._names)}" if may_exist else insert

    def write_of(self, rows: list[SetRow], may_exist: bool = True) -> Statement:
        """Store the rows and return true. If a tag of their sets is missing, store nothing, and return false."""
        given = ["unnest(%(ns)s::bigint[]) AS ns", "unnest(%(set_id)s::bigint[]) AS set_id"]
        given += [f"unnest(%({name})s::text[])::{kind} AS {name}" for name, kind in CELL_COLUMNS.items()]
        statement = f"""\
WITH whole AS (SELECT count(*) = %(tags)s FROM {self._names.tags}
    WHERE coalesce(set_id, id) = ANY (%(sets)s::bigint[])),
written AS ({self._insert(f"(SELECT {', '.join(given)}) AS given WHERE (TABLE whole)", may_exist)})
TABLE whole"""
        tag_sets = {row.tag_set.id: row.tag_set.size for row in rows}
        parameters: dict[str, object] = {"tags": sum(tag_sets.values()), "sets": array_of(list(tag_sets))}
        for name, items in zip(_GIVEN, columns_of(rows), strict=True):  # unnest pads an empty array with nulls
            parameters[name] = "{}" if items.count(b"NULL") == len(items) else array_of(items)
        return statement, parameters

    def needs_key(self) -> Statement:
        """Return a statement that writes nothing, and fails while the key is missing."""
        return (
            f"INSERT INTO {self._names.sets} (tie) SELECT 0 WHERE false ON CONFLICT (set_id, time, tie) DO NOTHING",
            None,
        )

    def write_each(self, rows: list[SetRow]) -> set[SetRow]:
        """Store the rows one by one, as ``Statements.write_each`` does. Return those that were not stored."""
        encoded = [b64encode(array_of(row).encode()) for row in zip(*columns_of(rows), strict=True)]
        cells = ", ".join(f"cells[{at}]::{kind} AS {name}" for at, (name, kind) in enumerate(_GIVEN.items(), 1))
        has_set = f"EXISTS (SELECT FROM {self._names.tags} AS tag WHERE coalesce(tag.set_id, tag.id) = given.set_id)"
        block = f"""\
DO $$ DECLARE encoded text; cells text[]; failures boolean[] := '{{}}'; is_locked boolean := false;
BEGIN
    SET CONSTRAINTS ALL IMMEDIATE;
    SET LOCAL lock_timeout = '50ms';
    FOREACH encoded IN ARRAY string_to_array(current_setting('forebay.rows'), ',') LOOP
        BEGIN
            cells := convert_from(decode(encoded, 'base64'), 'UTF8')::text[];
            IF NOT is_locked THEN
                {self._insert(f"(SELECT {cells}) AS given WHERE {has_set}")};
            END IF;
            failures := failures || (is_locked OR NOT FOUND);
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            is_locked := SQLSTATE = '55P03';
            IF NOT is_locked AND left(SQLSTATE, 2) NOT IN {ABOUT_VALUES} THEN
                RAISE;
            END IF;
            failures := failures || true;
        END;
    END LOOP;
    PERFORM set_config('forebay.failures', failures::text, true);
END $$"""
        [(failures,)] = self._session.run(
            t"SELECT set_config('forebay.rows', {b','.join(encoded).decode()}, true) IS NULL",
            (block, None),
            ("SELECT current_setting('forebay.failures')::boolean[]", None),
        )
        return {row for row, has_failed in zip(rows, failures, strict=True) if has_failed}

    def cell_of(self, rows: Rows, first: object) -> Statement:
        """Return the query that has a row if one point is stored as a cell. ``first`` is its time."""
        query = f"""\
SELECT true FROM {self._names.tags} AS tag JOIN {self._names.sets} AS stored USING (set_id)
WHERE tag.id = (%(tag_id)s::bigint[])[1] AND time = %(first)s AND tie = mod((%(ns)s::bigint[])[1], 1000000)::integer
    AND {has_cell("stored", "tag.place")}"""
        return query, {"first": first, **rows.arrays(("tag_id", "ns"))}
