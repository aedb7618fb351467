"""The SQL for sets of tags, which store the values of one machine and time in one row. ``cells`` has the terms.

A tag has either narrow rows or cells, and the key ``(set_id, time, tie)`` makes each cell unique. A narrow row of a tag
with a set is moved into its cell by a trigger. So the view's trigger, a user's script and any writer that knows no
sets need only write narrow rows. A set never changes. Its id is a hash of its tags, so the id vouches for the places.

The table of days says when a tag has cells. Without it, the last value of a tag that has ended would be searched in all
later rows of its set. Its periods may be too wide, but never too narrow.
"""

from typing import Final

from gateway.connectors.outputs.postgresql.cells import NO_QUALITY, SET_SIZE
from gateway.connectors.outputs.postgresql.names import Names
from gateway.connectors.outputs.postgresql.readings import CELL_COLUMNS, has_cell

STEP_S: Final = 600  # to which the periods of the days are rounded
SORTED: Final = "forebay.is_sorted"  # a setting of the transaction
_CELLS: Final = ", ".join(CELL_COLUMNS)
_ARRAYS: Final = ",\n    ".join(  # from cells with their places ``at``
    f"(array_agg({name} ORDER BY at))[1:max(at) FILTER (WHERE {name} IS NOT NULL)]" for name in CELL_COLUMNS
)
_AS_OWNER: Final = "LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp"


def _of(row: str) -> str:
    return ", ".join(f"{row}.{column}" for column in CELL_COLUMNS)


def add_columns(names: Names) -> str:
    """Return the statement that makes a database one with sets. The rest of its layout follows from these columns."""
    return f"ALTER TABLE {names.tags} ADD IF NOT EXISTS set_id bigint, ADD IF NOT EXISTS place integer;"


def has_sets(names: Names) -> str:
    return f"EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass('{names.tags}') AND attname = 'set_id')"


def create_tables(names: Names, use_key_for_replication: str) -> str:
    """Return statements for a block of PL/pgSQL. With a ninth column, each row would be 8 bytes longer."""
    return f"""\
CREATE INDEX IF NOT EXISTS "{names.stem}_tags_rows" ON {names.tags} (coalesce(set_id, id));
IF to_regclass('{names.sets}') IS NULL THEN
    CREATE TABLE {names.sets} (
        time       timestamptz NOT NULL,
        set_id     bigint NOT NULL,
        tie        integer NOT NULL,
        value      double precision[], -- each array has an element for each place, as a narrow row has its columns
        quality    bigint[],           -- null beside a number or a boolean: good; {NO_QUALITY}: none
        value_bool boolean[],
        value_text text[],
        note       text[]
    ) PARTITION BY RANGE (time);
    CREATE TABLE {names.other_sets} PARTITION OF {names.sets} DEFAULT;
    CREATE UNIQUE INDEX "{names.stem}_sets_key" ON {names.sets} (set_id, time, tie);
    {use_key_for_replication}
    CREATE INDEX "{names.stem}_sets_time" ON {names.sets} USING brin (time) WITH (autosummarize = on);
END IF;
CREATE TABLE IF NOT EXISTS {names.days} (
    tag_id bigint NOT NULL,
    day    timestamptz NOT NULL,
    since  timestamptz NOT NULL,
    until  timestamptz NOT NULL,
    PRIMARY KEY (tag_id, day)
) WITH (fillfactor = 70);
"""


def widen_days(names: Names, cells: str) -> str:
    """``cells`` selects ``tag_id`` and ``time``. The order keeps two connections from waiting for each other."""
    step = f"to_timestamp(floor(date_part('epoch', {{}}(time)) / {STEP_S}) * {STEP_S})"
    return f"""\
INSERT INTO {names.days} AS stored (tag_id, day, since, until)
SELECT tag_id, date_trunc('day', time, 'UTC'), {step.format("min")},
    {step.format("max")} + interval '{STEP_S} seconds'
FROM ({cells}) AS cells GROUP BY 1, 2 ORDER BY 1, 2
ON CONFLICT (tag_id, day) DO UPDATE
SET (since, until) = (least(stored.since, excluded.since), greatest(stored.until, excluded.until))
WHERE excluded.since < stored.since OR excluded.until > stored.until"""


def merge_on_conflict(names: Names) -> str:
    """The given cells replace the stored ones, and the others stay. The row must have the alias ``stored``."""
    return f"""\
ON CONFLICT (set_id, time, tie) DO UPDATE
SET ({_CELLS}) = (SELECT * FROM {names.merged}({_of("stored")}, {_of("excluded")}, 0))
WHERE ({_of("stored")}) IS DISTINCT FROM ({_of("excluded")})"""


def clear_cell(names: Names, tag: str, row: str) -> str:
    """Return statements of PL/pgSQL that delete the cell of a row of the view, and end the trigger if there is none."""
    is_row = f"set_id = {tag}.set_id AND time = {row}.time AND tie = {row}.tie"
    nothing = ", ".join(["NULL"] * len(CELL_COLUMNS))
    return f"""\
UPDATE {names.sets} AS stored SET ({_CELLS})
            = (SELECT * FROM {names.merged}({_of("stored")}, {nothing}, {tag}.place))
        WHERE {is_row} AND {has_cell("stored", f"{tag}.place")};
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
        DELETE FROM {names.sets} WHERE {is_row} AND num_nonnulls(value, quality, value_bool) = 0;"""


def delete_cells(names: Names, batch: str, compared: str, in_period: str) -> list[str]:
    """Return the statements that clear the cells of some narrow rows, and delete the rows and days left without any.

    Deletions go forward in time, so a search from the end of a day soon finds a cell.
    """
    is_row = f"(stored.set_id, stored.time, stored.tie) = (batch.set_id, batch.time, batch.tie) AND {in_period}"
    is_equal = " AND ".join(f"stored.{name}[place] IS NOT DISTINCT FROM batch.{name}" for name in compared.split(", "))
    cells = ", ".join(f"CASE WHEN at <> ALL (places) THEN stored.{name}[at] END AS {name}" for name in CELL_COLUMNS)
    return [
        f"""\
UPDATE {names.sets} AS stored SET ({_CELLS}) = (SELECT {_ARRAYS} FROM (
    SELECT at, {cells} FROM generate_series(1, {SET_SIZE}) AS at
) AS cells) FROM (
    SELECT batch.set_id, batch.time, batch.tie, array_agg(place) AS places
    FROM ({batch}) AS batch JOIN {names.sets} AS stored ON {is_row} WHERE {is_equal} GROUP BY 1, 2, 3
) AS batch WHERE {is_row}""",
        f"""\
DELETE FROM {names.sets} AS stored USING ({batch}) AS batch
WHERE {is_row} AND num_nonnulls(stored.value, stored.quality, stored.value_bool) = 0""",
        f"""\
DELETE FROM {names.days} AS period USING {names.tags} AS tag
WHERE tag.id = ANY (%(tag_id)s::bigint[]) AND tag_id = tag.id AND since <= %(last)s AND until > %(first)s AND (
    SELECT time FROM {names.sets} AS stored WHERE set_id = tag.set_id AND {has_cell("stored", "tag.place")}
        AND time >= period.since AND time < period.until ORDER BY time DESC LIMIT 1) IS NULL""",
    ]


def create_functions(names: Names) -> str:
    """``names`` must have their schema, because others may be able to create functions there."""
    return f"""\
{_merged(names)}{_fold(names)}{_make_set(names)}\
CREATE OR REPLACE FUNCTION {names.follow_data}() RETURNS trigger {_AS_OWNER} AS $body$
DECLARE
    ids bigint[];
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        TRUNCATE {names.sets}, {names.days};
        IF to_regclass('{names.writers}') IS NOT NULL THEN
            UPDATE {names.writers} SET complete_until = NULL;
        END IF;
        RETURN NULL;
    END IF;
    ids := ARRAY(SELECT id FROM {names.tags}
        WHERE id = ANY (ARRAY(SELECT DISTINCT tag_id FROM new_rows)) AND set_id IS NOT NULL);
    IF ids <> '{{}}' THEN
        PERFORM {names.fold}(ids, min(time), max(time)) FROM new_rows;
    END IF;
    RETURN NULL;
END $body$;
GRANT EXECUTE ON FUNCTION {names.merged} TO PUBLIC;
REVOKE ALL ON FUNCTION {names.fold}, {names.make_set}, {names.follow_data} FROM PUBLIC;
DROP TRIGGER IF EXISTS move_to_sets ON {names.data};
CREATE TRIGGER move_to_sets AFTER INSERT ON {names.data} REFERENCING NEW TABLE AS new_rows FOR EACH STATEMENT
WHEN (current_setting('{SORTED}', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION {names.follow_data}();
DROP TRIGGER IF EXISTS truncate_sets ON {names.data};
CREATE TRIGGER truncate_sets AFTER TRUNCATE ON {names.data} FOR EACH STATEMENT EXECUTE FUNCTION {names.follow_data}();
"""


def _merged(names: Names) -> str:
    """A function, since each write would otherwise plan all this. ``cleared`` is a place that is to be empty, or 0."""

    def parameters(prefix: str) -> str:
        return ", ".join(f"{prefix}{name} {kind}" for name, kind in CELL_COLUMNS.items())

    is_given = "num_nonnulls(given_value[at], given_quality[at], given_value_bool[at]) > 0"
    cells = ",\n    ".join(
        f"CASE WHEN at = cleared THEN NULL WHEN is_given THEN given_{name}[at] ELSE stored_{name}[at] END AS {name}"
        for name in CELL_COLUMNS
    )
    lengths = ", ".join(f"cardinality({row}_{name})" for row in ("stored", "given") for name in list(CELL_COLUMNS)[:3])
    return f"""\
CREATE OR REPLACE FUNCTION {names.merged}({parameters("stored_")},
    {parameters("given_")}, cleared integer,
    {parameters("OUT merged_")})
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
AS $body$ BEGIN
SELECT {_ARRAYS}
INTO {", ".join(f"merged_{name}" for name in CELL_COLUMNS)}
FROM (SELECT at, {cells}
    FROM generate_series(1, greatest({lengths})) AS at,
        LATERAL (SELECT {is_given} AS is_given) AS place) AS cells;
END $body$;
"""


def _fold(names: Names) -> str:
    """Move the narrow rows of some tags that have a set, within a period, into their cells."""
    is_usual = "quality = 192 AND num_nonnulls(value, value_bool) > 0"
    listed = ", ".join(
        f"array_agg({name}) AS {name}, max(place) FILTER (WHERE {name} IS NOT NULL) AS last_{name}"
        for name in CELL_COLUMNS
    )
    placed = ",\n    ".join(
        f"(SELECT array_agg({name}[array_position(places, at)] ORDER BY at) FROM generate_series(1, last_{name}) AS at)"
        for name in CELL_COLUMNS
    )
    return f"""\
CREATE OR REPLACE FUNCTION {names.fold}(ids bigint[], earliest timestamptz, latest timestamptz) RETURNS void
{_AS_OWNER} SET jit = off AS $body$ BEGIN
WITH moved AS (DELETE FROM {names.data} WHERE tag_id = ANY (ids) AND time BETWEEN earliest AND latest RETURNING *),
widened AS ({widen_days(names, "SELECT tag_id, time FROM moved")}),
cells AS (
    SELECT time, set_id, tie, place, value, value_bool, value_text, note,
        CASE WHEN {is_usual} THEN NULL ELSE coalesce(quality, {NO_QUALITY}) END AS quality
    FROM moved JOIN {names.tags} ON id = tag_id WHERE id = ANY (ids)
)
INSERT INTO {names.sets} AS stored (time, set_id, tie, {_CELLS})
SELECT time, set_id, tie, {placed}
FROM (SELECT time, set_id, tie, array_agg(place) AS places, {listed}
    FROM cells GROUP BY time, set_id, tie) AS listed ORDER BY time
{merge_on_conflict(names)};
END $body$;
"""


def _make_set(names: Names) -> str:
    """Give a set to those of some tags that have none, and at most ``rows_max`` rows; null = any number.

    The lock lets the writes of narrow rows end, and keeps two writers from making sets of the same tags.
    """
    return f"""\
CREATE OR REPLACE FUNCTION {names.make_set}(ids bigint[], rows_max integer) RETURNS void
{_AS_OWNER} AS $body$
DECLARE
    members bigint[];
    new_id bigint;
BEGIN
    ids := ARRAY(SELECT id FROM unnest(ids[1:{SET_SIZE}]) WITH ORDINALITY AS given (id, at) WHERE rows_max IS NULL
        OR NOT EXISTS (SELECT FROM {names.data} WHERE tag_id = id ORDER BY time OFFSET rows_max) ORDER BY at);
    IF cardinality(ids) < 2 THEN
        RETURN;
    END IF;
    SET LOCAL lock_timeout = '2s';
    LOCK ONLY {names.data} IN SHARE ROW EXCLUSIVE MODE;
    SELECT array_agg(id ORDER BY at), ('x' || left(encode(sha256(convert_to(
        array_agg((id, unit) ORDER BY at)::text, 'UTF8')), 'hex'), 16))::bit(64)::bigint
    INTO members, new_id
    FROM unnest(ids) WITH ORDINALITY AS given (id, at) JOIN {names.tags} USING (id) WHERE set_id IS NULL;
    IF cardinality(members) >= 2 THEN
        UPDATE {names.tags} SET set_id = new_id, place = array_position(members, id) WHERE id = ANY (members);
        PERFORM {names.fold}(members, '-infinity', 'infinity');
    END IF;
END $body$;
"""


def sets_for_stored_rows(names: Names, tags_min: int) -> str:
    """Return a statement of PL/pgSQL that makes a set of the tags of a machine whose last rows have the same times."""
    return f"""\
PERFORM {names.make_set}(array_agg(id ORDER BY name), NULL) FROM (
    SELECT *, (row_number() OVER alike - 1) * ceil(count(*) OVER alike / {SET_SIZE}.0)::integer
        / count(*) OVER alike AS piece
    FROM (
        SELECT id, name, gateway, ARRAY(
            SELECT (time, tie)::text FROM {names.data} WHERE tag_id = id ORDER BY time DESC, tie DESC LIMIT 8
        ) AS times, CASE WHEN right(source, length(name) + 1) = '/' || name
            THEN left(source, -length(name) - 1) ELSE source END AS machine
        FROM {names.tags} WHERE set_id IS NULL AND part = 0 AND name <> ''
    ) AS tags WHERE cardinality(times) = 8 WINDOW alike AS (PARTITION BY gateway, machine, times)
) AS tags GROUP BY gateway, machine, times, piece HAVING count(*) >= {tags_min};"""
