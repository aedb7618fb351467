"""The table of Sources, and the tiles of the Overview."""

import json

import pytest

from gateway.web.views import bands, machine_table, tiles
from gateway.web.views.machine_table import ROWS_MAX, Listing, selected
from gateway.web.views.machines import condition_of
from tests.unit.gateway.web.views.plants import NOW, groups, machines, source

SOURCES = [
    *(source(f"a{number}", "Line 10") for number in range(20)),
    *(source(f"b{number}", "Line 2", "silent") for number in range(20)),
    source("c1", "Utilities", label="Boiler", rate=9.0),
    source("c2", "Utilities", "silent", label="Meter"),
    source("d", state="paused"),
]


def table(query="", sources=SOURCES):
    return machine_table.table(groups(*sources), Listing.of(query), bands.Interruptions([]), NOW)


def outline(query="", sources=SOURCES):
    bodies = table(query, sources)["bodies"]
    return [(body["group"].title, [row["machine"].title for row in body["rows"]]) for body in bodies]


def test_the_worst_comes_first_and_groups_with_one_state_are_folded():
    assert outline() == [("Line 2", []), ("Utilities", ["Meter", "Boiler"]), ("No group", []), ("Line 10", [])]
    assert [body["condition"].text for body in table()["bodies"]] == ["all silent", "1 silent", "paused", "all sending"]


def test_the_link_of_a_group_folds_or_unfolds_only_that_group():
    line, utilities, *_ = table()["bodies"]
    assert [len(rows) for _, rows in outline(line["turn"].partition("?")[2])] == [20, 2, 0, 0]
    assert [len(rows) for _, rows in outline(utilities["turn"].partition("?")[2])] == [0, 0, 0, 0]


@pytest.mark.parametrize(
    ("query", "wanted"),
    [
        ("find=BOIL", [("Utilities", ["Boiler"])]),
        ("find=plant/c2", [("Utilities", ["Meter"])]),
        ("find=util&state=problem", [("Utilities", ["Meter"])]),
        ("group=Utilities&sort=-rate", [("Utilities", ["Boiler", "Meter"])]),
        ("group=Utilities&sort=-name", [("Utilities", ["Meter", "Boiler"])]),
        ("group=", [("No group", ["d"])]),
        ("find=nothing", []),
    ],
)
def test_search_filter_and_order(query, wanted):
    assert outline(query) == wanted


def test_a_choice_that_is_not_understood_has_its_default_and_an_address_keeps_every_choice():
    assert Listing.of("state=x&sort=--name&start=-1&other=1") == Listing()
    listing = Listing("a&b", "paused", "", "-age", ("",), ("Line 2",), 100)
    assert Listing.of(listing.query) == listing
    assert len(Listing.of("unfolded=a&" * 99).unfolded) == machine_table.TURNED_MAX


def test_a_long_table_has_pages_that_together_show_each_machine_once():
    sources = [source(f"m{number}", f"Line {number // 70}") for number in range(250)]
    pages = [outline(f"find=m&start={start}", sources) for start in (0, ROWS_MAX, 2 * ROWS_MAX)]
    assert [name for page in pages for _, rows in page for name in rows] == [one["name"] for one in sources]


def test_a_selected_group_is_only_what_the_filters_show():
    selection = json.dumps({"names": ["d", "gone"], "groups": ["Utilities"], "listing": "state=problem"})
    assert [one.name for one in selected(machines(*SOURCES), selection)] == ["c2", "d"]


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"names": [[]], "groups": []}', "[" * 100_000])
def test_anything_else_is_no_selection(text):
    with pytest.raises(ValueError, match=r"selection|Expecting"):
        selected([], text)


def test_tiles_keep_their_places_and_do_not_change_with_rates_or_times():
    plant = tiles.plant(groups(*SOURCES))
    assert [card.title for card in plant["cards"]] == ["Line 2", "Line 10", "Utilities", "No group"]
    assert [(tile.text, tile.mark) for tile in plant["cards"][2].tiles] == [("Bo", ""), ("", "warn")]
    assert plant["legend"] == [("good", "sending", 21), ("warn", "silent", 21), ("off", "paused", 1)]
    assert tiles.plant(groups(*(one | {"rate": 5, "last_seen": one["last_seen"] - 1} for one in SOURCES))) == plant


def test_initials_tell_the_machines_of_a_group_apart():
    titles = ("Press 4", "Chiller 1", "Compressor 1", "Gas meter", "Oven 2.12", "#")
    assert tiles.short_names(titles) == ["P4", "Ch1", "Co1", "GM", "O12", ""]


def test_of_too_many_groups_those_with_problems_are_shown():
    sources = [*(source(f"m{number}", f"A{number}") for number in range(tiles.GROUPS_MAX)), source("z", "Z", "silent")]
    plant = tiles.plant(groups(*sources))
    assert (plant["cards"][0].title, plant["more_groups"]) == ("Z", 1)


@pytest.mark.parametrize(
    ("sizes", "wanted"),
    [([3], "few"), ([20, 1, 1], ""), ([120], ""), ([20] * 6, ""), ([70, *[10] * 5], "many"), ([15] * 8, "many")],
)
def test_tiles_get_smaller_so_that_the_plant_stays_on_the_first_screen(sizes, wanted):
    sources = [source(f"m{group}.{number}", f"G{group}") for group, size in enumerate(sizes) for number in range(size)]
    assert tiles.plant(groups(*sources))["size"] == wanted


def test_a_group_accounts_for_its_machines_that_are_not_connected():
    lost = [source(name, state="not connected") for name in "bc"]
    assert condition_of(machines(source("a", state="silent"), *lost)).text == "1 silent, 2 not connected"
    wrong = source("a", state="silent") | {"state": "wrong values"}
    assert condition_of(machines(wrong, source("b"))).text == "1 with wrong values"


def test_tiles_of_names_that_differ_only_at_their_end_can_be_told_apart():
    assert tiles.short_names(("meterB", "meterC", "meterD", "Boiler")) == ["MB", "MC", "MD", "Bo"]
