"""The SQL that adds the facts to a database: machines, gaps and completeness, with the views and the function on them.

It changes nothing that exists, so it needs only the right to create. The views read the values through functions,
which PostgreSQL inlines. So they do not keep ``pg_restore --clean`` from dropping the values, and they show a reader
only what the reader may select anyway. ``HOME`` stands for the schema of the values.
"""

from typing import Final

from gateway.common.status.report import FAILING_TAGS, GATEWAY_DOWN, MISSED_POLLS, PAUSED
from gateway.connectors.outputs.postgresql.names import HOME, Names
from gateway.connectors.outputs.postgresql.readings import VALUE_COLUMNS, last_rows, readings_of_tag
from gateway.connectors.outputs.postgresql.set_schema import has_sets

_KEEP_VALUES: Final = (
    FAILING_TAGS,
    MISSED_POLLS,
    PAUSED,
)  # the values that arrive in such a period are as good as ever
_NAMES: Final = {"machine": "text", "label": "text", "machine_group": "text"}
_TAG_COLUMNS: Final = {"gateway": "text", "source": "text", "name": "text", "unit": "text"}
_HAS_ROWS: Final = "tag_id = listed.id"  # the catalog's condition, by which an older one is told apart
_IN_KEYS: Final = ("gateway", "source", "name")  # an index serves only a condition with its collation


def add_facts(names: Names) -> str:
    """Return one statement. It finds out by itself which layout the values have."""
    home = names.at_home()
    slow_catalog = _catalog(home, f"SELECT gateway, source, name, unit FROM {home.values}", "NULL")
    return f"""\
DO $facts$ DECLARE
    home text := (SELECT relnamespace::regnamespace FROM pg_class WHERE oid = '{names.values}'::regclass);
    data regclass := (SELECT to_regclass('{names.data}') FROM pg_class
        WHERE oid = '{names.values}'::regclass AND relkind = 'v');
    is_new boolean := to_regclass('{names.gaps}') IS NULL;
    login text;
    may_write boolean;
BEGIN
{names.executed_at_home(_tables(home) + _named_view(home))}\
IF data IS NULL THEN
{names.executed_at_home(slow_catalog + _durations(home, readings_of_tag(home, False, False)))}\
ELSIF {has_sets(names)} THEN
{names.executed_at_home(_catalog_of_tags(home, True) + _durations(home, readings_of_tag(home, True, True)))}\
ELSE
{names.executed_at_home(_catalog_of_tags(home, False) + _durations(home, readings_of_tag(home, True, False)))}\
END IF;
    -- Whoever can read or write all rows can do the same with the facts.
    FOR login, may_write IN
        SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, bool_or(privilege_type = 'INSERT')
        FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
        WHERE oid = coalesce(data, '{names.values}'::regclass) AND is_new AND NOT relrowsecurity
        GROUP BY grantee HAVING bool_or(privilege_type = 'SELECT')
    LOOP
        EXECUTE replace('GRANT SELECT ON {home.machines}, {home.gaps}, {home.writers},
            {home.complete}, {home.named}, {home.catalog} TO ', '{HOME}', home) || login;
        IF may_write THEN
            EXECUTE replace('GRANT INSERT, UPDATE, DELETE ON {home.machines}, {home.gaps},
                {home.writers} TO ', '{HOME}', home) || login;
        END IF;
    END LOOP;
END $facts$;
"""


def upgrade_catalog(names: Names) -> str:
    """Return one statement that makes an old catalog leave out the tags without rows, if the login owns it."""
    home = names.at_home()
    return f"""\
DO $upgrade$ BEGIN
IF (SELECT strpos(prosrc, '{_HAS_ROWS}') = 0 AND pg_has_role(proowner, 'USAGE')
    AND has_schema_privilege(pronamespace, 'CREATE') FROM pg_proc WHERE oid = to_regproc('{names.catalog_rows}')) THEN
    IF {has_sets(names)} THEN
{names.executed_at_home(_catalog_of_tags(home, True))}\
    ELSE
{names.executed_at_home(_catalog_of_tags(home, False))}\
    END IF;
END IF;
END $upgrade$"""


def grant_facts(names: Names, login: str) -> str:
    return f"""\
GRANT SELECT, INSERT, UPDATE, DELETE ON {names.machines}, {names.gaps}, {names.writers} TO {login};
GRANT SELECT ON {names.complete}, {names.named}, {names.catalog} TO {login};
"""


def _tables(names: Names) -> str:
    return f"""\
CREATE TABLE IF NOT EXISTS {names.machines} (
    gateway       text COLLATE "C" NOT NULL,
    source        text COLLATE "C" NOT NULL,
    machine       text NOT NULL,
    label         text NOT NULL,
    machine_group text,
    PRIMARY KEY (source, gateway)
);
CREATE TABLE IF NOT EXISTS {names.gaps} (
    gateway         text COLLATE "C" NOT NULL,
    kind            text NOT NULL,
    machine         text,
    topic           text NOT NULL,
    since           timestamptz NOT NULL,
    until           timestamptz, -- null while it lasts
    cause           text NOT NULL,
    messages        bigint,
    filled          boolean NOT NULL,
    planned         boolean NOT NULL,
    ends_with_birth boolean NOT NULL,
    source_pattern  text NOT NULL,
    writer          text COLLATE "C" NOT NULL,
    id              bigint NOT NULL,
    as_of           timestamptz NOT NULL,
    PRIMARY KEY (gateway, writer, since, id)
);
CREATE INDEX IF NOT EXISTS "{names.stem}_gaps_end" ON {names.gaps} (gateway, coalesce(until, 'infinity'), since);
CREATE TABLE IF NOT EXISTS {names.writers} (
    gateway        text COLLATE "C" NOT NULL,
    writer         text COLLATE "C" NOT NULL,
    complete_until timestamptz,
    as_of          timestamptz NOT NULL,
    PRIMARY KEY (gateway, writer)
) WITH (fillfactor = 50);
CREATE OR REPLACE VIEW {names.complete} AS
SELECT gateway, CASE WHEN count(complete_until) = count(*) THEN min(complete_until) END AS complete_until
FROM {names.writers} GROUP BY gateway;
"""


def _view_with_names(view: str, function: str, columns: dict[str, str], rows: str, machines: str) -> str:
    declared = ", ".join(f'"{name}" {kind}' for name, kind in (columns | _NAMES).items())
    selected = ", ".join(f"given.{name}::{kind}" for name, kind in columns.items())
    shown = ", ".join(f'{name} COLLATE "C" AS {name}' if name in _IN_KEYS else name for name in columns | _NAMES)
    return f"""\
CREATE OR REPLACE FUNCTION {function}()
RETURNS TABLE ({declared})
LANGUAGE sql STABLE PARALLEL SAFE AS $body$
SELECT {selected}, known.machine, known.label, known.machine_group
FROM {rows} AS given LEFT JOIN {machines} AS known USING (gateway, source) $body$;
GRANT EXECUTE ON FUNCTION {function} TO PUBLIC;
CREATE OR REPLACE VIEW {view} AS
SELECT {shown} FROM {function}();
"""


def _named_view(names: Names) -> str:
    return _view_with_names(names.named, names.named_rows, VALUE_COLUMNS, names.values, names.machines)


def _catalog_of_tags(names: Names, has_sets: bool) -> str:
    """A tag's row keeps its first unit, so the present unit is that of its last value."""
    is_tag = "(last.gateway, last.source, last.name) = (tags.gateway, tags.source, tags.name)"
    last_unit = f"(SELECT last.unit FROM ({last_rows(names, has_sets)}) AS last WHERE {is_tag} LIMIT 1)"
    tables = (names.days, names.data) if has_sets else (names.data,)
    has_rows = " OR ".join(f"(SELECT true FROM {table} WHERE {_HAS_ROWS} LIMIT 1)" for table in tables)
    return _catalog(names, f"SELECT * FROM {names.tags} AS listed WHERE part <= 1 AND ({has_rows})", last_unit)


def _catalog(names: Names, tags: str, last_unit: str) -> str:
    rows = f"""(SELECT gateway, source, name, coalesce({last_unit}, max(unit)) AS unit FROM ({tags}) AS tags
    WHERE name <> '' GROUP BY gateway, source, name)"""
    return _view_with_names(names.catalog, names.catalog_rows, _TAG_COLUMNS, rows, names.machines)


def _durations(names: Names, readings: str) -> str:
    """The report widens each gap by a second at both ends, which the function takes off again.

    Nothing arrives during an interruption or a stop, so a value from its last second is the first one after it.
    A Sparkplug birth confirms each value, whatever its time. So the outages before a birth do not count after it.
    """
    return f"""\
CREATE OR REPLACE FUNCTION {names.durations}(
    tag_gateway text, tag_source text, tag_name text, period_start timestamptz, period_end timestamptz)
RETURNS TABLE ("time" timestamptz, tie integer, since timestamptz, seconds double precision, value double precision,
    value_bool boolean, value_text text, quality integer, complete boolean)
LANGUAGE sql STABLE PARALLEL SAFE AS $body$
WITH readings AS MATERIALIZED (
    SELECT * FROM (SELECT *, lead(time) OVER (ORDER BY time, tie) AS next FROM (
{readings}
    ) AS found) AS ordered WHERE next IS NULL OR next > $4
), own_gaps AS MATERIALIZED (
    SELECT since, coalesce(until, 'infinity') AS until, kind <> 'gap' OR cause = '{GATEWAY_DOWN}' AS is_outage,
        ends_with_birth
    FROM {names.gaps}
    WHERE gateway = $1 AND NOT filled AND cause NOT IN {_KEEP_VALUES}
        AND since <= $5 AND coalesce(until, 'infinity') >= (SELECT min(time) FROM readings) AND $2 ~ source_pattern
), holes AS MATERIALIZED (
    SELECT since, since + interval '1 second' AS first, CASE WHEN is_outage
        THEN greatest(until - interval '2 seconds', since + interval '1 second')
        ELSE until - interval '1 second' END AS last
    FROM own_gaps
    WHERE NOT is_outage OR until > ALL (SELECT until FROM own_gaps WHERE ends_with_birth AND until <= $4)
), judged AS MATERIALIZED (
    SELECT *, quality = 192 AS is_good, greatest(time, $4) AS start,
        (SELECT min(first) FROM holes WHERE time <= last AND holes.since <= least(next, $5)) AS cut
    FROM readings
)
SELECT time, tie, start, CASE WHEN is_good
        THEN greatest(date_part('epoch', least(next, cut, $5, complete_until, now()) - start), 0) ELSE 0 END,
    CASE WHEN is_good THEN value END, CASE WHEN is_good THEN value_bool END, CASE WHEN is_good THEN value_text END,
    quality, ($5 <= complete_until
        AND (SELECT bool_and(is_good IS TRUE AND cut IS NULL) AND min(time) <= $4 FROM judged)) IS TRUE
FROM (SELECT min(complete_until) AS complete_until FROM {names.complete} WHERE gateway = $1) AS arrived
    LEFT JOIN judged ON true
ORDER BY time, tie $body$;
GRANT EXECUTE ON FUNCTION {names.durations} TO PUBLIC;
"""
