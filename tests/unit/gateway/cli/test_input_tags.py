"""``forebay input set --tags`` reads a file as ``input add`` did."""


def test_the_saved_unit_id_and_word_order_replace_those_of_a_template(forebay, tmp_path):
    settings, file = tmp_path / "forebay.toml", tmp_path / "map.csv"
    settings.write_text('data_dir = "data"\n')
    file.write_text("Signal,Address,Type,Device ID,Byte order\na,40001,u32,247,ABCD\n")
    common = ("--config", str(settings), "--tags", str(file))
    own = ("--unit-id", "5", "--word-order", "low-first")
    added = forebay("input", "add", "meter", "modbus://127.0.0.1:9", *common, *own)
    assert added.code == 0, added
    before = settings.read_text()

    changed = forebay("input", "set", "meter", *common)
    assert changed.code == 0 and "it says 247, but the input's unit_id applies" in changed.err
    assert settings.read_text() == before

    forebay("input", "set", "meter", *common, "--columns", "unit_id=Device ID")
    assert "247" in settings.read_text()


def test_addresses_that_a_spreadsheet_has_turned_into_numbers_are_refused(forebay, tmp_path):
    settings, file = tmp_path / "forebay.toml", tmp_path / "tags.csv"
    settings.write_text('data_dir = "data"\n')
    file.write_text("name,address\nDoor,40001.10\nHeating,00004\n")
    common = ("--config", str(settings), "--tags", str(file))
    assert forebay("input", "add", "oven", "modbus://127.0.0.1:9", *common).code == 0
    before = settings.read_text()
    file.write_text("name,address\nDoor,40001.1\nHeating,4\n")
    changed = forebay("input", "set", "oven", *common)
    assert changed.code == 2 and "spreadsheet" in changed.err and settings.read_text() == before


def test_browsing_a_file_takes_the_options_that_its_refusal_names(forebay, tmp_path):
    settings, file = tmp_path / "forebay.toml", tmp_path / "map.csv"
    settings.write_text('data_dir = "data"\n')
    file.write_text("Signal,Register,Type,Gain\n-M1,7,s16,10\n")
    browse = ("input", "browse", str(file), "--csv", "--config", str(settings))
    refusal = forebay(*browse).err
    assert all(option in refusal for option in ("--columns", "--table", "--first-address"))
    listed = forebay(*browse, "--columns", "divisor=Gain", "--table", "input", "--first-address", "0")
    assert listed.out.splitlines() == ["name,address,table,type,scale", "'-M1,7,input,s16,0.1"]


def test_a_download_under_the_name_of_a_workbook_is_saved_with_a_warning(forebay, tmp_path):
    settings, tags, file = tmp_path / "forebay.toml", tmp_path / "tags.csv", tmp_path / "tags.xls"
    settings.write_text('data_dir = "data"\n')
    tags.write_text("name,address\nDoor,40001\n")
    common = ("--config", str(settings))
    assert forebay("input", "add", "oven", "modbus://127.0.0.1:9", "--tags", str(tags), *common).code == 0
    saved = forebay("source", "tags", "oven", "--csv", "--out", str(file), *common)
    assert saved.code == 0 and "not a workbook" in saved.err
    assert "Door,40001" in file.read_text()
