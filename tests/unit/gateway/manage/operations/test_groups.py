"""Groups of machines."""

import pytest

from gateway.common.errors import UsageError
from gateway.manage.machines.source_lookup import read_records
from gateway.manage.operations import copies, groups, inputs, pauses, sources
from tests.unit.gateway.manage.operations.machine_settings import DECLARED_OVEN, METER, OVEN, gateway_with, rows

NODE = '[[source]]\nname = "saw"\nnode = "shed/saw"\n'


def groups_of(gateway):
    return {source["name"]: source["group"] for source in sources.overview.function(gateway)["sources"]}


def plant(folder):
    return gateway_with(folder, OVEN + METER + NODE)


def test_only_a_sparkplug_node_starts_in_a_group(tmp_path):
    gateway = plant(tmp_path)
    assert groups_of(gateway) == {"oven": "", "meter": "", "saw": "shed"}
    assert read_records(gateway).named("saw").group == "shed"


def test_several_machines_join_and_leave_a_group(tmp_path):
    gateway = plant(tmp_path)
    before = rows(gateway, "source")
    grouped = groups.set_.function(gateway, ["oven", "Zähler", "saw", "meter"], " Line <2> ")
    assert grouped == {"group": "Line <2>", "names": ["oven", "meter", "saw"]}
    assert set(groups_of(gateway).values()) == {"Line <2>"}
    assert {record.group for record in read_records(gateway).all} == {"Line <2>"}
    groups.set_.function(gateway, ["oven", "meter", "saw"], "")
    assert groups_of(gateway) == {"oven": "", "meter": "", "saw": "shed"}
    assert rows(gateway, "source") == before


@pytest.mark.parametrize(
    ("names", "group", "error"),
    [
        ([], "A", "at least one machine"),
        (["oven", "nobody"], "A", "nobody: no such source"),
        (["oven"], "A\nB", "one line"),
        (["oven"], "A" * 81, "at most 80"),
    ],
)
def test_a_wrong_name_or_group_changes_nothing(tmp_path, names, group, error):
    gateway = plant(tmp_path)
    before = gateway.settings_file.read_text()
    with pytest.raises(UsageError, match=error):
        groups.set_.function(gateway, names, group)
    assert gateway.settings_file.read_text() == before


@pytest.mark.parametrize("declaration", ["", DECLARED_OVEN])
def test_a_plc_has_the_group_that_was_set_last(tmp_path, declaration):
    gateway = gateway_with(tmp_path, OVEN + declaration)
    sources.set_.function(gateway, "oven", group="Hall 1")
    assert inputs.show.function(gateway, "oven")["group"] == "Hall 1"
    inputs.set_.function(gateway, "oven", {}, group="Hall 2")
    assert groups_of(gateway) == {"oven": "Hall 2"}
    inputs.set_.function(gateway, "oven", {"interval": "5s"})
    assert groups_of(gateway) == {"oven": "Hall 2"}
    inputs.set_.function(gateway, "oven", {}, group="")
    assert groups_of(gateway) == {"oven": ""}
    assert len(rows(gateway, "source")) == bool(declaration)


def test_a_new_plc_and_its_copy_begin_in_the_group(tmp_path):
    gateway = gateway_with(tmp_path, "")
    keys = {"name": "oven", "address": "modbus://192.0.2.5", "tags": "name,address\nHeat,40001"}
    inputs.add.function(gateway, keys, group="Hall 1")
    copies.copy.function(gateway, "oven", "oven2", address="modbus://192.0.2.6")
    assert groups_of(gateway) == {"oven": "Hall 1", "oven2": "Hall 1"}


def test_a_machine_that_is_no_longer_expected_keeps_its_group(tmp_path):
    gateway = gateway_with(tmp_path, OVEN)
    sources.add.function(gateway, "oven", silence="5m", group="Hall 1")
    sources.remove.function(gateway, "oven")
    assert rows(gateway, "source")[0].keys() == {"name", "input", "silence", "group"}


def test_a_selection_is_paused_and_resumed(tmp_path):
    gateway = plant(tmp_path)

    def paused():
        return {source["name"] for source in sources.overview.function(gateway)["sources"] if source["pause"]}

    assert pauses.pause.function(gateway, "1d", names=["oven", "saw"])["name"] == "2 machines: oven, saw"
    assert paused() == {"oven", "saw"}
    pauses.resume.function(gateway, names=["oven", "meter"])
    assert paused() == {"saw"}
    with pytest.raises(UsageError, match="either"):
        pauses.pause.function(gateway, "1d", names=["oven"], all=True)


def test_other_capitals_make_no_second_group_but_rename_a_whole_one(tmp_path):
    gateway = plant(tmp_path)
    groups.set_.function(gateway, ["oven"], "Halle Süd")
    assert groups.set_.function(gateway, ["meter"], "halle süd")["group"] == "Halle Süd"
    assert groups.set_.function(gateway, ["oven", "meter"], "HALLE SÜD")["group"] == "HALLE SÜD"
