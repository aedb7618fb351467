"""Write the facts to the tables of ``fact_schema``."""

import contextlib
import json
from collections.abc import Iterator, Sequence
from typing import Final, final

import psycopg

from gateway.common.status.facts import Complete, Gap, Sweep
from gateway.connectors.outputs.database import FactBatch, FactsRefusedError, NamedSource
from gateway.connectors.outputs.postgresql.connection import SHORT_LOCK_WAIT, Session, Statement
from gateway.connectors.outputs.postgresql.fact_schema import add_facts
from gateway.connectors.outputs.postgresql.names import Names
from gateway.connectors.outputs.postgresql.rows import NUL_SYMBOL

_STATE: Final = """\
SELECT num_nulls(to_regclass(%(complete)s), to_regclass(%(named)s), to_regclass(%(catalog)s), to_regproc(%(durations)s),
        to_regclass(%(machines)s), to_regclass(%(gaps)s), to_regclass(%(writers)s)) = 0,
    has_schema_privilege(relnamespace, 'CREATE'),
    (SELECT bool_and(has_table_privilege(to_regclass(name), privilege))
    FROM unnest(ARRAY[%(machines)s, %(gaps)s, %(writers)s]) AS name,
        unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS privilege)
FROM pg_class WHERE oid = to_regclass(%(values)s)"""
_GAP_COLUMNS: Final = (
    "kind, machine, topic, until, cause, messages, filled, planned, ends_with_birth, source_pattern, as_of"
)


def _time(utc_ms: str) -> str:
    return f"timestamptz 'epoch' + {utc_ms}::bigint * interval '1 millisecond'"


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
            found = self._session.run((_STATE, vars(self._names)))
            if not found:
                return False
            [(has_all, may_create, may_write)] = found
            if not has_all and may_create:
                lock = ("SELECT pg_advisory_xact_lock(hashtext(%s))", [self._names.values])
                self._session.run(SHORT_LOCK_WAIT, lock, (add_facts(self._names), None))
            elif not (has_all and may_write):
                raise FactsRefusedError(f"the user may not create or write their tables; {self._advice}")
        return True

    def sources(self, gateway: str, is_partitioned: bool) -> list[str]:
        """A single table has no list of its tags, so only the sources that have had a machine are known."""
        table = self._names.tags if is_partitioned else self._names.machines
        query = f"SELECT DISTINCT source FROM {table} WHERE gateway = %s"
        with self._refusals():
            return [source for (source,) in self._session.run(SHORT_LOCK_WAIT, (query, [gateway or self._gateway]))]

    def has(self, last: Complete) -> bool:
        query = f"SELECT true FROM {self._names.writers} WHERE gateway = %s AND writer = %s AND as_of = {_time('%s')}"
        with self._refusals():
            return bool(self._session.run(SHORT_LOCK_WAIT, (query, [self._gateway, last.writer, last.as_of])))

    def write(self, batch: FactBatch) -> None:
        # Another gateway's facts may be resent after newer ones. The own are the latest, whatever the clock says.
        common = {"gateway": batch.gateway or self._gateway, "is_own": not batch.gateway}
        statements: list[Statement] = []
        if batch.sources:
            statements.append((self._name_sources(), common | {"rows": _json(batch.sources)}))
        if batch.gaps:
            statements.append((self._add_gaps(), common | {"rows": _json(batch.gaps)}))
        if batch.sweep is not None:
            statements.append(self._sweep(batch.sweep, common))
        if batch.complete is not None:
            statements.append((self._complete(), common | batch.complete._asdict()))
        with self._refusals():
            self._session.run(SHORT_LOCK_WAIT, *statements)

    def _name_sources(self) -> str:
        return f"""\
INSERT INTO {self._names.machines} AS stored (gateway, source, machine, label, machine_group)
SELECT %(gateway)s, source, machine, label, nullif("group", '')
FROM json_to_recordset(%(rows)s::json) AS given (source text, machine text, label text, "group" text)
ON CONFLICT (source, gateway) DO UPDATE
SET (machine, label, machine_group) = (excluded.machine, excluded.label, excluded.machine_group)
WHERE (stored.machine, stored.label, stored.machine_group)
    IS DISTINCT FROM (excluded.machine, excluded.label, excluded.machine_group)"""

    def _add_gaps(self) -> str:
        excluded = ", ".join(f"excluded.{column}" for column in _GAP_COLUMNS.split(", "))
        return f"""\
INSERT INTO {self._names.gaps} AS stored (gateway, writer, since, id, {_GAP_COLUMNS})
SELECT %(gateway)s, writer, {_time("since")}, id, kind, nullif(machine, ''), topic, {_time("until")}, cause, messages,
    is_filled, is_planned, ends_with_birth, source_pattern, {_time("as_of")}
FROM json_to_recordset(%(rows)s::json) AS given (writer text, as_of bigint, id bigint, kind text, machine text,
    topic text, source_pattern text, since bigint, until bigint, cause text, messages bigint, is_filled boolean,
    is_planned boolean, ends_with_birth boolean)
WHERE ('' ~ source_pattern) IS NOT NULL -- a wrong pattern would make each query fail
ON CONFLICT (gateway, writer, since, id) DO UPDATE SET ({_GAP_COLUMNS}) = ({excluded})
WHERE %(is_own)s OR stored.as_of NOT BETWEEN excluded.as_of AND now()"""

    def _sweep(self, sweep: Sweep, common: dict[str, object]) -> Statement:
        """A gap that lasts but was not told again has been ended by a gateway that no longer has its records."""
        as_of = _time("%(as_of)s")
        statement = f"""\
WITH ended AS (
    UPDATE {self._names.gaps} SET until = {_time("%(records_from)s")} - interval '1 millisecond'
    WHERE gateway = %(gateway)s AND writer = %(writer)s AND until IS NULL AND as_of < {_time("%(records_from)s")}
)
DELETE FROM {self._names.gaps} WHERE gateway = %(gateway)s AND writer = %(writer)s
    AND coalesce(until, 'infinity') >= {_time("%(since)s")}
    AND (until IS NOT NULL OR as_of >= {_time("%(records_from)s")})
    AND (as_of < {as_of} OR %(is_own)s AND as_of > {as_of})"""
        return statement, common | sweep._asdict()

    def _complete(self) -> str:
        """The gaps of a writer that was removed or renamed stay, but no longer last."""
        return f"""\
WITH gone AS (
    DELETE FROM {self._names.writers}
    WHERE gateway = %(gateway)s AND writer <> ALL (string_to_array(%(writers)s, E'\\n')) RETURNING writer, as_of
), ended AS (
    UPDATE {self._names.gaps} AS gap SET until = greatest(gone.as_of, since) FROM gone
    WHERE gateway = %(gateway)s AND gap.writer = gone.writer AND until IS NULL
)
INSERT INTO {self._names.writers} AS stored (gateway, writer, complete_until, as_of)
VALUES (%(gateway)s, %(writer)s, {_time("nullif(%(until)s::bigint, 0)")}, {_time("%(as_of)s")})
ON CONFLICT (gateway, writer) DO UPDATE
SET (complete_until, as_of)
    = (coalesce(excluded.complete_until, stored.complete_until), excluded.as_of)
WHERE %(is_own)s OR stored.as_of NOT BETWEEN excluded.as_of AND now()"""
