"""``forebay input``."""

import pytest

from gateway.common.settings.plc.tag_table import read_table
from tests.unit.gateway.cli.scripted import Scripted, printed

VALUE = {"name": "a", "address": "40001", "value": 0, "unit": "rpm", "error": None, "quality": 192, "time": 1000}
SAVED = {"name": "plc", "running": True, "file": "f", "topic": "t"}


@pytest.mark.parametrize(
    ("options", "tags"),
    [
        ("--tag b=i=3 --tag c=i=4", "a:i=1 b:i=3 c:i=4"),
        ("--remove-tag a", "b:i=2"),
        ("--tags {file}", "z:i=9"),
        ("--folder P/x", "a:i=1 b:i=2 v:i=5"),
        ("--folder P/x --folder P/y/", "a:i=1 b:i=2 x/v:i=5 y/v:i=5"),
    ],
)
def test_only_a_file_replaces_all_tags(tmp_path, options, tags):
    (tmp_path / "t.csv").write_text("name,address\nz,i=9\n")
    nodes = [
        {"name": "v", "address": "i=5", "is_variable": True},
        {"name": "w", "address": "i=6", "is_variable": False},
    ]
    gateway = Scripted(
        {
            "inputs.show": {"settings": {"tags": "name,address\na,i=1\nb,i=2\n"}},
            "inputs.set": SAVED,
            "inputs.browse": {"error": None, "nodes": nodes},
        }
    )
    gateway.run("input set plc --json " + options.format(file=tmp_path / "t.csv"))
    assert [
        f"{tag.name}:{tag.address}" for tag in read_table(gateway.sent("inputs.set")[0]["changes"]["tags"])
    ] == tags.split()


@pytest.mark.parametrize(
    ("option", "typed", "trusted"), [("", "y\n", ["new"]), ("", "n\n", []), ("", None, []), ("--trust old", "y\n", [])]
)
def test_certificate_is_trusted_only_by_consent_and_never_over_a_given_one(option, typed, trusted):
    gateway = Scripted({"inputs.try": ({"untrusted": "new", "error": "unknown"}, {"error": None})})
    assert gateway.run(f"input test plc {option}", typed).code == (0 if trusted else 1)
    assert [sent["input"]["trust"] for sent in gateway.sent("inputs.try")[1:]] == trusted


def test_unreadable_tag_comes_first_after_a_change_and_fails_a_trial():
    values = [VALUE] * 11 + [VALUE | {"value": None, "error": "refused"}]
    gateway = Scripted({"inputs.set": SAVED, "inputs.try": {"error": None, "values": values}})
    assert printed(gateway.run("input set plc --interval 2s"))[2:] == [
        "a|40001|rpm|refused|00:00:01.000Z",
        *["a|40001|0|rpm|good|00:00:01.000Z"] * 9,
        "and 2 more: forebay --gateway line input test plc",
    ]
    assert gateway.run("input test plc --json").code == 1


def test_show_has_each_figure_in_its_place(monkeypatch):
    monkeypatch.setattr("gateway.cli.inputs.commands.input_text", lambda _: "down")
    delivery = {
        "good": 1,
        "ordered": 2,
        "shortfall": None,
        "requests": 3,
        "interval_ms": 4,
        "requests_per_poll": 5,
        "timeouts": 6,
        "damaged_frames": 7,
        "foreign_frames": 8,
        "pause_ms": 9,
        "connection_type": None,
    }
    status = {
        "cover": {"queue": 10, "lifetime_s": 120, "seconds": 11},
        "down_since": 1000,
        "gaps": 12,
        "delivery": delivery,
    }
    gateway = Scripted({"inputs.show": {"status": status, "topic": "t", "tags": 1, "settings": {}}})
    assert printed(gateway.run("input show plc"))[3:] == [
        "covers|11 s of downtime (a queue of 10 values per tag, kept for 2 min)",
        "down since|00:00:01.000Z",
        "gaps|12 since the gateway started",
        "good values|1 of 2 ordered since the reading started",
        "achieved interval|4 ms",
        "requests|3, lately 5 per interval",
        "timeouts|6",
        "damaged frames|7",
        "unasked answers|8",
        "learnt pause|9 ms",
    ]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("set plc", "nothing to change"),
        ("set plc --remove-tag z", "no such tag"),
        ("test plc", "plc: down"),
        ("browse plc", "plc: down"),
        ("test plc --json", "down"),
    ],
)
def test_failure_names_its_cause(line, cause):
    gateway = Scripted(
        {
            "inputs.show": {"settings": {"tags": "name,address\na,i=1\n"}},
            "inputs.try": {"error": "down"},
            "inputs.browse": {"error": "down"},
        }
    )
    result = gateway.run(f"input {line}")
    assert result.code and cause in result.out + result.err


@pytest.mark.parametrize("is_slow", [True, False])
def test_trial_shows_the_values_and_the_figures_of_its_poll(is_slow):
    poll = {
        "duration_ms": 40,
        "requests": 3,
        "timeouts": 2,
        "damaged_frames": 1,
        "exceeds_interval": is_slow,
        "achieved_interval_ms": 50,
    }
    gateway = Scripted({"inputs.try": {"error": None, "values": [VALUE | {"read_as": "int16"}], "poll": poll}})
    _, value, figures = printed(gateway.run("input test plc"))
    assert value == "a|40001 (int16)|0|rpm|good|00:00:01.000Z"
    assert figures.startswith("Read in 40 ms (requests: 3, timeouts: 2, damaged frames: 1).")
    assert figures.endswith("of 50 ms.") and ("would be missed" in figures) == is_slow


def test_browsing_lists_folders_but_leaves_them_out_of_a_tag_file():
    nodes = [{"name": name, "address": "i=5", "is_variable": name == "v"} for name in "vw"]
    gateway = Scripted({"inputs.browse": {"error": None, "nodes": nodes}})
    assert printed(gateway.run("input browse plc"))[1:] == ["v|variable|i=5", "w|folder|i=5"]
    assert [tag.name for tag in read_table(gateway.run("input browse plc P --csv -r").out)] == ["v"]
    assert [(sent.get("node"), sent.get("recursive")) for sent in gateway.sent("inputs.browse")] == [
        (None, None),
        ("P", True),
    ]


def test_new_input_is_saved_with_the_certificate_that_was_trusted():
    gateway = Scripted(
        {"inputs.try": ({"error": "unknown", "untrusted": "AB12"}, {"error": None}), "inputs.add": SAVED}
    )
    gateway.run("input add plc opc.tcp://127.0.0.1:9 --tag a=i=1 --json", "y\n")
    (keys,) = gateway.sent("inputs.add")[0].values()
    assert keys["trust"] == "AB12"


def test_list_of_a_stopped_gateway():
    gateway = Scripted({"inputs.list": [SAVED | {"address": "a", "tags": 2, "status": None}]})
    assert printed(gateway.run("input list"))[1:] == ["plc|a|t|2|the gateway is not running"]


@pytest.mark.parametrize(("address", "options", "code"), [(5, "", 0), (0, "", 2), (0, "--first-address 0", 0)])
def test_file_is_read_with_the_saved_first_address(tmp_path, address, options, code):
    (tmp_path / "t.csv").write_text(f"Name,Register,Data type\nz,{address},U16\n")
    settings = {"tags": "name,address\na,holding:1\n", "first_address": 1}
    gateway = Scripted({"inputs.show": {"settings": settings}, "inputs.set": SAVED})
    assert gateway.run(f"input set plc --json --tags {tmp_path}/t.csv --table holding {options}").code == code


@pytest.mark.parametrize(("options", "folders"), [("", ["/"]), ("--folder Motor --folder Pump", ["Motor", "Pump"])])
def test_an_allen_bradley_input_takes_its_tags_from_the_controller(options, folders):
    listed = [
        {"error": None, "nodes": [{"name": name, "address": name, "is_variable": True}]} for name in ("A.X", "B.X")
    ]
    gateway = Scripted({"inputs.browse": tuple(listed), "inputs.add": SAVED})
    gateway.run(f"input add press enip://plc --slot 2 --json {options}")
    assert [(sent["node"], sent["input"]["slot"]) for sent in gateway.sent("inputs.browse")] == [
        (one, 2) for one in folders
    ]
    tags = read_table(gateway.sent("inputs.add")[0]["input"]["tags"])
    assert [tag.name for tag in tags] == ["A.X", "B.X"][: len(folders)]


def test_file_is_read_for_the_protocol_of_the_saved_input(tmp_path):
    (tmp_path / "t.csv").write_text("name,address\nLevel,Level\n")
    settings = {"tags": "name,address\na,Speed\n", "address": "enip://plc"}
    gateway = Scripted({"inputs.show": {"settings": settings}, "inputs.set": SAVED})
    assert gateway.run(f"input set plc --json --tags {tmp_path}/t.csv").code == 0
    assert "Level,Level" in str(gateway.sent("inputs.set"))


def test_a_files_tags_are_listed_and_chosen_with_the_cost_of_a_poll(tmp_path):
    tags = "".join(f'<Tag Name="Valve{at}" DataType="TIMER"/>' for at in range(100))
    file = tmp_path / "line.L5X"
    file.write_text(f"<RSLogix5000Content><Controller><Tags>{tags}</Tags></Controller></RSLogix5000Content>")
    gateway = Scripted({"inputs.add": SAVED, "inputs.try": {"error": None, "values": [VALUE]}})
    listed = gateway.run(f"input browse {file} --match Valve7.?N --csv")
    assert [tag.name for tag in read_table(listed.out)] == ["Valve7.EN", "Valve7.DN"]
    added = gateway.run(f"input add plc enip://plc --tags {file} --match *.ACC")
    assert len(read_table(gateway.sent("inputs.add")[0]["input"]["tags"])) == 100
    assert "Tags: 100. Requests in each poll: about 1, or 5 with an older controller." in printed(added)
