"""The SQL that creates the tables of a PostgreSQL output. docs/reference/outputs.md describes them.

The single table has all columns in each row. The partitioned layout has a table of tags, narrow rows, and a view with
the name and the columns of the single table. The view takes INSERT, UPDATE and DELETE from a user's scripts.
New partitioned tables also get sets of tags (``set_schema``), unless they are TimescaleDB's.

``tie`` is the nanoseconds of a point's time beyond the millisecond, which keep apart values with the same time.
``part`` numbers the pieces of a long text from 1, and is otherwise 0.
"""

from typing import Final

from gateway.common.settings.groups.output import OutputRow
from gateway.connectors.outputs.postgresql import set_schema
from gateway.connectors.outputs.postgresql.fact_schema import add_facts, grant_facts
from gateway.connectors.outputs.postgresql.names import Names, quoted, quoted_table
from gateway.connectors.outputs.postgresql.readings import VALUE_COLUMNS, VIEW_COLUMNS, all_rows, has_cell, last_rows
from gateway.connectors.outputs.postgresql.set_choice import TAGS_MIN

KEY: Final = "source, name, time, tie, part, gateway"  # a hypertable's unique key must include the time
CROWDED_ROWS: Final = 2**14  # so many give any month a partition of its own
NARROW_COLUMNS: Final = 8
PARTITIONS_MAX: Final = 300  # from then on, only recent months get one


def create_table(table: str) -> str:
    index = quoted(table.rpartition(".")[2][:58] + "_time")
    return f"""\
CREATE TABLE IF NOT EXISTS {quoted_table(table)} (
    time          timestamptz NOT NULL,
    gateway       text COLLATE "C" NOT NULL,
    source        text COLLATE "C" NOT NULL,
    name          text COLLATE "C" NOT NULL,
    value         double precision,
    value_integer numeric,
    value_bool    boolean,
    value_text    text,
    quality       integer,
    unit          text,
    error         text,
    tie           integer NOT NULL,
    part          integer NOT NULL,
    PRIMARY KEY ({KEY})
);
CREATE INDEX IF NOT EXISTS {index} ON {quoted_table(table)} USING brin (time);
"""


def create_progress(names: Names) -> str:
    return f"""\
-- Slot 0 has a writer's progress mark. The others show which of its latest writes were committed.
CREATE TABLE IF NOT EXISTS {names.progress} (
    writer         text COLLATE "C" NOT NULL,
    slot           integer NOT NULL,
    number         bigint NOT NULL,
    log_offset     bigint,
    complete_until timestamptz,
    PRIMARY KEY (writer, slot)
) WITH (fillfactor = 50);
"""


def create_partitioned(names: Names, with_sets: bool = True) -> str:
    """With a ninth column, each row would be 8 bytes longer. The key is an index rather than a constraint, which
    ``pg_restore --clean`` cannot drop from a partition.
    """
    columns = """(
            time       timestamptz NOT NULL,
            tag_id     bigint NOT NULL,
            value      double precision,
            tie        integer NOT NULL,
            quality    integer,
            value_bool boolean,
            value_text text, -- beside a value: the digits of an integer beyond 2^53, or a space and its text
            note       text  -- the unit if it is not the tag's; without a quality: the error
        )"""
    return f"""\
CREATE TABLE IF NOT EXISTS {names.tags} (
    id      bigint PRIMARY KEY, -- a hash of the next four columns, so it is the same in each copy of the database
    gateway text COLLATE "C" NOT NULL,
    source  text COLLATE "C" NOT NULL,
    name    text COLLATE "C" NOT NULL,
    part    integer NOT NULL,
    unit    text -- of its first value
);
CREATE INDEX IF NOT EXISTS "{names.stem}_tags_name" ON {names.tags} (source, name);
DO $$ DECLARE
    timescale text := (SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'timescaledb');
BEGIN
    IF to_regclass('{names.data}') IS NOT NULL THEN
        RETURN;
    END IF;
    IF timescale IS NOT NULL THEN BEGIN
        CREATE TABLE {names.data} {columns};
        EXECUTE format('SELECT %s.create_hypertable($1, ''time'', create_default_indexes => false,
            chunk_time_interval => interval ''7 days'')', timescale) USING '{names.data}'::regclass;
    EXCEPTION WHEN OTHERS THEN
        RAISE WARNING 'partitions are used in place of a hypertable: %', SQLERRM;
        timescale := NULL;
    END; END IF;
    IF timescale IS NULL THEN
        CREATE TABLE {names.data} {columns} PARTITION BY RANGE (time);
        CREATE TABLE {names.other} PARTITION OF {names.data} DEFAULT;
    END IF;
    CREATE UNIQUE INDEX "{names.stem}_data_key" ON {names.data} (tag_id, time, tie);
    IF timescale IS NULL THEN
        {_use_key_for_replication(f"'{names.other}'")}
        {set_schema.add_columns(names) if with_sets else ""}
    END IF;
    CREATE INDEX "{names.stem}_data_time" ON {names.data} USING brin (time) WITH (autosummarize = on);
    IF timescale IS NOT NULL AND current_setting('timescaledb.license', true) = 'timescale' THEN BEGIN
        ALTER TABLE {names.data} SET (timescaledb.compress,
            timescaledb.compress_segmentby = 'tag_id', timescaledb.compress_orderby = 'time DESC, tie DESC');
        EXECUTE format('SELECT %s.add_compression_policy($1, interval ''7 days'')', timescale)
            USING '{names.data}'::regclass;
    EXCEPTION WHEN OTHERS THEN
        RAISE WARNING 'the hypertable is not compressed: %', SQLERRM;
    END; END IF;
END $$;
DO $kind$ BEGIN
IF {set_schema.has_sets(names)} THEN
{_with_sets(names)}ELSE
{_views(names, False)}{_make_view_writable(names, False)}{_functions(names, False)}END IF;
END $kind$;
"""


def _with_sets(names: Names) -> str:
    """Return statements for a block of PL/pgSQL."""
    return f"""\
{set_schema.create_tables(names, _use_key_for_replication(f"'{names.other_sets}'"))}\
{_views(names, True)}{names.executed_at_home(set_schema.create_functions(names.at_home()))}\
{_make_view_writable(names, True)}{_functions(names, True)}"""


def _use_key_for_replication(partition: str) -> str:
    """A table in a publication refuses upserts unless it has a primary key or a replica identity."""
    return f"""\
EXECUTE (SELECT format('ALTER TABLE %s REPLICA IDENTITY USING INDEX %I', indrelid::regclass, relname)
            FROM pg_index JOIN pg_class ON oid = indexrelid
            WHERE indrelid = {partition}::regclass AND indisunique ORDER BY oid LIMIT 1);"""


def _views(names: Names, has_sets: bool) -> str:
    return f"""\
CREATE OR REPLACE VIEW {names.values} AS
{all_rows(names, has_sets)};
CREATE OR REPLACE VIEW {names.last} AS
{last_rows(names, has_sets)};
"""


def _make_view_writable(names: Names, has_sets: bool) -> str:
    """Return statements for a block of PL/pgSQL. The rule and the trigger run as the view's owner, so a right on the
    view is enough, as it is on a single table.

    A rule removes many narrow rows in one step, but could clear only one cell of a row. The trigger's function names
    its tables with their schema, because others may be able to create functions there. PostgreSQL allows no
    ``ON CONFLICT (columns)`` on such a view, since a view has no index.
    """
    rule = f"""\
CREATE OR REPLACE RULE delete_rows AS ON DELETE TO {names.values} DO INSTEAD
DELETE FROM {names.data} AS data USING {names.tags} AS tag
WHERE (tag.gateway, tag.source, tag.name, tag.part) = (old.gateway, old.source, old.name, old.part)
    AND (data.tag_id, data.time, data.tie) = (tag.id, old.time, old.tie)
RETURNING {VIEW_COLUMNS};"""
    function = f"""\
CREATE OR REPLACE FUNCTION {names.write_row}() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
{_write_row_body(names.at_home(), has_sets)}$body$"""
    return f"""\
{f"DROP RULE IF EXISTS delete_rows ON {names.values};" if has_sets else rule}
{names.executed_at_home(function)}\
EXECUTE format('ALTER FUNCTION {names.write_row} OWNER TO %s',
    (SELECT relowner::regrole FROM pg_class WHERE oid = '{names.values}'::regclass));
REVOKE ALL ON FUNCTION {names.write_row} FROM PUBLIC;
DROP TRIGGER IF EXISTS write_row ON {names.values};
CREATE TRIGGER write_row INSTEAD OF INSERT OR UPDATE{" OR DELETE" if has_sets else ""} ON {names.values}
FOR EACH ROW EXECUTE FUNCTION {names.write_row}();
"""


def _write_row_body(names: Names, has_sets: bool) -> str:
    """Some columns of the view share one of a narrow row. A row that would read back differently is refused."""
    columns = "time, tag_id, tie, value, quality, value_bool, value_text, note"
    values = "new.time, tag.id, new.tie, new.value, new.quality, new.value_bool, new_text, new_note"
    return f"""\
DECLARE
    new_tag_id bigint := {_tag_id_of("new")};
    old_tag_id bigint := {_tag_id_of("old")};
    tag record;
    new_text text := {text_of("new")};
    new_note text;
    is_new boolean := TG_OP = 'INSERT';
BEGIN
{_remove_old_row(names) if has_sets else ""}\
    IF num_nulls(new.time, new.gateway, new.source, new.name, new.tie, new.part) > 0 THEN
        RAISE not_null_violation USING MESSAGE = 'a row needs time, gateway, source, name, tie and part';
    ELSIF new.value IS NOT NULL AND new.value_text IS NOT NULL
        AND (new.value_integer IS NOT NULL OR new.value_text !~ '^-?[0-9]+([.][0-9]+)?$') THEN
        RAISE check_violation USING MESSAGE = 'a row can have both value and value_text only for a number in quotes';
    ELSIF new.value IS NULL AND new.value_integer IS NOT NULL THEN
        RAISE check_violation USING MESSAGE = 'a row with value_integer also needs value';
    ELSIF new.quality IS NULL AND new.unit IS NOT NULL THEN
        RAISE check_violation USING MESSAGE = 'a row with a unit also needs a quality, such as 192 for good';
    ELSIF new.quality IS NOT NULL AND new.error IS NOT NULL THEN
        RAISE check_violation USING MESSAGE = 'a row cannot have both quality and error';
    END IF;
    INSERT INTO {names.tags} (id, gateway, source, name, part, unit)
    VALUES (new_tag_id, new.gateway, new.source, new.name, new.part, new.unit) ON CONFLICT (id) DO NOTHING;
    SELECT * INTO STRICT tag FROM {names.tags} WHERE id = new_tag_id;
{_refuse_second_cell(names) if has_sets else ""}\
    new_note := CASE WHEN new.quality IS NULL THEN new.error ELSE {note_of("new")} END;
    IF is_new THEN
        INSERT INTO {names.data} ({columns})
        VALUES ({values});
        RETURN new;
    END IF;
    UPDATE {names.data} SET ({columns})
        = ({values})
    WHERE tag_id = old_tag_id AND time = old.time AND tie = old.tie;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    RETURN new;
END """


def _remove_old_row(names: Names) -> str:
    """An update from or to a cell is a deletion and an insertion."""
    return f"""\
    SELECT * INTO tag FROM {names.tags} WHERE id = old_tag_id;
    IF tag.set_id IS NOT NULL THEN
        {set_schema.clear_cell(names, "tag", "old")}
        is_new := true;
    ELSIF TG_OP = 'DELETE'
        OR TG_OP = 'UPDATE' AND EXISTS (SELECT FROM {names.tags} WHERE id = new_tag_id AND set_id IS NOT NULL) THEN
        DELETE FROM {names.data} WHERE tag_id = old_tag_id AND time = old.time AND tie = old.tie;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
        is_new := true;
    END IF;
    IF TG_OP = 'DELETE' THEN
        RETURN old;
    END IF;
"""


def _refuse_second_cell(names: Names) -> str:
    return f"""\
    IF tag.set_id IS NOT NULL AND EXISTS (SELECT FROM {names.sets} AS stored
        WHERE set_id = tag.set_id AND time = new.time AND tie = new.tie AND {has_cell("stored", "tag.place")}) THEN
        RAISE unique_violation USING MESSAGE = 'duplicate key: the tag has a row with this time and tie';
    END IF;
"""


def upgrade_view(names: Names) -> str:
    """Return one statement that makes an old view writable, and lets it show the text of a number in quotes.

    The login must own the views. Those to which somebody has added a trigger, a rule or a column are left as they are.
    """
    is_unchanged = f"""relkind = 'v' AND relnatts = {len(VALUE_COLUMNS)}
        AND pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'CREATE')
        AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = named.oid AND tgname <> 'write_row')
        AND NOT EXISTS (SELECT FROM pg_rewrite
            WHERE ev_class = named.oid AND rulename NOT IN ('_RETURN', 'delete_rows'))"""
    hides_texts = """reloptions IS NULL AND strpos(pg_get_viewdef(named.oid), 'value_text)::numeric') > 0
        AND strpos(pg_get_viewdef(named.oid), 'substr(') = 0"""
    return f"""\
DO $upgrade$ BEGIN
IF (SELECT count(*) = 2 FROM pg_class AS named
    WHERE oid IN (to_regclass('{names.values}'), to_regclass('{names.last}')) AND {is_unchanged} AND {hides_texts})
THEN
{_views(names, False)}{_make_view_writable(names, False)}\
ELSIF (SELECT {is_unchanged} AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = named.oid)
    FROM pg_class AS named WHERE oid = to_regclass('{names.values}')) AND NOT {set_schema.has_sets(names)}
THEN
{_make_view_writable(names, False)}END IF;
END $upgrade$"""


def _functions(names: Names, has_sets: bool) -> str:
    """They run as their owner, so that a login without the right to create tables gets its partitions too.

    Others may be able to create functions in the tables' schema. So each finds its tables, and then drops that schema
    from its search path before it calls anything.

    A function cannot be replaced by one with other names for its parameters. So the SQL for narrow rows fails as a
    whole on a database with sets, where its views would hide the cells.
    """
    moment = "moment_of_sets" if has_sets else "moment"
    tables = [(names.data, names.other), *([(names.sets, names.other_sets)] if has_sets else [])]
    beginning = f"""\
    parents regclass[] := ARRAY[{", ".join(f"pg_catalog.to_regclass('{parent}')" for parent, _ in tables)}];
    others regclass[] := ARRAY[{", ".join(f"pg_catalog.to_regclass('{other}')" for _, other in tables)}];
    days regclass := pg_catalog.to_regclass('{names.days}');
    safe_path text := pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
    parent regclass;
    other regclass;"""
    return f"""\
CREATE OR REPLACE FUNCTION {names.add_month}({moment} timestamptz) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET timezone = 'UTC' SET datestyle = 'ISO' AS $$ DECLARE
{beginning}
    first timestamptz := date_trunc('month', {moment});
    next timestamptz := first + interval '1 month';
    month text;
BEGIN
    FOR parent, other IN SELECT * FROM unnest(parents, others) LOOP
        month := (SELECT format('%s.%I', relnamespace::regnamespace, relname || to_char(first, '_YYYY_MM'))
            FROM pg_class WHERE oid = parent);
        CONTINUE WHEN other IS NULL OR to_regclass(month) IS NOT NULL;
        EXECUTE format('LOCK ONLY %s', parent); -- a write that is in progress would still choose the other partition
        CONTINUE WHEN to_regclass(month) IS NOT NULL;
        EXECUTE format('CREATE TABLE %s (LIKE %s INCLUDING DEFAULTS INCLUDING CONSTRAINTS)', month, parent);
        EXECUTE format('WITH moved AS (DELETE FROM %s WHERE time >= $1 AND time < $2 RETURNING *)
            INSERT INTO %s TABLE moved', other, month) USING first, next;
        EXECUTE format('ALTER TABLE %s ATTACH PARTITION %s FOR VALUES FROM (%L) TO (%L)', parent, month, first, next);
        {_use_key_for_replication("month")}
    END LOOP;
END $$;
CREATE OR REPLACE FUNCTION {names.expire}(keep interval) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET timezone = 'UTC' AS $$ DECLARE
{beginning}
    timescale text := (SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'timescaledb');
    month regclass;
BEGIN
    IF (SELECT relkind <> 'p' FROM pg_class WHERE oid = parents[1]) THEN
        EXECUTE format('SELECT %s.drop_chunks($1, older_than => $2)', timescale) USING parents[1], keep;
        RETURN;
    END IF;
    FOREACH other IN ARRAY others LOOP
        EXECUTE format('DELETE FROM %s WHERE time < now() - $1', other) USING keep;
    END LOOP;
    FOR month IN SELECT oid FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhparent = ANY (parents::oid[])
        AND to_date(substring(relname FROM '_(?:data|sets)_([0-9]{{4}}_[0-9]{{2}})$'), 'YYYY_MM')
            + interval '1 month' <= now() - keep
    LOOP
        EXECUTE format('DROP TABLE %s', month);
    END LOOP;
    IF days IS NOT NULL THEN
        EXECUTE format('DELETE FROM %s WHERE day < $1', days) USING date_trunc('month', now() - keep);
    END IF;
END $$;
DO $$ DECLARE
    home text := (SELECT relnamespace::regnamespace FROM pg_class WHERE oid = '{names.data}'::regclass);
BEGIN
    EXECUTE format('ALTER FUNCTION {names.add_month} SET search_path = %s, pg_temp', home);
    EXECUTE format('ALTER FUNCTION {names.expire} SET search_path = %s, pg_temp', home);
END $$;
REVOKE ALL ON FUNCTION {names.add_month}, {names.expire} FROM PUBLIC;
"""


def _grants(names: Names, row: OutputRow) -> str:
    """Return statements for a block of PL/pgSQL. Each right on the narrow rows applies to the sets too."""
    login = quoted(row.login)
    functions = f"{names.add_month}, {names.expire}" if row.retention else names.add_month
    return f"""\
GRANT SELECT, INSERT, UPDATE ON {names.tags}, {names.data} TO {login};
GRANT SELECT ON {names.values}, {names.last} TO {login};
GRANT EXECUTE ON FUNCTION {functions} TO {login};
DECLARE login text; privilege text; BEGIN
    FOR login, privilege IN {_rights_on(names.data)} AND {set_schema.has_sets(names)} LOOP
        EXECUTE format('GRANT %s ON {names.sets}, {names.days} TO %s', privilege, login);
        IF privilege = 'INSERT' THEN
            EXECUTE format('GRANT EXECUTE ON FUNCTION {names.make_set}, {names.add_month} TO %s', login);
        END IF;
    END LOOP;
END;
"""


def _rights_on(table: str) -> str:
    return f"""\
SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, privilege_type
        FROM pg_class, aclexplode(relacl) WHERE oid = '{table}'::regclass AND NOT relrowsecurity
            AND privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')"""


def _progress_with_grant(names: Names, row: OutputRow) -> str:
    login, schema = quoted(row.login), row.table.rpartition(".")[0]
    usage = f"GRANT USAGE ON SCHEMA {quoted(schema)} TO {login};\n" if schema else ""
    return f"{create_progress(names)}GRANT SELECT, INSERT, UPDATE ON {names.progress} TO {login};\n{usage}"


def for_administrator(row: OutputRow) -> str:
    """Return the SQL that prepares the database for a user who may not create tables. It keeps an existing table."""
    names = Names(row.table)
    grant = f"GRANT SELECT, INSERT, UPDATE ON {names.values} TO {quoted(row.login)};\n"
    facts = add_facts(names) + grant_facts(names, quoted(row.login))
    if not row.partitioned:
        return create_table(row.table) + grant + _progress_with_grant(names, row) + facts
    return f"""\
DO $layout$ BEGIN
IF (SELECT relkind <> 'v' FROM pg_class WHERE oid = to_regclass('{names.values}')) THEN
    {grant}    RETURN;
END IF;
{create_partitioned(names)}{_grants(names, row)}END $layout$;
{_progress_with_grant(names, row)}{facts}"""


def move_to_partitions(row: OutputRow) -> str:
    """Return the SQL that brings an existing database to the layout of a new one, in one transaction."""
    names = Names(row.table)
    return f"""\
BEGIN;
{_progress_with_grant(names, row)}\
DO $move$ BEGIN
IF (SELECT relkind <> 'v' FROM pg_class WHERE oid = '{names.values}'::regclass) THEN
{_copy_single_table(names, row)}END IF;
IF (SELECT relkind = 'p' FROM pg_class WHERE oid = '{names.data}'::regclass) THEN
{_move_to_sets(names, row)}END IF;
END $move$;
RESET ROLE;
{add_facts(names)}{grant_facts(names, quoted(row.login))}COMMIT;
ANALYZE;
"""


def _become_owner_of(table: str) -> str:
    """New tables then get the old one's schema, and its owner if that may create them."""
    return f"""\
PERFORM set_config('search_path', relnamespace::regnamespace::text, true),
    CASE WHEN has_schema_privilege(relowner, relnamespace, 'CREATE')
        THEN set_config('role', pg_get_userbyid(relowner), true) END
FROM pg_class WHERE oid = '{table}'::regclass;
"""


def _copy_single_table(names: Names, row: OutputRow) -> str:
    """The table is kept under another name. The views get its readers and writers."""
    return f"""\
ALTER TABLE {names.values} RENAME TO "{names.stem}_old";
{_become_owner_of(names.old)}{create_partitioned(names)}\
DECLARE login text; privilege text; BEGIN
    FOR login, privilege IN {_rights_on(names.old)} LOOP
        EXECUTE format('GRANT %s ON {names.values} TO %s', privilege, login);
        IF privilege = 'SELECT' THEN
            EXECUTE format('GRANT SELECT ON {names.last}, {names.tags}, {names.data} TO %s', login);
        END IF;
    END LOOP;
END;
{_grants(names, row)}\
PERFORM {names.add_month}(month) FROM (
    SELECT date_trunc('month', time, 'UTC') AS month FROM {names.old} GROUP BY 1
    HAVING min(time) BETWEEN now() - interval '10 years' AND now() OR count(*) >= {CROWDED_ROWS}
    ORDER BY count(*) DESC LIMIT {PARTITIONS_MAX}
) AS months;
INSERT INTO {names.tags} (id, gateway, source, name, part, unit)
SELECT {_tag_id_of("old")}, gateway, source, name, part, max(unit)
FROM {names.old} AS old GROUP BY gateway, source, name, part;
PERFORM set_config('{set_schema.SORTED}', 'on', true);
INSERT INTO {names.data}
SELECT time, tag.id, value, tie, quality, value_bool, {text_of("old")}, {note_of("old")}
FROM {names.old} AS old JOIN {names.tags} AS tag USING (gateway, source, name, part);
"""


def _move_to_sets(names: Names, row: OutputRow) -> str:
    """A column that somebody has added to the narrow rows would lose its content."""
    return f"""\
IF (SELECT count(*) > {NARROW_COLUMNS} FROM pg_attribute
    WHERE attrelid = '{names.data}'::regclass AND attnum > 0 AND NOT attisdropped) THEN
    RAISE '{names.data} has further columns, which sets of tags cannot hold';
END IF;
{_become_owner_of(names.data)}\
IF NOT {set_schema.has_sets(names)} THEN
{set_schema.add_columns(names)}
DROP FUNCTION {names.add_month};
{_with_sets(names)}END IF;
{_grants(names, row)}\
PERFORM {names.add_month}(month) FROM (
    SELECT to_date(substring(relname FROM '_data_([0-9]{{4}}_[0-9]{{2}})$'), 'YYYY_MM') + interval '14 days' AS month
    FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhparent = '{names.data}'::regclass
) AS months WHERE month IS NOT NULL;
{set_schema.sets_for_stored_rows(names, TAGS_MIN)}
"""


def _tag_id_of(given: str) -> str:
    """Return the expression for the id of a row's tag. ``rows.py`` calculates the same."""
    key = " || decode('00', 'hex') || ".join(
        f"convert_to({given}.{column}::text, 'UTF8')" for column in ("gateway", "source", "name", "part")
    )
    return f"('x' || left(encode(sha256({key}), 'hex'), 16))::bit(64)::bigint"


def text_of(given: str) -> str:
    """Return the expression for a narrow row's ``value_text``. A space tells a number's text from its exact digits."""
    text = f"CASE WHEN {given}.value IS NULL THEN {given}.value_text ELSE ' ' || {given}.value_text END"
    return f"coalesce({given}.value_integer::text, {text})"


def note_of(given: str) -> str:
    """Return the expression for the column ``note``, from a row with a unit and an error, and its ``tag``."""
    return f"coalesce({given}.error, nullif(coalesce({given}.unit, ''), coalesce(tag.unit, '')))"
