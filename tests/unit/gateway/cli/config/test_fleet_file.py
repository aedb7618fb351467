"""One settings file for several gateways: variables, secrets and tag tables as files, and what a review sees."""

import csv
import io
import socket
import tomllib
from pathlib import Path

import pytest

from gateway.cli.config.fleet_file import settings_for
from gateway.cli.config.variables import VariableTable
from gateway.cli.fleet import Member
from gateway.common.errors import UsageError
from gateway.common.settings.plc.tag_table import read_table
from tests.support.process.command import Forebay
from tests.unit.gateway.cli.scripted import Scripted

PLANT = """
[[input]]
name = "press"
address = "modbus://${plc}"
unit_id = ${unit}
tags = { file = "tags.csv" }

[[uplink]]
name = "central"
addresses = ["mqtt://central.example"]
user = "{gateway}"
password = { file = "secrets/{gateway}.txt" }
rules = [{ direction = "out", filter = "#" }]
"""
TAGS = "name,address,type,scale\nForce,holding:0,int16,10\nCount,holding:1,uint16,\n"
AWKWARD = ['a"b', "a\\nb\\", "it's", "${other}", "{gateway}", "$${x}", '"\nlog.level = "debug', "007", "é, ;"]


def resolved(text: str, table: str | bytes | None = None, gateway: str = "line-1") -> dict:
    Path("plant.toml").write_text(text)
    if table is not None:
        Path("lines.csv").write_bytes(table.encode() if isinstance(table, str) else table)
    variables = None if table is None else VariableTable(Path("lines.csv"))
    return tomllib.loads(settings_for(Member(gateway, None), Path("plant.toml"), variables).decode())


def table_with(value: str) -> str:
    text = io.StringIO()
    csv.writer(text).writerows([["gateway", "x"], ["line-1", value]])
    return text.getvalue()


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("value", AWKWARD)
def test_value_stays_text_in_every_kind_of_quotes(value: str) -> None:
    text = """a = "<${x}>"\nb = '${x}'\nc = ['''${x}''']\nd = ${x}\n"e ${x}" = 1 # ${unknown}"""
    assert resolved(text, table_with(value)) == {
        "a": f"<{value}>",
        "b": value,
        "c": [value],
        "d": value,
        f"e {value}": 1,
    }


def test_variable_without_quotes_is_a_number_and_two_dollars_are_text() -> None:
    text = 'a = ${x}\nb = 18${x}\nc = "${x}"\nd = "$${x} ${Gateway}"\ne = "line\\n"'
    assert resolved(text, table_with("83")) == {"a": 83, "b": 1883, "c": "83", "d": "${x} line-1", "e": "line\n"}


def test_value_in_a_tag_table_stays_one_cell() -> None:
    text = "[[input]]\ntags = '''\nname;address\nSpeed;${x}\n'''"
    node = 'ns=3;s="DB,1"."Speed"'
    assert [tag.address for tag in read_table(resolved(text, table_with(node))["input"][0]["tags"])] == [node]


@pytest.mark.parametrize(
    "table",
    [
        "Gateway;PLC Address\r\n;\r\nLine-1 ; Küche\r\n".encode(),
        "Our lines\n\nplc_address\tgateway\t\nKüche\tline-1\t\n".encode("utf-16"),
        "| gateway | plc address |\n|---|---|\n| line-1 | Küche |\n".encode(),
    ],
)
def test_table_loads_as_people_save_it(table: bytes) -> None:
    assert resolved('a = "${plc_address}"', table) == {"a": "Küche"}


@pytest.mark.parametrize(
    ("password", "table", "cause"),
    [
        ('"${DB_PASSWORD}"', None, r"output\[1\].password: \$\{DB_PASSWORD\} is unknown: give a table"),
        ('"${y}"', "gateway,x\nline-1,hush", "has the columns gateway, x"),
        ('"${x:-none}"', "gateway,x\nline-1,hush", "is unknown"),
        ('"hush${x"', "gateway,x\nline-1,hush", "expected a variable such as"),
        ('"${x}"', "gateway,x\nline-2,hush", "no row has line-1"),
        ('"${x}"', '"gateway,x"\n"line-1,hush"', "each line into one cell"),
        ('"${x}"', "gateway,x\nline-1,", "line 2: line-1 has no value for x"),
        ('"${x}"', "gateway,x\nline-1,hush\nline-1,hush", "lines 2 and 3"),
        ('"${x}"', "gateway,x\nline-1,a,hush", "line 2: a cell is in no column"),
        ('"${x}"', "gateway,x,X\nline-1,hush,b", "two columns"),
        ('"${x}"', "line-1,hush", "no header"),
        ('{ file = "missing" }', None, "missing: cannot be read"),
        ('{ file = "lines.csv" }', "\ngateway,hush", "first line is empty"),
        ('{ path = "hush" }', None, "expected a text, or"),
    ],
)
def test_error_names_its_cause_and_no_secret(password: str, table: str | None, cause: str) -> None:
    with pytest.raises(UsageError, match=cause) as error:
        resolved(f"[[output]]\npassword = {password}", table)
    assert "hush" not in str(error.value)


def test_files_are_found_beside_the_settings_file_and_stay_text(tmp_path: Path) -> None:
    (plant := tmp_path / "plant").mkdir()
    (plant / "mail.txt").write_bytes('a"\\${x} \r\n'.encode("utf-16"))
    (plant / "tags.csv").write_text("Field;Name\nforce;Force\n")
    (plant / "plant.toml").write_text(
        'alarms.smtp_password.file = "mail.txt"\naccess.roles.file = "device"\n[[source]]\ntags = { file = "tags.csv" }'
    )
    assert tomllib.loads(settings_for(Member("a", None), plant / "plant.toml", None).decode()) == {
        "alarms": {"smtp_password": 'a"\\${x} '},
        "access": {"roles": {"file": "device"}},
        "source": [{"tags": "name,address\nForce,force\n"}],
    }


def test_file_that_a_power_cut_has_damaged_is_refused() -> None:
    with pytest.raises(UsageError, match="damaged"):
        resolved('a = "{gateway}"\n\0\0\0\0\0')


def test_no_gateway_is_asked_while_the_last_one_lacks_a_secret(tmp_path: Path) -> None:
    (tmp_path / "x.txt").write_text("hush")
    (tmp_path / "plant.toml").write_text('alarms.smtp_password = { file = "{gateway}.txt" }')
    gateway = Scripted()
    result = gateway.run(f"config apply {tmp_path}/plant.toml --yes", gateways="x,y")
    assert result.code == 2 and "y.txt: cannot be read" in result.err and not gateway.sent("desired_state.apply")


@pytest.fixture
def line(forebay: Forebay, tmp_path: Path) -> Path:
    """The settings file of a gateway to which the fleet's file has been applied."""
    for name in ("data", "secrets"):
        (tmp_path / name).mkdir()
    files = {
        "forebay.toml": 'data_dir = "data"\nlisten = ["127.0.0.1:0"]\nalarms.offline_after = "15m"\n',
        "plant.toml": PLANT,
        "tags.csv": TAGS,
        "lines.csv": f"gateway,plc,unit\n{socket.gethostname()},plc.example,7\n",
        f"secrets/{socket.gethostname()}.txt": "hush\n",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    code, out, err = forebay("config", "apply", "plant.toml", "--vars", "lines.csv", "--yes")
    assert code == 0 and "hush" not in out + err, err
    return tmp_path / "forebay.toml"


def test_difference_names_keys_and_tags_and_no_secret(forebay: Forebay, line: Path, tmp_path: Path) -> None:
    diff = ("config", "diff", "plant.toml", "--vars", "lines.csv")
    assert tomllib.loads(line.read_text())["uplink"][0]["password"] == "hush" and forebay(*diff)[:2] == (0, "")
    (tmp_path / "tags.csv").write_text(TAGS.replace(",10", ",100"))
    (tmp_path / "plant.toml").write_text(PLANT.replace("${unit}", "8") + "keep_alive = 9")
    (tmp_path / f"secrets/{socket.gethostname()}.txt").write_text("hush 2")
    assert forebay(*diff).out.splitlines() == [
        "- input.press.unit_id = 7",
        "+ input.press.unit_id = 8",
        '- input.press.tags: { name = "Force", address = "holding:0", type = "int16", scale = "10" }',
        '+ input.press.tags: { name = "Force", address = "holding:0", type = "int16", scale = "100" }',
        '+ uplink.central.keep_alive = "9s"',
        "~ uplink.central.password: a secret differs",
    ]
    assert "hush" not in forebay(*diff, "--json").out


def test_export_has_a_line_for_each_tag_and_neither_defaults_nor_secrets(forebay: Forebay, line: Path) -> None:
    text = forebay("config", "export").out
    assert '\n[[input]]\nname = "press"\naddress = "modbus://plc.example' in text
    assert f"\ntags = '''\n{TAGS}'''\n" in text
    assert "offline_after" not in text and "hush" not in text


@pytest.mark.parametrize("name", ["${x} {gateway} $${y}", "a'''b\\", 'say """no"""'])
def test_export_that_is_applied_again_changes_nothing(forebay: Forebay, line: Path, tmp_path: Path, name: str) -> None:
    with (tmp_path / "tags.csv").open("a") as tags:
        csv.writer(tags).writerow([name, "holding:2", "int16", ""])
    assert forebay("config", "apply", "plant.toml", "--vars", "lines.csv", "--yes").code == 0
    assert forebay("config", "set", f"alarms.smtp_user={name}", "alarms.smtp_password=hush").code == 0
    source = 'source=[{ name = "lathe", topic = "lathe/#", label = "see http://wiki.example/page?id=1" }]'
    assert forebay("config", "set", source).code == 0
    assert forebay("config", "export", "--out", "export.toml").code == 0
    assert tomllib.loads((tmp_path / "export.toml").read_text())["alarms"]["smtp_user"] == name
    before = line.read_text()
    assert forebay("config", "apply", "export.toml", "--prune")[:2] == (0, "no differences\n")
    assert line.read_text() == before


def test_two_gateways_may_not_get_one_name(tmp_path: Path) -> None:
    (tmp_path / "plant.toml").write_text('name = "lyon/line-1"')
    result = Scripted().run(f"config apply {tmp_path}/plant.toml --yes", gateways="x,y")
    assert result.code == 2 and "x and y would both have the name lyon/line-1" in result.err


def test_name_is_neither_exported_nor_pruned(forebay: Forebay, line: Path) -> None:
    assert forebay("config", "set", "name=lyon/line-1").code == 0
    assert '\n# name = "lyon/line-1"\n' in forebay("config", "export").out
    assert forebay("config", "diff", "plant.toml", "--vars", "lines.csv", "--prune")[:2] == (0, "")


@pytest.mark.parametrize("cell", ["#REF!", "#NV", "#N/A", "#DIV/0!", "#NAME?", "#BEZUG!", "#¡VALOR!", "Err:502"])
def test_failed_formula_is_no_value(cell: str) -> None:
    with pytest.raises(UsageError, match="error of a formula"):
        resolved('name = "${x}"', table_with(cell))


def test_faulty_tag_file_advises_no_option_of_another_command(capsys: pytest.CaptureFixture[str]) -> None:
    Path("tags.csv").write_text(TAGS + "Heating;4\n")
    with pytest.raises(UsageError, match="nothing was imported") as refusal:
        resolved(PLANT, "gateway,plc,unit\nline-1,plc,1\n")
    assert " --" not in f"{refusal.value} {capsys.readouterr().err}"
