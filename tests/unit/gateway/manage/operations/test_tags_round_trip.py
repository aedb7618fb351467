"""A downloaded tag table loads as no change, whatever a spreadsheet has done to it."""

import base64
import csv
import io
import json
import re

import openpyxl
import pytest

from gateway.common.errors import UsageError
from gateway.manage.operations import tags
from tests.support.history_files import T0, write_history
from tests.unit.gateway.manage.prepared import prepared

TABLE = """name,address,type,scale,offset,unit,no_value
Temperature,30008,int16,0.1,-40,°C,-1 9999
Fine,30009,uint16,0.0000152587890625,,=1+4,
Door,40001.10,,,,,
Lid,40001.0,,,,,
Fan,40001.1,,,,,
Heating,00004,,,,,
Far,010001,,,,,
007,40002,,1000,,,
-M1,40003,,,,"a, b",
true,40004,,,,,
"""


def oven(folder):
    return prepared(folder, f'[[input]]\nname = "oven"\naddress = "modbus://127.0.0.1:1"\ntags = """\n{TABLE}"""\n')


def save(gateway, name, *edits, **more):
    return tags.set_.run(gateway, {"names": [name], "edits": list(edits), **more})


def stored(gateway):
    return [",".join(filter(None, tag)) for tag in gateway.settings.input[0].tags]


def as_number(cell, point):
    if not re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", cell):
        return {"true": "TRUE" if point == "." else "WAHR"}.get(cell, cell)
    number = float(cell)
    return (f"{number:.5E}" if 0 < number < 1e-4 else f"{number:.10g}").replace(".", point)


def as_csv(rows, separator, point):
    text = io.StringIO()
    csv.writer(text, delimiter=separator).writerows([as_number(cell, point) for cell in row] for row in rows)
    return text.getvalue().encode("utf-8-sig")


def as_workbook(rows):
    book, file = openpyxl.Workbook(), io.BytesIO()
    for row in rows:
        book.active.append([float(cell) if re.fullmatch(r"-?[0-9.]+", cell) else cell for cell in row])
    book.save(file)
    return file.getvalue()


def in_one_column(rows):
    """A German Excel does not split a line at its commas."""
    lines = []
    for *cells, remark in rows:
        csv.writer(text := io.StringIO()).writerow(cells)
        lines.append([text.getvalue().strip(), remark])
    return as_csv(lines, ";", ",")


SAVERS = {
    "English": lambda rows: as_csv(rows, ",", "."),
    "German": lambda rows: as_csv(rows, ";", ","),
    "workbook": as_workbook,
    "one column": in_one_column,
}


def downloaded(gateway, name):
    return list(csv.reader(io.StringIO(b"".join(tags.export.function(gateway, name).chunks).decode("utf-8-sig"))))


def load(gateway, name, file):
    return save(gateway, name, file_base64=base64.b64encode(file).decode(), replace=True)


@pytest.fixture(params=["oven", "meter"])
def machine(request, tmp_path):
    if request.param == "oven":
        return oven(tmp_path), "oven"
    write_history(tmp_path, [[("meter", json.dumps({"01": 1, "1.10": 2, "=A1": 3, "ai": 4}).encode(), T0)]])
    gateway = prepared(tmp_path, '[[source]]\nname = "meter"\ntopic = "meter"\n')
    save(gateway, "meter", {"tag": "ai", "cells": {"name": "007", "scale": "0.0000152587890625", "unit": "=1+4"}})
    return gateway, "meter"


def test_no_cell_of_a_download_is_a_formula(machine):
    cells = {cell for row in downloaded(*machine) for cell in row}
    assert "'=1+4" in cells and {cell for cell in cells if cell.startswith(tuple("=+-@"))} <= {"-40"}


@pytest.mark.parametrize("heading", ["Remarks", "Bemerkung", "Checked by"])
@pytest.mark.parametrize("saver", SAVERS)
def test_a_saved_download_with_remarks_changes_nothing(machine, saver, heading):
    header, *rows = downloaded(*machine)
    file = SAVERS[saver]([[*header, heading], *([*row, "new; see plan, page 2"] for row in rows)])
    assert not load(*machine, file)["is_changed"]


@pytest.mark.parametrize(("heading", "cell"), [("deadbnd", "x"), ("Divisor", "x"), ("K", "10"), ("Kind", "int32")])
def test_an_added_column_that_may_change_values_is_refused_without_naming_options(machine, heading, cell):
    header, *rows = downloaded(*machine)
    with pytest.raises(UsageError, match="the file cannot be used") as refusal:
        load(*machine, SAVERS["English"]([[*header, heading], *([*row, cell] for row in rows)]))
    assert "--" not in str(refusal.value)
    assert f"the added column {heading!r}" in str(refusal.value) and "call it Remarks" in str(refusal.value)


@pytest.mark.parametrize(
    "added", ["Datum=04.01.2027", "Panel=1", "Range=0-400", "Max=1000", "Tag=TI-101", "Signal=a", "Info=Faktor 0,1"]
)
def test_a_harmless_added_column_is_ignored(machine, added):
    heading, cell = added.split("=")
    header, *rows = downloaded(*machine)
    assert not load(*machine, SAVERS["German"]([[*header, heading], *([*row, cell] for row in rows)]))["is_changed"]


def with_cell(machine, column, cell):
    """Store a cell in one tag, and return a function that loads the download with another cell in its place."""
    gateway, name = machine
    save(gateway, name, {"tag": "Temperature" if name == "oven" else "ai", "cells": {column: cell}})
    rows = downloaded(*machine)
    at = rows[0].index(column)
    [row] = [row for row in rows if row[at] in (cell, cell + "0")]

    def load_as(saved):
        row[at] = saved
        csv.writer(text := io.StringIO()).writerows(rows)
        return load(*machine, text.getvalue().encode())

    return load_as


@pytest.mark.parametrize(
    ("column", "cell", "saved"),
    [("scale", "0.001", "1"), ("scale", "1.125", "11250"), ("offset", "-0.125", "-125"), ("deadband", "0.125", "125")],
)
def test_a_point_that_was_taken_for_thousands_changes_nothing_and_says_so(machine, column, cell, saved):
    if column == "deadband" and machine[1] == "meter":
        column = "scale"  # a device's table has no deadband
    load_as = with_cell(machine, column, cell)
    assert any(cell + "0" in row for row in downloaded(*machine))
    assert not load_as(cell + "0")["is_changed"]
    result = load_as(saved)
    assert not result["is_changed"]
    assert any(f"the {column} stays {cell}" in note and "--set" in note for note in result["warnings"])
    assert load_as("7")["is_changed"]


def test_a_table_of_names_keeps_a_misread_scale_but_an_edit_changes_it(tmp_path):
    gateway = oven(tmp_path)
    save(gateway, "oven", {"tag": "Fine", "cells": {"scale": "0.001"}})
    assert not save(gateway, "oven", text="name,scale\nFine,1")["is_changed"]
    assert save(gateway, "oven", {"tag": "Fine", "cells": {"scale": "1"}})["is_changed"]


@pytest.mark.parametrize(
    ("column", "cell", "saved"),
    [
        ("unit", "°F", "Â°F"),
        ("name", "Tür", "TÃ¼r"),
        ("name", "3/4", "2027-03-04 00:00:00"),
        ("name", "3/4", "03/04/27"),
        ("name", "3/4", "03. Apr"),
        ("name", "MAR1", "1-Mar"),
    ],
)
def test_a_garbled_text_or_a_date_changes_nothing(machine, column, cell, saved):
    assert not with_cell(machine, column, cell)(saved)["is_changed"]


@pytest.mark.parametrize(("line", "advice"), [("Door,40008.1", "40008.10"), ("Lid,40008", "40008.0")])
def test_a_moved_bit_that_may_have_lost_its_zero_is_questioned(tmp_path, line, advice):
    with pytest.raises(UsageError, match=f"write {advice}"):
        save(oven(tmp_path), "oven", text=f"name,address\n{line}")


def test_two_stored_tags_in_one_byte_load_again(tmp_path):
    gateway = oven(tmp_path)
    save(gateway, "oven", *({"cells": {"name": kind, "address": "40020", "type": kind}} for kind in ("int8", "uint8")))
    assert not load(gateway, "oven", SAVERS["English"](downloaded(gateway, "oven")))["is_changed"]


@pytest.mark.parametrize(
    ("line", "result"),
    [
        ("Door,40001.01,", "Door,40001.01"),
        ("Fan,40001.10,", "Fan,40001.10"),
        ("Lid,40001,uint16", "Lid,40001,uint16"),
        ("Lid,40001,bool", "Lid,40001.0,bool"),
        ("Heating,00005,", "Heating,00005"),
        ("Heating,00005,\n```", "Heating,00005"),
    ],
)
def test_a_file_can_still_move_a_tag(tmp_path, line, result):
    gateway = oven(tmp_path)
    save(gateway, "oven", text=f"name,address,type\n{line}")
    assert result in stored(gateway)


@pytest.mark.parametrize("address", ["40001.1", "4", "10001", "5"])
def test_a_new_name_with_a_damaged_address_is_refused(tmp_path, address):
    with pytest.raises(UsageError, match="spreadsheet"):
        save(oven(tmp_path), "oven", text=f"name,address\nRenamed,{address}")


@pytest.mark.parametrize("filler", ["\n" * 200_001, "," * 1_500_001], ids=["lines", "cells"])
def test_every_table_has_the_same_limits(machine, filler):
    with pytest.raises(UsageError, match="it has more than"):
        load(*machine, f"name,address\nA,40001{filler}".encode())


def test_a_typographic_minus_and_an_interval_load_from_a_file(tmp_path):
    gateway = oven(tmp_path)
    save(gateway, "oven", text="name;address;offset;interval\nNew;40009;\N{MINUS SIGN}1,5;0,5s")
    assert "New,40009,-1.5,0,5s" in stored(gateway)
