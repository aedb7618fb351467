"""``forebay history``."""

import pytest

from gateway.manage.operation import Download
from tests.unit.gateway.cli.scripted import Scripted


@pytest.mark.parametrize(
    ("format", "content"), [("csv", b'head\r\n"a\nb\nc"\r\n"d"\r\n'), ("jsonl", b'{"a": "\\""}\n{}\n')]
)
def test_export_passes_its_selection_and_counts_rows(tmp_path, format, content):
    gateway, file = Scripted({"history_export.export": Download("", [content])}), tmp_path / f"out.{format}"
    result = gateway.run(f"history export {file} --since 2h --until 1h --topic a/b --source oven")
    assert (result.out, file.read_bytes()) == (f"{file}: exported 2 rows\n", content)
    selection = {"since": "2h", "until": "1h", "topic": "a/b", "source": "oven"}
    assert gateway.sent("history_export.export")[0].items() >= selection.items()


def test_export_ends_just_before_a_clock_time():
    gateway = Scripted({"history_export.export": Download("", [b""])})
    gateway.run("history export --since 2026-01-01T06:00Z --until 2026-01-01T14:00Z")
    assert gateway.sent("history_export.export")[0]["until"] == "1767275999999"


def test_values_are_those_of_the_source_and_tag():
    gateway = Scripted({"trend.table": Download("", [b"a", b"b"])})
    assert gateway.run("history values oven heat --since 3h --until 2h").out == "ab"
    assert gateway.sent("trend.table") == [{"source": "oven", "tag": "heat", "since": "3h", "until": "2h"}]


@pytest.mark.parametrize(("typed", "calls"), [("\n", 0), (None, 0), ("YES\n", 1)])
def test_erasing_needs_consent(typed, calls):
    gateway = Scripted({"history.erase": None})
    gateway.run("history erase", typed)
    assert len(gateway.calls) == calls


@pytest.mark.parametrize(
    ("content", "option", "end"),
    [(b"", "", "0 rows"), (b"", "--source oven", "source list"), (b"{}\n", "--source oven", "1 row")],
)
def test_only_an_empty_export_of_a_source_doubts_its_name(tmp_path, content, option, end):
    gateway = Scripted({"history_export.export": Download("", [content])})
    assert gateway.run(f"history export {tmp_path}/a.jsonl --since 2h {option}").out.endswith(f"{end}\n")


def test_export_without_a_file_prints_nothing_but_its_content():
    gateway = Scripted({"history_export.export": Download("", [b"{", b"}\n"])})
    assert gateway.run("history export --since 2h").out == "{}\n"
