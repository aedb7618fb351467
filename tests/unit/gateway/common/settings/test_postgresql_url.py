"""The address of a PostgreSQL output."""

import pytest

from gateway.common.settings.postgresql_url import parse_postgresql_url


def test_each_part_is_unquoted_and_each_server_has_its_port():
    assert parse_postgresql_url("postgres://a%40b@one,[::1]:6432/my%20db?sslmode=require") == (
        "a@b",
        [("one", 5432), ("::1", 6432)],
        "my db",
        {"sslmode": "require"},
    )


@pytest.mark.parametrize(
    "rest", ["u:secret@a/d", "a:0/d", "a,/d", "a/d,b/d", "a/d?password=x", "a/d?sslmode=", "a/d b"]
)
def test_unusable_address_is_refused(rest):
    with pytest.raises(ValueError, match=r"^$"):
        parse_postgresql_url(f"postgresql://{rest}")
