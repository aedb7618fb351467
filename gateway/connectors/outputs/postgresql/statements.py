"""The statements that write and compare rows, for both layouts of ``schema``. Their arrays come from ``rows``."""

from collections.abc import Iterable
from typing import Final, final

from gateway.connectors.outputs.postgresql.names import Names
from gateway.connectors.outputs.postgresql.readings import VALUE_COLUMNS
from gateway.connectors.outputs.postgresql.schema import KEY, note_of, text_of
from gateway.connectors.outputs.postgresql.set_schema import delete_cells

LOCK_NOT_AVAILABLE: Final = "55P03"  # this SQLSTATE stands in place of the reason of a row that has met a lock
TYPES: Final = {
    "ns": "bigint",
    "tag_id": "bigint",
    **{name: kind for name, kind in VALUE_COLUMNS.items() if name not in ("time", "tie")},
}
# Classes of SQLSTATE: data exceptions, constraints, a view's check option, limits of a row, and errors from triggers
ABOUT_VALUES: Final = ("22", "23", "44", "54", "P0")
_READING: Final = ("value", "value_integer", "value_bool", "value_text", "quality", "unit", "error")
_COMPARED: Final = "value, value_bool, value_text"  # before a deletion. Another release may have judged the quality.
_TAG: Final = ("tag_id", "gateway", "source", "name", "part", "unit")
TIME_AND_TIE: Final = (
    "timestamptz 'epoch' + ns / 1000000 * interval '1 millisecond' AS time, mod(ns, 1000000)::integer AS tie"
)


def _unnest(columns: Iterable[str]) -> str:
    """In a select list, the arrays are read side by side without being stored first."""
    return "(SELECT " + ", ".join(f"unnest(%({name})s::{TYPES[name]}[]) AS {name}" for name in columns) + ") AS given"


def _of(table: str, columns: str) -> str:
    return ", ".join(f"{table}.{column}" for column in columns.split(", "))


@final
class Statements:
    """Each takes one array for each of ``columns``."""

    def __init__(self, names: Names, is_partitioned: bool, has_sets: bool = False) -> None:
        self.is_partitioned, self.has_sets = is_partitioned, has_sets
        self._names = names
        self.columns: tuple[str, ...]
        if is_partitioned:
            self.columns = ("ns", "tag_id", *_READING)
            self._table, self._key = names.data, "tag_id, time, tie"
            self._reading = "value, quality, value_bool, value_text, note"
        else:
            self.columns = ("ns", "gateway", "source", "name", "part", *_READING)
            self._table, self._key, self._reading = names.values, KEY, ", ".join(_READING)
        self._given = _unnest(self.columns)

    def _rows(self, given: str, more: str = "") -> str:
        """Select the rows as the table stores them. One whose tag is not stored yet is left out."""
        if not self.is_partitioned:
            return f"SELECT {TIME_AND_TIE}, gateway, source, name, part, {self._reading}{more} FROM {given}"
        return f"""\
SELECT {TIME_AND_TIE}, tag_id, value, quality, value_bool,
    {text_of("given")} AS value_text, {note_of("given")} AS note{more}
FROM {given} JOIN {self._names.tags} AS tag ON tag.id = tag_id"""

    def _insert(self, rows: str, may_exist: bool = True) -> str:
        """A repeated row changes nothing. One that was read with corrected options replaces the earlier one."""
        columns = f"{self._key}, {self._reading}"
        insert = f"INSERT INTO {self._table} AS stored ({columns}) SELECT {columns} FROM {rows}"
        if not may_exist:
            return insert
        return f"""{insert}
ON CONFLICT ({self._key}) DO UPDATE SET ({self._reading}) = ({_of("excluded", self._reading)})
WHERE ({_of("stored", self._reading)}) IS DISTINCT FROM ({_of("excluded", self._reading)})"""

    def write(self, has_receipt: bool, may_exist: bool = True) -> str:
        """Store ``count`` rows, with the receipt of ``writer``, ``slot`` and ``number``, and return true.

        If a tag is missing or has a set, store nothing, and return false.
        """
        receipt = f", receipt AS ({self.receipt('(TABLE whole)')})" if has_receipt else ""
        rows = self._rows(self._given) + (" WHERE tag.set_id IS NULL" if self.has_sets else "")
        return f"""\
WITH batch AS ({rows}), whole AS (SELECT count(*) = %(count)s FROM batch),
written AS ({self._insert("batch WHERE (TABLE whole)", may_exist)}){receipt}
TABLE whole"""

    def receipt(self, condition: str = "true") -> str:
        return f"""\
INSERT INTO {self._names.progress} (writer, slot, number) SELECT %(writer)s, %(slot)s, %(number)s WHERE {condition}
ON CONFLICT (writer, slot) DO UPDATE SET number = excluded.number"""

    def add_tags(self, given: str = _unnest(_TAG)) -> str:
        """The order keeps two connections from waiting for each other."""
        return f"""\
INSERT INTO {self._names.tags} (id, gateway, source, name, part, unit)
SELECT tag_id, gateway, source, name, part, unit FROM {given} ORDER BY tag_id ON CONFLICT (id) DO NOTHING"""

    def find(self, must_be_equal: bool) -> str:
        """Return the indexes of the stored rows. The times ``first`` and ``last`` keep other partitions out of it.

        The planner would expect one equal row, and scan the tags for each. FILTER and OFFSET prevent that.
        """
        given = self._given.replace("(SELECT ", "(SELECT generate_series(0, %(count)s::integer - 1) AS index, ", 1)
        is_equal = f"({_of('stored', self._reading)}) IS NOT DISTINCT FROM ({_of('batch', self._reading)})"
        return f"""\
SELECT coalesce(array_agg(index) FILTER (WHERE {is_equal if must_be_equal else "true"}), '{{}}')
FROM ({self._rows(given, more=", index")} OFFSET 0) AS batch, LATERAL (
    SELECT {self._reading} FROM {self._table} AS stored
    WHERE ({_of("stored", self._key)}) = ({_of("batch", self._key)})
        AND stored.time BETWEEN %(first)s AND %(last)s LIMIT 1
) AS stored"""

    def delete(self) -> list[str]:
        """Delete the rows that have the given readings, in one transaction. It takes the times of ``find``.

        The view could do that too, but takes some milliseconds for each row.
        """
        in_period = "stored.time BETWEEN %(first)s AND %(last)s"
        narrow = f"""\
DELETE FROM {self._table} AS stored USING ({self._rows(self._given)}) AS batch
WHERE ({_of("stored", self._key)}) = ({_of("batch", self._key)}) AND {in_period}
    AND ({_of("stored", _COMPARED)}) IS NOT DISTINCT FROM ({_of("batch", _COMPARED)})"""
        if not self.has_sets:
            return [narrow]
        return [narrow, *delete_cells(self._names, self._rows(self._given, ", set_id, place"), _COMPARED, in_period)]

    def write_each(self) -> str:
        """Store the rows one by one. The errors are caught on the server, so none reaches its log.

        A block has no parameters, so it reads the setting ``forebay.rows``, which has all of TYPES.
        It sets ``forebay.reasons`` to an array with a null for each stored row. After a row has met
        a lock, the others of its day are not tried, since each would wait too.
        """
        cells = ", ".join(f"cells[{at}]::{kind} AS {name}" for at, (name, kind) in enumerate(TYPES.items(), 1))
        given = f"(SELECT {cells}) AS given"
        return f"""\
DO $$ #variable_conflict use_variable
DECLARE encoded text; cells text[]; reasons text[] := '{{}}'; day bigint; locked_days bigint[] := '{{}}';
BEGIN
    SET CONSTRAINTS ALL IMMEDIATE;
    SET LOCAL lock_timeout = '50ms';
    FOREACH encoded IN ARRAY string_to_array(current_setting('forebay.rows'), ',') LOOP
        BEGIN
            cells := convert_from(decode(encoded, 'base64'), 'UTF8')::text[];
            day := cells[1]::bigint / 86400000000000;
            IF day = ANY (locked_days) THEN
                reasons := array_append(reasons, '{LOCK_NOT_AVAILABLE}');
                CONTINUE;
            END IF;
            {self.add_tags(given) if self.is_partitioned else "NULL"};
            {self._insert(f"({self._rows(given)}) AS batch")};
            reasons := array_append(reasons, NULL);
        EXCEPTION WHEN lock_not_available THEN
            locked_days := array_append(locked_days, day);
            reasons := array_append(reasons, '{LOCK_NOT_AVAILABLE}');
        WHEN OTHERS OR assert_failure THEN
            IF left(SQLSTATE, 2) NOT IN {ABOUT_VALUES} THEN
                RAISE;
            END IF;
            reasons := array_append(reasons, left(SQLERRM, 200));
        END;
    END LOOP;
    SET LOCAL lock_timeout TO DEFAULT;
    PERFORM set_config('forebay.reasons', reasons::text, true);
END $$"""
