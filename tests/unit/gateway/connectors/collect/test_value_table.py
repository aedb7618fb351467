"""The rows of plain messages."""

import json

import pytest

from gateway.common.base.carried_decisions import DEFINITIONS_KEY
from gateway.common.base.value_options import Options, SourceOptions
from gateway.connectors.collect.csv_rows import lines_of
from gateway.connectors.collect.output import Row
from gateway.connectors.collect.value_table import Entry, ValueTable, entry_of

T = 1_767_225_600_000


@pytest.mark.parametrize(
    ("payload", "value"), [(b"run\0\0", "run"), (b"AB\0\0", "QUIAAA=="), (b"a\0b", "YQBi"), (b"\1\2\3\0", "AQIDAA==")]
)
def test_a_c_string_is_text_and_a_binary_number_is_not(payload, value):
    assert ValueTable().values(Entry("t", payload, T))[0]["value"] == value


@pytest.mark.parametrize(("exact_times", "second"), [(True, T), (False, T + 1)])
def test_samples_of_one_time_keep_it_only_with_exact_times(exact_times, second):
    payload = json.dumps([{"id": "a", "v": value, "t": T} for value in (1, 2)]).encode()
    rows = ValueTable(Options(), exact_times=exact_times).values(Entry("t", payload, T + 9))
    assert ([row["timestamp"] for row in rows], rows[0]["note"] == "") == ([T, second], exact_times)


def test_a_sources_options_and_the_state_of_the_clock_apply_and_faults_are_counted():
    table = ValueTable(Options(), SourceOptions([("scale", Options(decimal_comma=True))]))
    assert [table.values(Entry(topic, b"1,5", T))[0]["value"] for topic in ("scale", "other")] == [1.5, "1,5"]
    for clock, days in [("synchronised", 0), ("unsynchronised", 2)] * 2:
        (row,) = table.values(Entry("t", b'{"ts":"2026-01-03T00:00:00Z","a":1}', T, T, clock))
        assert row["timestamp"] == T + days * 86_400_000
    assert (table.unread, table.rejected_times) == (1, 2)


@pytest.mark.parametrize("flag", ["late", "repeated", "foreign"])
def test_the_gateways_properties_describe_a_message(flag):
    user = [(f"forebay-{flag}", "1"), *((DEFINITIONS_KEY.decode(), part) for part in ("YW", "Jj"))]
    assert entry_of(Row("t", b"1", 1, False, 9, {"user": user}, "id", 5, "clock")) == Entry(
        "t", b"1", 5, 5, "clock", "id", definitions=b"abc", hints=None, **{flag: True}
    )


def test_an_array_is_json_in_its_cell():
    assert ',"[""ü"", true]",' in lines_of(Entry("t", b"", T), [{"value": ["ü", True]}])[0].decode()


def test_the_state_of_a_host_stays_whole():
    assert ValueTable(Options()).values(Entry("spBv1.0/STATE/h", b'{"online":true}', T)) == [
        {"value": '{"online":true}'}
    ]
