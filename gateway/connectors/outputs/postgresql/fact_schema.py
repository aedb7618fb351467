"""The SQL that adds the facts to a database: machines, gaps and completeness, with the views and the function on them.

It changes no table of values, so it needs only the right to create. The views read the values through functions,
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
_IN_KEYS: Final = ("gateway", "source", "name")  # an index serves only a condition with its collation


def add_facts(names: Names, condition: str = "true") -> str:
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
IF {condition} IS NOT true THEN RETURN; END IF;
{names.executed_at_home(_tables(home) + _gap_index(home) + _named_view(home))}\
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


def upgrade_facts(names: Names) -> str:
    """Return one statement that brings the facts of an earlier release up to date, if the login owns them."""
    is_due = f"""(SELECT NOT {knows_names(names)} AND pg_has_role(proowner, 'USAGE') AND pg_has_role(relowner, 'USAGE')
    AND has_schema_privilege(pronamespace, 'CREATE') FROM pg_proc, pg_class
    WHERE pg_proc.oid = to_regproc('{names.durations}') AND pg_class.oid = to_regclass('{names.gaps}'))"""
    return add_facts(names, is_due)


def knows_names(names: Names) -> str:
    """Return the condition that a gap can be limited to some names of its source, unlike in 0.10.0."""
    return f"EXISTS (SELECT FROM pg_proc WHERE oid = to_regproc('{names.durations}') AND prosrc ~ 'except_names')"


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
ALTER TABLE {names.gaps} ADD IF NOT EXISTS names text[], ADD IF NOT EXISTS except_names text[];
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
    has_rows = " OR ".join(f"(SELECT true FROM {table} WHERE tag_id = listed.id LIMIT 1)" for table in tables)
    return _catalog(names, f"SELECT * FROM {names.tags} AS listed WHERE part <= 1 AND ({has_rows})", last_unit)


def _catalog(names: Names, tags: str, last_unit: str) -> str:
    rows = f"""(SELECT gateway, source, name, coalesce({last_unit}, max(unit)) AS unit FROM ({tags}) AS tags
    WHERE name <> '' GROUP BY gateway, source, name)"""
    return _view_with_names(names.catalog, names.catalog_rows, _TAG_COLUMNS, rows, names.machines)


def _gap_index(names: Names) -> str:
    """Index each gap by the levels with which its sources begin, since testing all patterns for each tag is slow.

    A pattern is a row of choices, such as ``^(line4/)?(press|oven/[^/]*/heat(/.*)?)$``. Any other may match anything.
    The keys leave out the characters that a pattern escapes. The high cost makes the planner use the index.
    """
    return rf"""CREATE OR REPLACE FUNCTION {names.gap_keys}(gateway text, pattern text, names text[]) RETURNS integer[]
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE COST 10000 AS $body$ DECLARE
    plain text := replace(regexp_replace(pattern, '\\.', '', 'g'), '(/.*)?', '');
    sources text[] := ARRAY[''];
    choice text;
BEGIN
    IF plain ~ '^\^(?:\([^().?+]*\)\??)+\$$' THEN
        FOREACH choice IN ARRAY string_to_array(translate(replace(substr(plain, 3), ')?', '|'), '^)$', ''), '(') LOOP
            sources := ARRAY(SELECT source || regexp_split_to_table(choice, '[|]') FROM unnest(sources) AS source);
        END LOOP;
    END IF;
    RETURN ARRAY(SELECT hashtext(gateway || regexp_replace(source, '/?[^/]*\[.*', '') || name)
        FROM unnest(sources) AS source, unnest(coalesce(names, ARRAY[''])) AS name);
END $body$;
GRANT EXECUTE ON FUNCTION {names.gap_keys} TO PUBLIC;
CREATE INDEX IF NOT EXISTS "{names.stem}_gaps_keys" ON {names.gaps}
    USING gin ({names.gap_keys}(gateway, source_pattern, names)) WITH (fastupdate = off);
"""


def _durations(names: Names, readings: str) -> str:
    """The report widens each gap by a second at both ends. A period that reaches into the first may lack a value.

    Nothing arrives during an outage, so a value from its last second is the first one after it.
    A birth, or another confirmation, gives a value that was cut off a further stretch.
    """
    return rf"""CREATE OR REPLACE FUNCTION {names.durations}(
    tag_gateway text, tag_source text, tag_name text, period_start timestamptz, period_end timestamptz)
RETURNS TABLE ("time" timestamptz, tie integer, since timestamptz, seconds double precision, value double precision,
    value_bool boolean, value_text text, quality integer, complete boolean)
LANGUAGE sql STABLE PARALLEL SAFE ROWS 100 SET jit = off AS $body$ -- compiling it takes seconds
WITH readings AS MATERIALIZED (
    SELECT time, tie, value, value_bool, value_text, quality, lead(time) OVER (ORDER BY time, tie) AS next FROM (
{readings}
    ) AS found
), own_names AS MATERIALIZED ( -- the tag's name, and each of its folders
    SELECT ARRAY(SELECT left($3, at) FROM unnest(array_positions(string_to_array($3, NULL), '/')) AS at) || $3 AS own
), own_gaps AS MATERIALIZED (
    SELECT since + interval '1 second' AS first, coalesce(until, 'infinity') - interval '1 second' AS last,
        kind, topic, cause, filled, ends_with_birth, kind <> 'gap' OR cause = '{GATEWAY_DOWN}' AS is_outage
    FROM {names.gaps}
    WHERE {names.gap_keys}(gateway, source_pattern, names) && ARRAY(
            SELECT hashtext($1 || translate(left($2, at - 1), '[]\.^$*+?(){{}}|', '') || name)
            FROM own_names, unnest(own || ''::text) AS name,
                unnest(1 || array_positions(string_to_array($2 || '/', NULL), '/')) AS at)
        AND (gateway = $1 AND since <= $5 AND coalesce(until, 'infinity') >= (SELECT min(time) FROM readings)
            AND cause NOT IN {_KEEP_VALUES} AND $2 ~ source_pattern) IS true -- which no other index serves
        AND (names && (TABLE own_names)) IS NOT false AND (except_names && (TABLE own_names)) IS NOT true
), holes AS MATERIALIZED (
    SELECT *, CASE WHEN is_outage THEN greatest(last - interval '1 second', first) ELSE last END AS last_cut_off
    FROM own_gaps AS hole
    WHERE NOT filled AND NOT ((kind, topic, cause) = ('interruption', '#', '{GATEWAY_DOWN}') AND EXISTS (
        SELECT FROM own_gaps WHERE filled AND kind = 'interruption' AND first < hole.last AND last > hole.first))
), sorted AS MATERIALIZED ( -- for a binary search of the first hole after a row
    SELECT array_agg(last_cut_off) AS ends, array_agg(cut) AS cuts FROM (
        SELECT last_cut_off, min(first) OVER (ORDER BY last_cut_off DESC) AS cut FROM holes ORDER BY last_cut_off
    ) AS ordered
), judged AS MATERIALIZED (
    SELECT readings.*, cuts[width_bucket(time - interval '1 microsecond', ends) + 1] AS cut FROM readings, sorted
), births AS MATERIALIZED (
    SELECT last AS moment, (SELECT min(first) FROM holes
        WHERE last > birth.last OR last = birth.last AND NOT is_outage) AS cut
    FROM (SELECT DISTINCT last FROM own_gaps WHERE ends_with_birth AND last <= $5) AS birth
), stretches AS MATERIALIZED (
    SELECT *, quality = 192 AS is_good FROM (
        SELECT *, lead(start) OVER (ORDER BY time, tie, start) AS next FROM (
            SELECT time, tie, value, value_bool, value_text, quality, time AS start, cut FROM judged
            UNION ALL SELECT time, tie, value, value_bool, value_text, quality, moment, later.cut
            FROM (SELECT * FROM judged WHERE quality = 192 AND cut <= least(next, $5)) AS cut_off, LATERAL (
                SELECT * FROM births WHERE moment > time AND moment >= cut_off.cut
                    AND moment < least(next, births.cut, 'infinity') ORDER BY moment) AS later
        ) AS starts
    ) AS ordered WHERE next IS NULL OR next > $4
)
SELECT time, tie, CASE WHEN time IS NOT NULL THEN greatest(start, $4) END, CASE WHEN is_good
        THEN greatest(date_part('epoch', least(next, cut, $5, complete_until, now()) - greatest(start, $4)), 0)
        ELSE 0 END,
    CASE WHEN is_good THEN value END, CASE WHEN is_good THEN value_bool END, CASE WHEN is_good THEN value_text END,
    quality, ($5 <= complete_until AND (SELECT min(time) <= $4 AND bool_and(is_good IS true
        AND coalesce(cut, 'infinity') > least(next, $5) + interval '1 second') FROM stretches)) IS true
FROM (SELECT min(complete_until) AS complete_until FROM {names.complete} WHERE gateway = $1) AS arrived
    LEFT JOIN stretches ON true
ORDER BY time, tie, start $body$;
GRANT EXECUTE ON FUNCTION {names.durations} TO PUBLIC;
"""
