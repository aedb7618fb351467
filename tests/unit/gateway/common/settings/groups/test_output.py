"""The rows of outputs."""

import pytest

from gateway.common.base.limits import ClientRule, Collector
from gateway.common.base.stamp import line_values
from gateway.common.base.value_options import Options
from gateway.common.settings.entry import RowError
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.groups.output import Outputs
from gateway.common.settings.table import Settings

INFLUX = {"name": "db", "type": "influxdb", "url": "http://db", "database": "plant", "topics": ["a/#"]}
POSTGRES = INFLUX | {"type": "postgresql", "url": "postgresql://ann@db/other"}


def output(keys):
    return Outputs().parse([keys])[0]


@pytest.mark.parametrize(
    ("mode", "ca", "earlier", "as_libpq"),
    [
        ("", "", "prefer", "prefer"),
        ("", "ca", "verify-full", "verify-full"),
        ("disable", "", "disable", "disable"),
        ("require", "", "verify-full", "require"),
        ("require", "ca", "verify-full", "verify-ca"),
        ("verify-ca", "", "verify-full", "verify-full"),
        ("verify-ca", "ca", "verify-full", "verify-ca"),
    ],
)
def test_sslmode_keeps_its_earlier_meaning_without_libpq_url(mode, ca, earlier, as_libpq):
    keys = POSTGRES | {"url": POSTGRES["url"] + (f"?sslmode={mode}" if mode else ""), "ca": ca}
    assert (output(keys | {"libpq_url": False}).sslmode, output(keys).sslmode) == (earlier, as_libpq)


def test_keys_take_precedence_over_the_url():
    row = output(POSTGRES | {"user": "bob"})
    assert (row.login, row.database_name) == ("bob", "plant")
    assert [output(INFLUX | keys).api_version for keys in ({}, {"org": "o"}, {"org": "o", "api": 3})] == [1, 2, 3]


def test_place_changes_only_with_where_the_values_are_stored():
    rows = [INFLUX, POSTGRES, POSTGRES | {"table": "x"}, POSTGRES | {"gateway_name": "x"}]
    rows += [INFLUX | {key: "x"} for key in ("org", "database", "retention_policy", "measurement")]
    rows += [INFLUX | {"gateway_tag": False}, INFLUX | {"tags": ["a=1", "b=2"]}]
    assert len({output(row).place for row in rows}) == len(rows)
    assert output(INFLUX | {"tags": ["b=2", "a=1"], "token": "t"}).place == output(rows[-1]).place


@pytest.mark.parametrize(
    ("keys", "key"),
    [
        ({"table": "t"}, "table"),
        ({"url": "postgresql://db"}, "url"),
        ({"url": "http://ann@db"}, "url"),
        ({"url": "http://db?a=b"}, "url"),
        ({"values": False}, "values"),
        ({"database": ""}, "database"),
        ({"ca": "ca"}, "ca"),
        ({"tags": ["a=1", "a=2"]}, "tags"),
        ({"tags": ["metric=1"]}, "tags"),
        ({"topics": ["$SYS/#"]}, "topics"),
        ({"password": "p"}, "user"),
        ({"user": "u", "token": "t"}, "token"),
        ({"org": "o", "retention_policy": "r"}, "retention_policy"),
        ({"proxy_user": "u", "proxy_password": "p"}, "proxy_user"),
        ({"proxy": "http://p", "proxy_user": "u"}, "proxy_user"),
        ({"proxy": "http://p", "proxy_password": "p"}, "proxy_user"),
        (POSTGRES | {"url": "postgresql://db"}, "user"),
    ],
)
def test_unusable_output_names_its_key(keys, key):
    with pytest.raises(RowError, match=rf"^\[1\]\.{key} = "):
        output(INFLUX | keys)


def test_output_is_declared_before_a_pattern_that_matches_every_client():
    row = output(INFLUX | {"api": 3, "exact_times": True})
    limits = Settings(
        output=[row], collector=[CollectorRule("all", "*", "other", ())], client_type=[ClientRule("*", "", False)]
    ).limits()
    assert limits.collectors == ["output:db", "*"]
    assert limits.client_types[0] == ClientRule("output:db", "", True, earliest=0, drain_rate=0, max_inflight=40_000)
    assert limits.declared[0] == Collector(
        "output:db",
        "output:db",
        ("a/#",),
        stamp=line_values(Options(), "output:db", True),
        queue_qos0=True,
        keep_queue=True,
        is_output=True,
    )


@pytest.mark.parametrize("url", ["http://", "http://db:0", "http://db#a", "http://a,b", "ftp://db"])
def test_url_names_one_http_server(url):
    with pytest.raises(RowError, match="url"):
        output(INFLUX | {"url": url})
