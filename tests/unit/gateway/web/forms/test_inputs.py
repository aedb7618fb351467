import pytest

from gateway.manage.operations import inputs
from tests.unit.gateway.web.forms.scripted import Site, notes

SAVED = inputs.show, {"settings": {"address": "opc.tcp://127.0.0.1", "tags": "name,address\nTemp,i=1", "user": "ann"}}


@pytest.mark.parametrize(
    ("typed", "changes"),
    [
        ({"user": ""}, {"user": None, "password": None}),
        ({"user": "bob"}, {"user": "bob"}),
        ({"address": "127.0.0.2"}, {"address": "opc.tcp://127.0.0.2"}),
    ],
)
async def test_edit_of_the_connection_leaves_the_tags_alone(typed, changes):
    site = Site(SAVED)
    await site.open("/inputs/edit", typed, name="kiln")
    assert site.calls(inputs.set_) == [{"name": "kiln", "changes": changes}]


async def test_edited_tags_are_converted_with_the_keys_of_the_input():
    site = Site(SAVED, (inputs.import_, {"report": [], "error": None, "tags": "converted", "poll_estimate": ""}))
    await site.open("/inputs/edit", {"tags": "vendor", "unit_id": "3", "first_address": "0"}, name="kiln")
    assert site.calls(inputs.import_)[0]["input"].keys() >= {"address", "unit_id", "first_address"}
    assert site.calls(inputs.set_)[0]["changes"]["tags"] == "converted"


async def test_unreadable_tags_are_counted_and_listed_first():
    good = {"name": "a", "value": 0, "unit": "bar", "address": "i=1", "read_as": "", "error": None}
    site = Site(SAVED, (inputs.try_, {"error": None, "values": [good, good, good | {"name": "b", "error": "gone"}]}))
    preview = (await site.open("/inputs/edit", {"preview": "test="}, name="kiln")).preview
    assert notes(preview) == [("The PLC answers. Tags read: 2 of 3.", True)]
    assert preview.tables[0].rows[:2] == [("b", "gone", "bar", "i=1"), ("a", "0", "bar", "i=1")]


async def test_adding_a_folder_takes_only_new_variables_and_keeps_names_apart():
    nodes = [{"name": "Temp", "address": f"i={n}", "is_variable": n < 3, "unit": "K"} for n in (1, 2, 3)]
    site = Site(SAVED, (inputs.browse, {"error": None, "nodes": nodes}))
    view = await site.open("/inputs/edit", {"preview": "node=x&path=Oven&add="}, name="kiln")
    rows = [line.split(",") for line in view.texts["tags"].splitlines()[1:]]
    assert [row[:2] for row in rows] == [["Temp", "i=1"], ["Oven/Temp", "i=2"]] and "K" in rows[1]
    assert site.calls(inputs.browse)[-1]["recursive"]


@pytest.mark.parametrize(
    ("switch", "saved"),
    [("", "name,address,unit\nTemp,i=1,\nFan,i=2,rpm\n"), ("on", "name,address,unit\nFan,i=2,rpm\n")],
)
async def test_file_is_merged_unless_it_is_to_replace_the_tags(switch, saved):
    imported = {"report": [], "error": None, "tags": "name,address,unit\nFan,i=2,rpm\n", "poll_estimate": ""}
    site = Site(SAVED, (inputs.import_, imported))
    await site.open("/inputs/edit", {"tag_file": "name,address", "match": "Fan", "replace_tags": switch}, name="kiln")
    assert site.calls(inputs.import_)[0]["match"] == ["Fan"]
    assert site.calls(inputs.set_) == [{"name": "kiln", "changes": {"tags": saved}}]


async def test_patterns_narrow_a_file_in_our_own_layout_but_not_the_tags_that_were_browsed():
    own = "name,address\nTemp,i=1\n"
    imported = {"report": [], "error": None, "tags": own, "poll_estimate": ""}
    browsed = {"error": None, "nodes": [{"name": "Fan", "address": "i=2", "is_variable": True}]}
    site = Site((inputs.import_, imported), (inputs.browse, browsed), (inputs.add, {"topic": "inputs/kiln"}))
    typed = {"name": "kiln", "address": "opc.tcp://127.0.0.1", "tags": own, "match": "Fan"}
    await site.open("/inputs/add", typed)
    assert site.calls(inputs.import_)[-1]["match"] == ["Fan"]
    view = await site.open("/inputs/add", typed | {"preview": "node=&add="})
    assert "match" not in site.calls(inputs.import_)[-1]
    await site.open("/inputs/add", view.texts)
    assert "Fan" in site.calls(inputs.import_)[-1]["text"] and "match" not in site.calls(inputs.import_)[-1]
