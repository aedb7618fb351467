"""Whatever a test does to its worker's database server, the next one finds it as new."""

import pytest

from tests.support.peers.databases import Postgres

USERS = {"influxdb": "SHOW USERS", "postgresql": "SELECT rolname FROM pg_roles"}
TABLES = {"influxdb": "SHOW MEASUREMENTS", "postgresql": "SELECT * FROM pg_tables WHERE schemaname = 'public'"}


def test_server_is_reused_without_its_tables_and_users(shared_databases, database):
    users = database.query(USERS[database.type])
    database.query("CREATE USER guest WITH PASSWORD 'guest'")
    database.refuse_booleans(0)
    assert database.query(TABLES[database.type])
    assert shared_databases.as_new(type(database)) is database
    assert database.query(TABLES[database.type]) == []
    assert database.query(USERS[database.type]) == users


@pytest.mark.parametrize("database", [Postgres], indirect=True)
def test_reconfigured_or_killed_server_is_replaced(shared_databases, database):
    database.query("ALTER SYSTEM SET default_transaction_read_only = on")
    second = shared_databases.as_new(Postgres)
    assert second is not database and not database.answers()
    second.kill()
    assert shared_databases.as_new(Postgres).answers()
