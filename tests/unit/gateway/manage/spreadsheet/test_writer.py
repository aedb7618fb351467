"""The workbook that is made from a CSV export."""

from datetime import datetime

import openpyxl
import pytest

from gateway.common.errors import RefusedError
from gateway.common.util.times import parse_time, zone_named
from gateway.connectors.collect.csv_rows import HEADER, lines_of
from gateway.connectors.collect.value_table import Entry
from gateway.manage.spreadsheet import pivot, sheets, writer
from gateway.manage.spreadsheet.convert import workbook_of
from gateway.values.model import datatype_of

T0 = parse_time("2027-01-04T09:15:02.289Z", 0)


def line(name, value, after_ms=0, topic="press", id="1", **keys):
    found = {"name": name, "value": value, "datatype": datatype_of(value), "quality": 192} | keys
    return lines_of(Entry(topic, b"", T0 + after_ms, id=id), [found])[0]


def written(tmp_path, *lines, zone="Europe/Berlin", machines=None):
    text = b"".join((HEADER, *lines)).decode()
    writer.write(text.splitlines(keepends=True), tmp_path / "a.xlsx", zone_named(zone), machines)
    return openpyxl.load_workbook(tmp_path / "a.xlsx")


def at(second):
    return datetime(2027, 1, 4, 10, 15, second, 289_000)


def test_a_message_is_a_row_of_numbers_in_local_time_with_a_column_for_each_tag(tmp_path):
    book = written(
        tmp_path,
        line("Öl", 1.125, 5000, unit="°C"),
        line("on", True, 5007),
        line("Öl", -2, 0, id="2", unit="°C"),
        line("Öl", 3, 0, id="2", unit="°C"),
        line("on", False, 2000, id="2"),
    )
    assert list(book["Values"].values) == [
        ("Time (CET)", "Öl [°C]", "on"),
        (at(2), -2, None),
        (at(2), 3, None),
        (at(4), None, False),
        (at(7), 1.125, True),
    ]


def test_a_devices_birth_and_data_share_columns_and_commands_are_left_out(tmp_path):
    lines = [line("T", 1, topic=f"spBv1.0/g/{kind}/n/d") for kind in ("DBIRTH", "DDATA", "DCMD")]
    assert [row[1:] for row in written(tmp_path, *lines, line("T", 2))["Values"].values] == [
        ("g/n/d: T", "press: T"),
        (1, None),
        (1, None),
        (None, 2),
    ]


@pytest.mark.parametrize(
    ("value", "keys", "shown", "colour"),
    [
        (None, {"quality": 0}, "bad", "FFC7CE"),
        (12.5, {"quality": 500}, "bad (12.5)", "FFC7CE"),
        (12.5, {"quality": 64}, 12.5, "FFEB9C"),
        (12.5, {"quality": None}, 12.5, "000000"),
        ("=1+1", {}, "=1+1", "000000"),
        ("#N/A", {}, "#N/A", "000000"),
        ("007", {}, "007", "000000"),
        ("a\x01\nb", {}, "a\ufffd\nb", "000000"),
        (2**53 + 1, {}, "9007199254740993", "000000"),
    ],
)
def test_quality_is_visible_and_text_stays_text(tmp_path, value, keys, shown, colour):
    heading, cell, _ = written(tmp_path, line("=a", value, **keys), line("=a", 1, 1000, id="2"))["Values"]["B"]
    assert (heading.value, heading.data_type) == ("=a", "s")
    assert (cell.value, cell.fill.fgColor.rgb[2:]) == (shown, colour)
    assert cell.data_type == ("s" if isinstance(shown, str) else "n")


def test_the_repeated_hour_of_autumn_names_its_zone(tmp_path):
    first = parse_time("2027-10-31T00:30:00Z", 0) - T0
    book = written(tmp_path, line("a", 1, first), line("a", 2, first + 3_600_000))
    half_past_two = datetime(2027, 10, 31, 2, 30)
    assert list(book["Values"].values) == [
        ("Time (CEST, CET)", "Zone", "a"),
        (half_past_two, "CEST", 1),
        (half_past_two, "CET", 2),
    ]


def test_a_period_from_winter_to_winter_names_the_summer_time_too(tmp_path):
    book = written(tmp_path, *(line("a", 1, day * 86_400_000) for day in (0, 180, 360)))
    assert [row[1] for row in book["Values"].values] == ["Zone", "CET", "CEST", "CET"]


def test_what_is_no_value_is_noted_and_a_hole_even_beyond_the_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(pivot, "NOTES_MAX", 1)
    unread = line(None, "?", note="not read: no values")
    book = written(
        tmp_path, unread, unread, line(None, None, topic="", note="the history has a hole"), zone="UTC+01:00"
    )
    assert list(book["Notes"].values)[-3:] == [
        (at(2), "press", "not read: no values"),
        (at(2), None, "the history has a hole"),
        ("1 further notes are in the CSV export.", None, None),
    ]


@pytest.mark.parametrize(("limit", "unit"), [("ROWS_MAX", "rows"), ("TAGS_MAX", "tags"), ("VALUES_MAX", "values")])
def test_a_period_beyond_a_limit_is_refused(tmp_path, monkeypatch, limit, unit):
    monkeypatch.setattr(pivot, limit, 2)
    with pytest.raises(pivot.TooLargeError, match=rf"more than 2 {unit}.*a shorter period"):
        written(tmp_path, *(line(name, 1, id=name) for name in "abc"))


@pytest.mark.slow
def test_the_process_gives_the_workbook_or_says_why_not(tmp_path_factory):
    made = workbook_of([HEADER, line("a", 1.5)], tmp_path_factory.mktemp("small"), "Asia/Kolkata")
    assert made.rows == 1
    assert openpyxl.load_workbook(made.file)["Values"]["A2"].value == datetime(2027, 1, 4, 14, 45, 2, 289_000)
    with pytest.raises(RefusedError, match="more than 16,382 tags"):
        workbook_of([HEADER, *(line(f"t{number}", 1) for number in range(30_000))], tmp_path_factory.mktemp("wide"))


def test_series_that_only_ends_in_the_period_gets_a_note_and_no_column(tmp_path):
    book = written(
        tmp_path,
        line("kwh", 5, topic="old"),
        line("kwh", None, 1000, topic="new", id="2", quality=0),
        line("kwh", None, 2000, topic="old", id="3", quality=0),
        line("volts", None, 3000, topic="old", id="4", quality=0),
        line("volts", None, 4000, topic="old", id="5", quality=0),
    )
    assert [row[1:] for row in book["Values"].values] == [
        ("kwh", "volts"),
        (5, None),
        ("bad", None),
        (None, "bad"),
        (None, "bad"),
    ]
    assert list(book["Notes"].values)[-1][:2] == (at(3), "new")


@pytest.mark.parametrize("character", ["\0", "\x01", "\ufffe", "\uffff"])
def test_a_character_that_xml_forbids_is_replaced_wherever_it_stands(tmp_path, character):
    book = written(tmp_path, line(f"a{character}", f"b{character}", unit=f"c{character}"))
    assert [row[1] for row in book["Values"].values] == ["a\ufffd [c\ufffd]", "b\ufffd"]


def test_texts_and_numbers_stay_within_what_excel_opens(tmp_path):
    book = written(tmp_path, line("long", "😀" * 20_000), line("huge", 1.7976931348623157e308), line("code", "_x000D_"))
    _, long, huge, code = list(book["Values"].values)[1]
    assert (long, huge) == ("😀" * 16_383, "1.7976931348623157e+308")
    assert code in ("_x005F_x000D_", "_x000D_")  # openpyxl may leave the escape, which Excel takes back


def filters(*pairs):
    return [{"filter": filter, "machine": machine} for filter, machine in pairs]


def test_each_machine_has_a_sheet_with_its_own_tags(tmp_path):
    book = written(
        tmp_path,
        line("bar", 1, topic="p10/a"),
        line("bar", 2, topic="p2/a"),
        line("on", True, topic="p2/a"),
        line("bar", 3, 1000, topic="p2/b"),
        line("rpm", 4, topic="spBv1.0/shed/DDATA/saw/motor"),
        line("t", 5, topic="stray"),
        machines=filters(("p2/#", "Press 2"), ("+/a", "Press 10"), ("idle/#", "Idle")),
    )
    assert book.sheetnames == ["Press 2", "Press 10", "shed-saw", "Other sources", "Notes"]
    assert list(book["Press 2"].values) == [
        ("Time (CET)", "p2/a: bar", "on", "p2/b: bar"),
        (at(2), 2, True, None),
        (at(3), None, None, 3),
    ]
    assert list(book["Press 10"].values) == [("Time (CET)", "bar"), (at(2), 1)]
    assert list(book["Notes"].values)[-1][:2] == ("shed-saw", "shed/saw")


def test_any_name_gives_a_title_that_excel_allows():
    names = ["a/b", "A:B", "Notes", "history", "'", "😀" * 20, "x" * 40, "x" * 41, "Other sources", ""]
    assert list(sheets.titles_of(names).values()) == [
        *("a-b", "A-B (2)", "Notes (2)", "history (2)", "-", "😀" * 15),
        *("x" * 31, "x" * 27 + " (2)", "Other sources (2)", "Other sources"),
    ]


def test_sheets_and_their_tags_are_limited(tmp_path, monkeypatch):
    lines = [line("bar", 1, topic=f"m{number}") for number in range(4)]
    machines = filters(*((f"m{number}", f"M{number}") for number in range(4)))
    monkeypatch.setattr(sheets, "SHEETS_MAX", 2)
    monkeypatch.setattr(pivot, "TAGS_MAX", 2)
    assert written(tmp_path, *lines, machines=machines).sheetnames == ["M0", "M1", "Other sources", "Notes"]
    monkeypatch.setattr(pivot, "ALL_TAGS_MAX", 3)
    (tmp_path / "rows.db").unlink()
    with pytest.raises(pivot.TooLargeError, match="more than 3 tags"):
        written(tmp_path, *lines, machines=machines)


def test_the_writer_process_gets_the_machines(tmp_path):
    workbook = workbook_of([HEADER, line("bar", 1)], tmp_path, machines=filters(("press", "Presse Süd")))
    assert openpyxl.load_workbook(workbook.file).sheetnames == ["Presse Süd", "Notes"]
