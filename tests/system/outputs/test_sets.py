"""Sets of tags in a real PostgreSQL. A single table in the same database shows what the views must have."""

import contextlib
import random
import threading

import psycopg
import pytest

from gateway.connectors.outputs.database import LOCKED, RefusedValuesError, UnavailableError
from gateway.connectors.outputs.points import of_gateway
from gateway.connectors.outputs.postgresql import schema, sets, tag_book
from gateway.connectors.outputs.postgresql.cells import SET_SIZE
from gateway.connectors.outputs.postgresql.client import PostgreSql
from gateway.connectors.outputs.postgresql.names import Names
from gateway.connectors.outputs.postgresql.set_choice import SAMPLED_TIMES
from tests.support.peers.databases import USER
from tests.support.peers.timescale import Timescale
from tests.system.outputs.points import DAY, FIELDS, NOW, point, row_of

SECOND = 10**9
NAMES = ("a", "b", "c", "d", "e")
KINDS = [
    *FIELDS[:-1],
    'value_string="215",value=21.5,quality=192i',
    'value_string="",quality=192i',
    'value_string="NULL",quality=192i,unit="NULL"',
    'value_string="{a,\\\\} value=1,quality=192i 5\0",quality=0i',
    'value=3,quality=192i,unit="a \\"b\\" 7"',
    "value_bool=false,quality=0i",
    "quality=192i",
]
ORDER = "ORDER BY gateway, source, name, part, time, tie"


@pytest.fixture
def connect(postgresql):
    def started(**keys):
        client = stack.enter_context(contextlib.closing(PostgreSql(row_of(postgresql, **keys), "north")))
        client.create()
        return client

    with contextlib.ExitStack() as stack:
        yield started


def message(second, names=NAMES, value=1):
    return [point(NOW + second * SECOND, f"value={value},quality=192i", name) for name in names]


def messages(first, last, **details):
    return [one for second in range(first, last) for one in message(second, **details)]


def count(server, relation="forebay_values"):
    return server.query(f"SELECT count(*) FROM {relation}")[0][0]


def sets_in(server):
    found = (
        "SELECT string_agg(name, '' ORDER BY name) FROM forebay_values_tags WHERE set_id IS NOT NULL GROUP BY set_id"
    )
    return sorted(names for (names,) in server.query(found))


def assert_equal_views(server, chance):
    assert server.query(f"TABLE forebay_values {ORDER}") == server.query(f"TABLE single {ORDER}")
    rank = "rank() OVER (PARTITION BY gateway, source, name ORDER BY time DESC, tie DESC)"
    last = [
        row[:-1] for row in server.query(f"SELECT * FROM (SELECT *, {rank} FROM single) AS rows WHERE rank = 1 {ORDER}")
    ]
    assert server.query(f"TABLE forebay_values_last {ORDER}") == last
    for _ in range(5):
        period = sorted(NOW // SECOND - chance.choice((1, 700, 90_000)) * chance.randrange(60) for _ in range(2))
        arguments = f"gateway, source, name, to_timestamp({period[0]}), to_timestamp({period[1]})"
        query = f"SELECT gateway, source, name, found.* FROM {{0}}_catalog, {{0}}_durations({arguments}) AS found"
        in_sets, in_table = (set(server.query(query.format(name))) for name in ("forebay_values", "single"))
        assert in_table <= in_sets
        assert all(row[3] is None for row in in_sets - in_table), "only a tag without rows may be listed beside them"


@pytest.mark.parametrize("seed", range(6))
def test_random_values_repeats_and_corrections_give_the_same_views_as_a_single_table(postgresql, connect, seed):
    chance, single = random.Random(seed), connect(table="single", partitioned=False)
    writers, sent = [connect(), connect()], []
    for client in (single, writers[0]):
        client.prepare_facts()
    names = [r"a\ b", r"c\,\=", "ü", *(f"t{number}" for number in range(chance.choice((3, 9, SET_SIZE + 10))))]
    usual = {name: chance.choice(["", ',unit="°C"']) for name in names}

    def draw():
        at = NOW - chance.choice((1, 700, 90_000)) * chance.randrange(1, 60) * SECOND + chance.choice((0, 0, 0, 1))
        points = []
        for name in chance.sample(names, chance.randint(1, len(names))):
            plain = f"value={chance.randrange(1000) / 8},quality=192i{usual[name]}"
            points.append(point(at, plain if chance.random() < 0.8 else chance.choice(KINDS), name))
        if chance.random() < 0.1:
            points += [point(at, 'value_string="long",quality=192i', f"long,part={part}") for part in (1, 2)]
            points.append(f',topic=line/ü payload="?",error="no JSON" {at}\n'.encode())
        return of_gateway(points, "south") if chance.random() < 0.1 * (seed % 2) else points

    for step in range(40):
        is_resent = step > 5 and chance.random() < 0.25
        batch = [
            chance.choice(sent) if sent and chance.random() < 0.3 else draw() for _ in range(chance.randint(1, 20))
        ]
        sent += batch
        writer = chance.choice(writers)
        if chance.random() < 0.1:
            writer._one_by_one_until = float("inf")
        for client in (single, writer):
            client.write([one for points in batch for one in points], is_resent=is_resent)
        writer._one_by_one_until = 0
        if chance.random() < 0.2:
            some = f"name = 't{chance.randrange(3)}' AND value > {chance.randrange(125)}"
            change = chance.choice(
                [
                    f"DELETE FROM {{}} WHERE {some}",
                    f"DELETE FROM {{}} WHERE time > to_timestamp({NOW // SECOND - chance.randrange(20)})",
                    f"UPDATE {{}} SET value_text = NULL, quality = NULL, unit = NULL WHERE {some}",
                    f"UPDATE {{}} SET tie = tie + {10 * (step + 1)}, name = 'ü' WHERE {some}",
                ]
            )
            changed = [
                sorted(postgresql.query(change.format(name) + " RETURNING *"), key=repr)
                for name in ("forebay_values", "single")
            ]
            assert changed[0] == changed[1]
    assert sets_in(postgresql)
    assert_equal_views(postgresql, chance)
    assert all(writers[1].has_row(one) == single.has_row(one) for points in sent[-5:] for one in points[:10])


def test_only_tags_that_are_sent_together_get_a_set(postgresql, connect):
    client, chance = connect(), random.Random(1)
    for second in range(SAMPLED_TIMES + 2):
        is_birth = second == 0
        client.write(
            message(second, "abcde", 1)[: 5 if is_birth else 0]
            + message(second, chance.choice("abcde"))  # a machine that sends one change at a time
            + [one.replace(b"line/", b"few/") for one in message(second, "fgh")]
            + [
                one.replace(b"line/", b"sparse/")
                for one in message(second, "ijklm" if is_birth else chance.sample("ijkl", 2))
            ]
            + [
                one.replace(b"line/\xc3\xbc", b"uns/g/n/_/%b" % name.encode())
                for name in "nopq"
                for one in message(second, name)
            ]
        )
    assert sets_in(postgresql) == ["ijkl", "nopq"]
    assert (
        count(postgresql, "forebay_values_data JOIN forebay_values_tags ON id = tag_id WHERE set_id IS NOT NULL") == 0
    )
    assert count(postgresql) == 10 * (SAMPLED_TIMES + 2) + 4 + 3


def test_existing_tables_timescale_and_tags_with_many_rows_stay_narrow(
    postgresql, connect, shared_databases, monkeypatch
):
    postgresql.query(f"SET ROLE {USER}; {schema.create_partitioned(Names('existing'), with_sets=False)}")
    postgresql.query(schema.for_administrator(row_of(postgresql, table="existing")))
    connect(table="existing").write(messages(0, 9))
    assert (count(postgresql, "existing_data"), postgresql.query("SELECT to_regclass('existing_sets')")) == (
        45,
        [(None,)],
    )
    timescale = shared_databases.as_new(Timescale)
    with contextlib.closing(PostgreSql(row_of(timescale), "north")) as client:
        client.create()
        client.write(messages(0, 9))
    assert count(timescale, "forebay_values_data") == 45
    monkeypatch.setattr(sets, "MOVED_ROWS_MAX", 2)
    connect().write(messages(0, 3))
    connect().write(messages(3, 9))
    assert (sets_in(postgresql), count(postgresql)) == ([], 45)


def test_two_writers_that_make_overlapping_sets_at_once_store_each_value_once(postgresql, connect):
    for turn in range(5):
        names = [f"{turn}{letter}" for letter in "abcdefghij"]
        batches = [messages(0, 9, names=names[:7]), messages(4, 13, names=names[3:])]
        threads = [threading.Thread(target=connect().write, args=[batch]) for batch in batches]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert count(postgresql) == count(postgresql, "(SELECT DISTINCT name, time FROM forebay_values) AS rows") == 5 * 106
    assert 5 <= len(sets_in(postgresql)) <= 10  # a writer that comes later finds too few tags left for a set


def test_a_refused_value_or_a_locked_month_costs_only_its_own_cells(postgresql, connect):
    client = connect()
    client.write(messages(0, 9) + message(-40 * 86_400))
    postgresql.query("ALTER TABLE forebay_values_sets ADD CONSTRAINT small CHECK (100 > ALL (value))")
    with pytest.raises(RefusedValuesError, match="small") as raised:
        client.write(message(10, "ab") + message(10, "c", 500) + message(10, "de") + message(11))
    assert (list(raised.value.named), count(postgresql)) == ([2], 59)
    [(month,)] = postgresql.query("SELECT tableoid::regclass::text FROM forebay_values_sets ORDER BY time LIMIT 1")
    with postgresql.connect() as other, other.transaction():
        other.execute(f"LOCK {month}")
        with pytest.raises(RefusedValuesError, match=LOCKED) as raised:
            client.write(message(1 - 40 * 86_400) + message(12))
    assert (sorted(raised.value.locked), count(postgresql)) == ([0, 1, 2, 3, 4], 64)


@pytest.mark.parametrize(
    "loss", ["restore", "DELETE FROM forebay_values_tags WHERE name = 'c'", "TRUNCATE forebay_values_data"]
)
def test_what_the_writer_remembers_does_not_outlast_the_tables(postgresql, connect, loss):
    client = connect()
    client.write(message(0))
    postgresql.back_up()
    client.write(messages(1, 9))
    if loss == "restore":
        postgresql.restore()
        with pytest.raises(UnavailableError):
            client.check()
    else:
        postgresql.query(loss)
    assert not client.has_row(message(8, "c")[0])
    client.write(messages(0, 9, value=2), is_resent=True)
    assert postgresql.query("SELECT count(*), min(value) FROM forebay_values") == [(45, 2)]
    assert count(postgresql, "forebay_values_last WHERE value = 2") == 5


def test_the_retention_drops_sets_and_their_days(postgresql, connect):
    postgresql.query("ALTER DATABASE plant OWNER TO admin")
    postgresql.query(schema.for_administrator(row_of(postgresql, retention="90d")))
    connect().write([one for days in (0, 1, 2, 200, 5000) for one in message(-days * DAY // SECOND)])
    assert (sets_in(postgresql), count(postgresql, "forebay_values_sets_other")) == (["abcde"], 1)
    assert connect(retention="90d").maintain() == ""
    assert (count(postgresql), count(postgresql, "forebay_values_days")) == (15, 15)


def test_a_login_with_rights_on_the_view_alone_changes_single_cells(postgresql, connect):
    connect().write(messages(0, 4))
    postgresql.query("CREATE ROLE lab; GRANT SELECT, INSERT, UPDATE, DELETE ON forebay_values TO lab")
    with postgresql.connect() as lab:
        lab.execute("SET ROLE lab")
        with pytest.raises(psycopg.errors.UniqueViolation):
            lab.execute("INSERT INTO forebay_values SELECT * FROM forebay_values LIMIT 1")
        assert lab.execute("UPDATE forebay_values SET value = 5, name = 'new' WHERE name = 'a'").rowcount == 4
        assert lab.execute("DELETE FROM forebay_values WHERE name IN ('b', 'c')").rowcount == 8
        assert lab.execute("SELECT name, sum(value) FROM forebay_values GROUP BY 1 ORDER BY 1").fetchall() == [
            ("d", 4),
            ("e", 4),
            ("new", 20),
        ]
        lab.execute("DELETE FROM forebay_values")
    assert count(postgresql, "forebay_values_sets") == 0


@pytest.mark.parametrize("is_single", [False, True])
def test_an_existing_database_can_be_moved_to_sets_under_a_running_output(postgresql, connect, is_single):
    if not is_single:
        postgresql.query(f"SET ROLE {USER}; {schema.create_partitioned(Names('forebay_values'), with_sets=False)}")
    client = connect(partitioned=not is_single)
    client.write(messages(0, 9) + message(-40 * 86_400) + [point(NOW + 7, kind, "odd") for kind in KINDS])
    client.prepare_facts()
    postgresql.query("CREATE ROLE reader; GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader")
    before = postgresql.query(f"TABLE forebay_values {ORDER}")
    for _ in range(2):
        postgresql.query(schema.move_to_partitions(row_of(postgresql)))
    assert (postgresql.query(f"TABLE forebay_values {ORDER}"), sets_in(postgresql)) == (before, ["abcde"])
    assert count(postgresql, "forebay_values_sets_other") == 0
    (connect() if is_single else client).write(messages(8, 11))
    assert (count(postgresql), count(postgresql, "forebay_values_data")) == (len(before) + 10, 1)
    with postgresql.connect() as reader:
        reader.execute("SET ROLE reader")
        assert reader.execute(
            "SELECT value FROM forebay_values_durations('north', 'line/ü', 'a', now(), now())"
        ).fetchall() == [(1,)]


def test_the_book_of_tags_has_a_limit(postgresql, connect, monkeypatch):
    monkeypatch.setattr(tag_book, "TAGS_MAX", 6)
    client = connect()
    for turn in range(4):
        client.write(messages(0, 4, names=[f"{turn}{name}" for name in NAMES]))
        assert len(client._book._tags) <= 11
    assert (count(postgresql), len(sets_in(postgresql))) == (80, 4)
