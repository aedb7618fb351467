"""Write the facts to the tables of ``fact_schema``."""

import contextlib
import json
from collections.abc import Iterator, Sequence
from string.templatelib import Template
from typing import Final, final

import psycopg
from psycopg.sql import SQL

from gateway.common.status.facts import Complete, Gap, Sweep
from gateway.connectors.outputs.database import FactBatch, FactsRefusedError, NamedSource
from gateway.connectors.outputs.postgresql.connection import SHORT_LOCK_WAIT, Session
from gateway.connectors.outputs.postgresql.fact_schema import add_facts, knows_names
from gateway.connectors.outputs.postgresql.names import Names
from gateway.connectors.outputs.postgresql.rows import NUL_SYMBOL

_STATE: Final = """\
SELECT num_nulls(to_regclass(%(complete)s), to_regclass(%(named)s), to_regclass(%(catalog)s), to_regproc(%(durations)s),
        to_regclass(%(machines)s), to_regclass(%(gaps)s), to_regclass(%(writers)s)) = 0,
    has_schema_privilege(relnamespace, 'CREATE'),
    (SELECT bool_and(has_table_privilege(to_regclass(name), privilege))
    FROM unnest(ARRAY[%(machines)s, %(gaps)s, %(writers)s]) AS name,
        unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS privilege), {knows_names}
FROM pg_class WHERE oid = to_regclass(%(values)s)"""
_GAP_COLUMNS: Final = (
    "kind, machine, topic, until, cause, messages, filled, planned, source_pattern, as_of, ends_with_birth"
)
_OF_NAMES: Final = r"""OR confirms_names,
    string_to_array(nullif(names, ''), E'\n'), string_to_array(nullif(except_names, ''), E'\n')"""


def _time(utc_ms: int | Template | None) -> Template:
    """Make a time of a number, or of the column that a template names."""
    number = utc_ms if isinstance(utc_ms, Template) else t"{utc_ms}"
    return t"timestamptz 'epoch' + {number:q}::bigint * interval '1 millisecond'"


def _json(rows: Sequence[Gap] | Sequence[NamedSource]) -> str:
    cleaned = [
        {
            key: field.replace("\0", NUL_SYMBOL) if isinstance(field, str) else field
            for key, field in row._asdict().items()
        }
        for row in rows
    ]
    return json.dumps(cleaned, ensure_ascii=False).encode(errors="replace").decode()


@final
class FactTables:
    """Call its methods while the session is connected. ``advice`` says how an administrator can help."""

    def __init__(self, session: Session, names: Names, gateway: str, advice: str) -> None:
        self._session, self._names, self._gateway, self._advice = session, names, gateway, advice
        self._machines, self._gaps, self._writers = SQL(names.machines), SQL(names.gaps), SQL(names.writers)
        self._knows_names = False  # otherwise a gap is stored for all names of its source

    @contextlib.contextmanager
    def _refusals(self) -> Iterator[None]:
        """No answer of the server about the facts may stop the values."""
        try:
            yield
        except psycopg.Error as error:
            if not error.sqlstate or self._session.is_broken():
                raise
            raise FactsRefusedError(self._session.reason_of(error)) from None

    def prepare(self) -> bool:
        """Create what is missing. The rights are looked up first, which keeps errors out of the server's log."""
        with self._refusals():
            found = self._session.run((_STATE.format(knows_names=knows_names(self._names)), vars(self._names)))
            if not found:
                return False
            [(has_all, may_create, may_write, self._knows_names)] = found
            if not has_all and may_create:
                lock = t"SELECT pg_advisory_xact_lock(hashtext({self._names.values}))"
                self._session.run(SHORT_LOCK_WAIT, lock, (add_facts(self._names), None))
                self._knows_names = True
            elif not (has_all and may_write):
                raise FactsRefusedError(f"the user may not create or write their tables; {self._advice}")
        return True

    def sources(self, gateway: str, is_partitioned: bool) -> list[str]:
        """A single table has no list of its tags, so only the sources that have had a machine are known."""
        table = SQL(self._names.tags) if is_partitioned else self._machines
        query = t"SELECT DISTINCT source FROM {table:q} WHERE gateway = {gateway or self._gateway}"
        with self._refusals():
            return [source for (source,) in self._session.run(SHORT_LOCK_WAIT, query)]

    def has(self, last: Complete) -> bool:
        query = t"""\
SELECT true FROM {self._writers:q}
WHERE gateway = {self._gateway} AND writer = {last.writer} AND as_of = {_time(last.as_of):q}"""
        with self._refusals():
            return bool(self._session.run(SHORT_LOCK_WAIT, query))

    def write(self, batch: FactBatch) -> None:
        # Another gateway's facts may be resent after newer ones. The own are the latest, whatever the clock says.
        gateway, is_own = batch.gateway or self._gateway, not batch.gateway
        statements: list[Template] = []
        if batch.sources:
            statements.append(self._name_sources(batch.sources, gateway))
        if batch.gaps:
            statements.append(self._add_gaps(batch.gaps, gateway, is_own))
        if batch.sweep is not None:
            statements.append(self._sweep(batch.sweep, gateway, is_own))
        if batch.complete is not None:
            statements.append(self._complete(batch.complete, gateway, is_own))
        with self._refusals():
            self._session.run(SHORT_LOCK_WAIT, *statements)

    def _name_sources(self, sources: Sequence[NamedSource], gateway: str) -> Template:
        return t"""\
INSERT INTO {self._machines:q} AS stored (gateway, source, machine, label, machine_group)
SELECT {gateway}, source, machine, label, nullif("group", '')
FROM json_to_recordset({_json(sources)}::json) AS given (source text, machine text, label text, "group" text)
ON CONFLICT (source, gateway) DO UPDATE
SET (machine, label, machine_group) = (excluded.machine, excluded.label, excluded.machine_group)
WHERE (stored.machine, stored.label, stored.machine_group)
    IS DISTINCT FROM (excluded.machine, excluded.label, excluded.machine_group)"""

    def _add_gaps(self, gaps: Sequence[Gap], gateway: str, is_own: bool) -> Template:
        listed, of_names = _GAP_COLUMNS, SQL("")
        if self._knows_names:
            listed, of_names = f"{listed}, names, except_names", SQL(_OF_NAMES)
        columns, excluded = SQL(listed), SQL(", ".join(f"excluded.{column}" for column in listed.split(", ")))
        since, until, as_of = _time(t"since"), _time(t"until"), _time(t"as_of")
        return t"""\
INSERT INTO {self._gaps:q} AS stored (gateway, writer, since, id, {columns:q})
SELECT {gateway}, writer, {since:q}, id, kind, nullif(machine, ''), topic, {until:q}, cause, messages,
    is_filled, is_planned, source_pattern, {as_of:q}, ends_with_birth {of_names:q}
FROM json_to_recordset({_json(gaps)}::json) AS given (writer text, as_of bigint, id bigint, kind text, machine text,
    topic text, source_pattern text, since bigint, until bigint, cause text, messages bigint, is_filled boolean,
    is_planned boolean, ends_with_birth boolean, names text, except_names text, confirms_names boolean)
WHERE ('' ~ source_pattern) IS NOT NULL -- a wrong pattern would make each query fail
ON CONFLICT (gateway, writer, since, id) DO UPDATE SET ({columns:q}) = ({excluded:q})
WHERE {is_own} OR stored.as_of NOT BETWEEN excluded.as_of AND now()"""

    def _sweep(self, sweep: Sweep, gateway: str, is_own: bool) -> Template:
        """A gap that lasts but was not told again has been ended by a gateway that no longer has its records."""
        as_of, records_from = _time(sweep.as_of), _time(sweep.records_from)
        return t"""\
WITH ended AS (
    UPDATE {self._gaps:q} SET until = {records_from:q} - interval '1 millisecond'
    WHERE gateway = {gateway} AND writer = {sweep.writer} AND until IS NULL AND as_of < {records_from:q}
)
DELETE FROM {self._gaps:q} WHERE gateway = {gateway} AND writer = {sweep.writer}
    AND coalesce(until, 'infinity') >= {_time(sweep.since):q}
    AND (until IS NOT NULL OR as_of >= {records_from:q})
    AND (as_of < {as_of:q} OR {is_own} AND as_of > {as_of:q})"""

    def _complete(self, complete: Complete, gateway: str, is_own: bool) -> Template:
        """The gaps of a writer that was removed or renamed stay, but no longer last."""
        return t"""\
WITH gone AS (
    DELETE FROM {self._writers:q}
    WHERE gateway = {gateway} AND writer <> ALL (string_to_array({complete.writers}, E'\\n')) RETURNING writer, as_of
), ended AS (
    UPDATE {self._gaps:q} AS gap SET until = greatest(gone.as_of, since) FROM gone
    WHERE gateway = {gateway} AND gap.writer = gone.writer AND until IS NULL
)
INSERT INTO {self._writers:q} AS stored (gateway, writer, complete_until, as_of)
VALUES ({gateway}, {complete.writer}, {_time(complete.until or None):q}, {_time(complete.as_of):q})
ON CONFLICT (gateway, writer) DO UPDATE
SET (complete_until, as_of)
    = (coalesce(excluded.complete_until, stored.complete_until), excluded.as_of)
WHERE {is_own} OR stored.as_of NOT BETWEEN excluded.as_of AND now()"""
