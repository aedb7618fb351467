"""Workbooks give the tags that their sheets show, and oversized ones are refused."""

import io
import zipfile

import openpyxl
import pytest

from gateway.manage.tag_import import workbook
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags

pytestmark = pytest.mark.slow


def saved(book):
    file = io.BytesIO()
    book.save(file)
    return file.getvalue()


def test_merged_cells_formats_formulas_and_other_sheets():
    book = openpyxl.Workbook()
    book.active.append(["Revision 2"])
    sheet = book.create_sheet("Map")
    for row in (["name", "address", "scale"], ["a", 40001, 0.1], ["b", 40002], [], ["c", 40003, "=1/10"], ["d", 7]):
        sheet.append(row)
    sheet.merge_cells("C2:C3")
    sheet["B6"].number_format = sheet["XFD9"].number_format = "00000"
    imported = import_tags(saved(book), Answers(skip_unreadable=True))
    assert [(tag.address, tag.scale) for tag in imported.tags] == [("40001", "0.1"), ("40002", "0.1"), ("00007", "")]
    assert [remark.place for remark in imported.remarks if remark.place] == ["sheet 'Sheet'", "line 5 (c)"]


def test_the_user_chooses_among_sheets_with_tags(monkeypatch):
    monkeypatch.setattr(workbook, "sheets_of", lambda _: {name: f"name\taddress\n{name}\t40001" for name in "AB"})
    assert "the sheets 'A', 'B': choose one with --sheet" in import_tags(b"PK\x03\x04", Answers()).error
    assert [tag.name for tag in import_tags(b"PK\x03\x04", Answers(sheet="b")).tags] == ["B"]


@pytest.mark.parametrize(
    ("before", "inserted", "times", "cause"),
    [
        (b"</sheetData>", b" ", 49 << 20, "unpacks to more"),
        (b"</sheetData>", b'<row r="300000"><c><v>1</v></c></row>', 1, "200000 rows"),
        (b"</sheetData>", b"<a>", 2_000_000, "memory"),
        (b"</sheetData>", b"<si/>", 200_001, "shared strings"),
        (b"<worksheet", b'<!DOCTYPE a [<!ENTITY b "c">]>', 1, "it is damaged"),
    ],
    ids=["size", "rows", "nesting", "strings", "entities"],
)
def test_limits(before, inserted, times, cause):
    book = openpyxl.Workbook()
    book.active.append(["name", "address"])
    file = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(saved(book))) as old, zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as new:
        for name in old.namelist():
            part = old.read(name)
            new.writestr(name, part.replace(before, inserted * times + before) if "sheet1" in name else part)
    assert cause in import_tags(file.getvalue(), Answers()).error
