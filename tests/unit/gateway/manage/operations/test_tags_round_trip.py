"""A tag table that a spreadsheet has saved loads as it was meant, or is refused with the cause."""

import base64
import csv
import datetime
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


def as_csv(rows, separator, encoding="utf-8-sig"):
    text = io.StringIO()
    csv.writer(text, delimiter=separator).writerows(rows)
    return text.getvalue().encode(encoding)


def as_workbook(rows):
    book, file = openpyxl.Workbook(), io.BytesIO()
    for row in rows:
        book.active.append(row)
    book.save(file)
    return file.getvalue()


SAVERS = {
    "English": lambda rows: as_csv(rows, ","),
    "German": lambda rows: as_csv(rows, ";"),
    "Unicode text": lambda rows: as_csv(rows, "\t", "utf-16"),
    "workbook": as_workbook,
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


def test_the_workbook_has_only_text_cells_and_loads_with_its_edit(machine):
    book = openpyxl.load_workbook(io.BytesIO(b"".join(tags.export_workbook.function(*machine).chunks)))
    cells = [cell for row in book.active.iter_rows() for cell in row if cell.value]
    assert {(cell.data_type, cell.number_format) for cell in cells} == {("s", "@")}
    assert book.active.column_dimensions["B"].number_format == "@"
    book.save(file := io.BytesIO())
    assert not load(*machine, file.getvalue())["is_changed"]
    next(cell for cell in cells if cell.value == "=1+4").value = "µm"
    book.save(file := io.BytesIO())
    before = downloaded(*machine)
    assert load(*machine, file.getvalue())["is_changed"]
    assert downloaded(*machine) == [["µm" if cell == "'=1+4" else cell for cell in row] for row in before]


@pytest.mark.parametrize("saver", SAVERS)
@pytest.mark.parametrize("total", [["Total"], ["", "Summe:"]])
def test_a_title_capitals_decimal_commas_empty_rows_and_a_total_change_nothing(machine, saver, total):
    header, *rows = downloaded(*machine)
    for row in rows:
        row[header.index("scale")] = row[header.index("scale")].replace(".", ",")
    file = SAVERS[saver]([["Tags of line 4"], [], [heading.upper() for heading in header], [], *rows, [], total])
    assert not load(*machine, file)["is_changed"]


@pytest.mark.parametrize("separator", ",;")
@pytest.mark.parametrize("code_page", ["cp1252", "cp850", "mac_roman"], ids=["CSV", "MS-DOS", "Macintosh"])
def test_a_legacy_csv_is_refused_with_how_to_save_it(machine, separator, code_page):
    header, *rows = downloaded(*machine)
    rows[0][header.index("unit")] = "°C"
    with pytest.raises(UsageError, match=r"line 2 is not UTF-8.*CSV UTF-8"):
        load(*machine, as_csv([header, *rows], separator, code_page))


@pytest.mark.parametrize("point", ".,")
def test_cells_that_were_saved_as_numbers_are_refused(machine, point):
    def as_number(cell):
        return f"{float(cell):.10g}".replace(".", point) if re.fullmatch(r"[0-9]+(\.[0-9]+)?", cell) else cell

    with pytest.raises(UsageError, match="a spreadsheet may have saved the"):
        load(*machine, SAVERS["German"]([map(as_number, row) for row in downloaded(*machine)]))


@pytest.mark.parametrize("heading", ["address", "Modbus address"])
@pytest.mark.parametrize(
    ("address", "cause"), [(40008.10, "saved as a number"), (datetime.date(2027, 3, 4), "address into the date")]
)
def test_a_new_address_that_is_a_number_or_a_date_is_refused(tmp_path, heading, address, cause):
    with pytest.raises(UsageError, match=cause):
        load(oven(tmp_path), "oven", as_workbook([["name", heading], ["New", address]]))


def test_lines_that_were_kept_in_one_cell_are_refused(machine):
    file = as_csv([[",".join(row), "remark"] for row in downloaded(*machine)], ";")
    with pytest.raises(UsageError, match="each line into one cell"):
        load(*machine, file)


def test_a_tag_can_be_named_total(tmp_path):
    gateway = oven(tmp_path)
    save(gateway, "oven", text="name,address\nTotal,40030")
    save(gateway, "oven", text="name,unit\nTotal,kWh")
    assert "Total,40030,kWh" in stored(gateway)


@pytest.mark.parametrize("heading", ["Bemerkung", "Checked by"])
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
def test_a_point_that_was_taken_for_thousands_is_refused(machine, column, cell, saved):
    if column == "deadband" and machine[1] == "meter":
        column = "scale"  # a device's table has no deadband
    load_as = with_cell(machine, column, cell)
    assert any(cell + "0" in row for row in downloaded(*machine))
    assert not load_as(cell + "0")["is_changed"]
    with pytest.raises(UsageError, match=f"may have saved the {column} {cell} as {saved}"):
        load_as(saved)
    assert load_as("7")["is_changed"]


def test_a_table_of_names_refuses_a_misread_scale_but_an_edit_changes_it(tmp_path):
    gateway = oven(tmp_path)
    save(gateway, "oven", {"tag": "Fine", "cells": {"scale": "0.001"}})
    with pytest.raises(UsageError, match="spreadsheet"):
        save(gateway, "oven", text="name,scale\nFine,1")
    assert save(gateway, "oven", {"tag": "Fine", "cells": {"scale": "1"}})["is_changed"]


@pytest.mark.parametrize(
    ("column", "cell", "saved"),
    [
        ("unit", "°F", "Â°F"),
        ("unit", "°F", "?F"),
        ("unit", "bar", "Â°F"),
        ("unit", "bar", "\ufffdF"),
        ("scale", "0.00036169", "3.62E-04"),
        ("scale", "0.00036169", "0.00"),
        ("name", "Tür", "TÃ¼r"),
        ("name", "3/4", "2027-03-04 00:00:00"),
        ("name", "3/4", "03/04/27"),
        ("name", "3/4", "03. Apr"),
        ("name", "MAR1", "1-Mar"),
    ],
)
def test_a_garbled_text_or_a_date_is_refused(machine, column, cell, saved):
    with pytest.raises(UsageError, match=f"a spreadsheet .* the {column}"):
        with_cell(machine, column, cell)(saved)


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


def test_a_workbook_with_two_tables_is_refused(machine):
    book = openpyxl.load_workbook(io.BytesIO(as_workbook(downloaded(*machine))))
    book.copy_worksheet(book.active).title = "Tags"
    book.active.sheet_state, book.active = "hidden", 1
    book.save(file := io.BytesIO())
    with pytest.raises(UsageError, match="the sheets 'Sheet', 'Tags'"):
        load(*machine, file.getvalue())


@pytest.mark.parametrize("spell", [str.upper, "\u201c{}\u201d".format])
def test_a_tag_in_another_spelling_is_not_added_beside_the_stored_tag(machine, spell):
    name, address = (spell("Door"), "40001.10") if machine[1] == "oven" else ("Level", spell("ai"))
    with pytest.raises(UsageError, match=r"but the tag is spelt '(Door|ai)'"):
        save(*machine, text=f"name,address,unit\n{name},{address},m")


def test_a_number_that_a_decimal_comma_has_split_is_refused(machine):
    tag = "Flow,40100" if machine[1] == "oven" else "Flow,ai"
    with pytest.raises(UsageError, match="a decimal comma may have split a number"):
        save(*machine, text=f"name,address,scale,unit\n{tag},2,5")


@pytest.mark.parametrize(
    ("columns", "cells"),
    [
        ("scale,offset,unit", "2,5"),
        ("scale,offset,unit", "2,5,,"),
        ("scale,offset,unit", "2,5,-40,"),
        ("scale,offset,unit", "2,05,bar"),
        ("offset,comment", "-2,5"),
    ],
)
def test_a_decimal_comma_that_has_shifted_the_cells_is_refused(machine, columns, cells):
    tag = "Flow,40100" if machine[1] == "oven" else "Flow,ai"
    with pytest.raises(UsageError, match="a decimal comma may have split a number"):
        save(*machine, text=f"name,address,{columns}\n{tag},{cells}")


@pytest.mark.parametrize("line", ["{},2,5,bar", "{},2.0,5", "{},1,0", '{},"2,5"', "{};2;5"])
def test_whole_numbers_in_their_columns_are_taken(machine, line):
    text = "name,address,scale,offset,unit\n" + line.format("Flow,40100" if machine[1] == "oven" else "Flow,ai")
    assert save(*machine, text=text.replace(",", ";") if ";" in line else text)["is_changed"]


def test_a_sum_does_not_rescale_a_value_that_is_named_total(tmp_path):
    write_history(tmp_path, [[("meter", b'{"a": 4, "b": 5, "Total": 9}', T0)]])
    gateway = prepared(tmp_path, '[[source]]\nname = "meter"\ntopic = "meter"\n')
    with pytest.raises(UsageError, match="the sum of the other rows"):
        save(gateway, "meter", text="address;scale\na;0,1\nb;0,2\nTotal;0,3")
    save(gateway, "meter", text="address;scale\na;0,1\nb;0,1\nTotal;0,1")
    assert [tag.scale for tag in gateway.settings.source[0].tags] == ["0.1"] * 3


def test_a_total_with_the_number_of_rows_is_no_tag_of_a_device(tmp_path):
    write_history(tmp_path, [[("meter", b'{"ai": 4}', T0)]])
    gateway = prepared(tmp_path, '[[source]]\nname = "meter"\ntopic = "meter"\n')
    save(gateway, "meter", text="address,name,scale\nai,Level,0.1\nTotal,1,0.1")
    assert [tag.address for tag in gateway.settings.source[0].tags] == ["ai"]


def test_a_table_that_an_earlier_table_overrules_shows_no_value_as_stored(tmp_path):
    write_history(tmp_path, [[("meters/a", b'{"p": 50}', T0)]])
    source = '[[source]]\nname = "{}"\ntopic = "meters/#"\ntags = "address,scale\\np,{}"\n'
    gateway = prepared(tmp_path, source.format("first", "0.1") + source.format("second", "10"))
    first, second = (tags.list_.function(gateway, name)["rows"][0]["last"] for name in ("first", "second"))
    assert (first["value"], second) == ("5", None)
