"""The tag table of PLCs and devices: what it lists, what it stores, and which cell it blames."""

import base64
import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from gateway.common.errors import UsageError
from gateway.common.settings import rows
from gateway.common.status.row_changes import row_text
from gateway.manage.live_values import earlier_messages, value_watch
from gateway.manage.machines.source_lookup import look_up, renamed_to, topics_of
from gateway.manage.operations import acl, changes, tags
from gateway.mqtt.encode import make_publish
from sparkplug.topic import CERTIFICATES
from tests.support.history_files import T0, write_history
from tests.support.sparkplug import spb_bytes as spb
from tests.unit.gateway.manage.prepared import REMOTE, prepared

ZONES = "name,address,type,scale\n" + "".join(f"Zone{number},{40001 + number},int16,0.1\n" for number in range(3))
METER = '[[source]]\nname = "meter"\ntopic = "meters/1/#"\n'


def plc(name, table=ZONES, address="modbus://127.0.0.1:1"):
    return f'[[input]]\nname = "{name}"\naddress = "{address}"\ntags = """\n{table}"""\n'


def meter(folder, *messages, text=METER, **more):
    messages = messages or [("meters/1/data", {"ai1": 412, "ai10": 1, "ai2": 7, "rssi": -70})]
    dated = [(topic, json.dumps(fields).encode(), T0 + 1000 * at) for at, (topic, fields) in enumerate(messages)]
    write_history(folder, [dated])
    return prepared(folder, text, **more)


def save(gateway, names, *edits, **more):
    return tags.set_.run(gateway, {"names": names.split(), "edits": list(edits), **more})


def stored(gateway, table="input", at=0):
    return [",".join(filter(None, tag)) for tag in getattr(gateway.settings, table)[at].tags]


def previewed(gateway):
    rows = [row for machine in gateway.draft.change["rows"] for row in machine["rows"] if row["is_changed"]]
    return [(row_text(row["before"]), row_text(row["after"])) for row in rows]


def blamed(gateway, name, *edits, **more):
    return [(fault["tag"], fault["column"]) for fault in tags.check.function(gateway, [name], list(edits), **more)]


@pytest.mark.parametrize(
    ("search", "start", "keys", "found"),
    [
        ("", 0, "Zone0 Zone1", 3),
        ("", 99, "Zone2", 3),
        ("zone1", 0, "Zone1", 1),
        ("*03", 0, "Zone2", 1),
        ("x", 0, "", 0),
    ],
)
def test_list_is_searched_and_paged(tmp_path, search, start, keys, found):
    page = tags.list_.function(prepared(tmp_path, plc("oven")), "oven", search, start, 2)
    assert ([row["tag"] for row in page["rows"]], page["found"], page["total"]) == (keys.split(), found, 3)


def test_one_change_goes_to_several_plcs_and_one_undo_takes_it_back(tmp_path):
    gateway = prepared(tmp_path, plc("a") + plc("b") + plc("c", "name,address\nFan,40001\n"))
    others = tags.list_.function(gateway, "a")["others"]
    assert [(other["name"], other["is_identical"]) for other in others] == [("b", True), ("c", False)]
    save(gateway, "a b", {"tag": "Zone1", "cells": {"scale": "0,01"}})
    assert gateway.draft.change["lines"] == [f"{name}: scale of Zone1 from 0.1 to 0.01" for name in "ab"]
    changes.undo.run(gateway, {"number": gateway.draft.change["number"]})
    assert stored(gateway, at=0) == stored(gateway, at=1) == ZONES.splitlines()[1:]


def test_machine_without_the_tag_stops_the_change_of_all(tmp_path):
    gateway = prepared(tmp_path, plc("a") + plc("c", "name,address\nFan,40001\n"))
    with pytest.raises(UsageError, match="c: it has no tag 'Zone1'"):
        save(gateway, "a c", {"tag": "Zone1", "cells": {"unit": "K"}})
    assert stored(gateway) == ZONES.splitlines()[1:]


def test_tags_swap_names_are_added_removed_and_changed_by_a_search(tmp_path):
    gateway = prepared(tmp_path, plc("oven"))
    save(
        gateway,
        "oven",
        {"tag": "Zone0", "cells": {"name": "Zone1"}},
        {"tag": "Zone1", "cells": {"name": "Zone0"}},
        {"tag": "Zone2", "remove": True},
        {"cells": {"name": " Fan ", "address": "40010"}},
        {"search": "zone", "cells": {"unit": "°C"}},
    )
    assert stored(gateway) == ["Zone1,40001,int16,0.1,°C", "Zone0,40002,int16,0.1,°C", "Fan,40010"]


@pytest.mark.parametrize(
    ("typed", "saved"),
    [("0,5", "0.5"), (" 0.5\xa0", "0.5"), ("\N{MINUS SIGN}1,5", "-1.5"), ("1,00E-05", "1.00E-05"), ("0,10", "0.1")],
)
def test_number_is_read_as_spreadsheets_write_it(tmp_path, typed, saved):
    gateway = prepared(tmp_path, plc("oven"))
    assert save(gateway, "oven", {"tag": "Zone0", "cells": {"scale": typed}})["is_changed"] == (saved != "0.1")
    assert gateway.settings.input[0].tags[0].scale == saved


@pytest.mark.parametrize(
    ("cells", "column"),
    [
        ({"scale": "1,125"}, "scale"),  # a thousand times more in England than in Germany
        ({"scale": "0", "unit": "K"}, "scale"),
        ({"unit": "K", "type": "int17"}, "type"),
        ({"address": "4x", "type": "int32"}, "address"),
        ({"word_order": "up"}, "word_order"),
        ({"unit": "a\nb"}, "unit"),
        ({"name": "Zone1"}, "name"),
        ({"name": ""}, "name"),
    ],
)
def test_fault_names_its_cell_in_a_listed_and_in_a_new_tag(tmp_path, cells, column):
    gateway = prepared(tmp_path, plc("oven"))
    assert blamed(gateway, "oven", {"tag": "Zone0", "cells": cells}) == [("Zone0", column)]
    assert blamed(gateway, "oven", {"cells": {"name": "Fan", "address": "40010"} | cells}) == [("", column)]


@pytest.mark.parametrize(
    ("edit", "cause"),
    [
        ({"tag": "Zone0", "cells": {"sclae": "1"}}, "no column 'sclae'"),
        ({"tag": "Zone0", "cells": {"scale": 1}}, "as text"),
        ({"tags": "Zone0"}, "unknown"),
        ({"remove": True}, "the tag or the search"),
        ({"search": "", "remove": True}, "at least one tag"),
        ({"search": "Fan", "cells": {"unit": "K"}}, "no tag matches"),
        ({"tag": "Zone0", "cells": {"scale": "2"}, "was": {"scale": "1"}}, "somebody has changed the scale to 0.1"),
        ({"search": "", "cells": {"type": "int32"}}, "overlap"),
    ],
)
def test_refusal_says_why(tmp_path, edit, cause):
    with pytest.raises(UsageError, match=cause):
        save(prepared(tmp_path, plc("oven")), "oven", edit)


@pytest.mark.parametrize(
    ("file", "replace", "result"),
    [
        ("Name;Address;Unit\nZone1;40002;K\nFan;40010;\n", False, "Zone1,40002,int16,0.1,K Fan,40010"),
        ("name,address,scale\nZone1,40002,\n", False, "Zone1,40002,int16"),
        ('name\tscale\r\n"Zone1"\t0,5\r\n', False, "Zone1,40002,int16,0.5"),
        ("name,address\nZone1,40002\n", True, "Zone1,40002"),
    ],
)
def test_file_is_merged_by_name_and_column_unless_it_replaces(tmp_path, file, replace, result):
    gateway = prepared(tmp_path, plc("oven"))
    save(gateway, "oven", file_base64=base64.b64encode(file.encode("utf-16")).decode(), replace=replace)
    untouched = [] if replace else ["Zone0,40001,int16,0.1", "Zone2,40003,int16,0.1"]
    assert sorted(stored(gateway)) == sorted(untouched + result.split())


def test_device_lists_what_it_has_sent_and_stores_only_what_differs(tmp_path):
    gateway = meter(tmp_path)
    pressure = {"tag": "ai1", "cells": {"name": "Pressure", "scale": "0,01", "unit": "bar"}}
    save(
        gateway, "meter", pressure, {"search": "", "cells": {"store": "yes"}}, {"tag": "rssi", "cells": {"store": "No"}}
    )
    assert stored(gateway, "source") == ["Pressure,ai1,0.01,bar", "rssi,rssi,no"]
    rows = tags.list_.function(gateway, "meter")["rows"]
    assert [row["tag"] for row in rows] == ["ai1", "ai2", "ai10", "rssi"]
    assert [rows[0]["last"][key] for key in ("value", "unit", "sent")] == ["4.12", "bar", "412"]
    save(gateway, "meter", {"tag": "Pressure", "remove": True}, {"tag": "rssi", "cells": {"store": ""}})
    assert "tags" not in (tmp_path / "forebay.toml").read_text().partition("[[source]]")[2]


def test_first_tags_of_an_undeclared_node_keep_its_name_and_are_told(tmp_path, monkeypatch):
    gateway = prepared(tmp_path)
    node = {"name": "G/N", "kind": "node", "label": "", "topics": ["spBv1.0/G/+/N/#"], "clients": []}
    node |= dict.fromkeys(("login", "input", "declaration"))
    birth = spb.nbirth(0, 0, T0, spb.metric("force", 5))
    client = SimpleNamespace(packets=lambda _: [make_publish(f"{CERTIFICATES}spBv1.0/G/NBIRTH/N", birth)])
    monkeypatch.setattr(value_watch, "client_of", lambda *_, **options: nullcontext(client))
    with monkeypatch.context() as undeclared:
        undeclared.setattr(tags, "read_overview", lambda _: {"sources": [node]})
        save(gateway, "G/N", {"tag": "force", "cells": {"unit": "kN"}})
    assert gateway.draft.change["lines"] == ["G-N: tag force set (unit kN)"]
    assert gateway.draft.change["unchecked"] == ["spBv1.0/G/+/N/#"] and gateway.draft.change["effects"]
    assert gateway.settings.source[0].silence == 0
    assert [row["last"]["unit"] for row in tags.list_.function(gateway, "G/N")["rows"]] == ["kN"]


def test_device_lists_only_what_the_caller_may_read(tmp_path):
    gateway = meter(tmp_path, ("meters/1/open", {"a": 1}), ("meters/1/secret", {"b": 2}), caller=REMOTE)
    acl.add.function(gateway, "allow", "read", "meters/1/open", "ann")
    assert [row["tag"] for row in tags.list_.function(gateway, "meter")["rows"]] == ["a"]


def test_value_on_several_topics_has_a_row_for_all_and_one_for_each(tmp_path):
    gateway = meter(tmp_path, ("meters/1/L1", {"u": 230}), ("meters/1/L2", {"u": 231}))
    save(gateway, "meter", {"search": "", "cells": {"unit": "V"}})
    save(gateway, "meter", {"tag": "u on meters/1/L2", "cells": {"name": "U2"}})
    assert stored(gateway, "source") == ["u,u,V", "U2,u,meters/1/L2,V"]


def test_edited_download_loads_twice_with_the_same_result(tmp_path):
    gateway = meter(tmp_path, *((f"meters/1/L{phase}", {"power": 1500, "a\0b": 1}) for phase in (1, 2)))
    text = b"".join(tags.export.function(gateway, "meter").chunks).decode("utf-8-sig")
    edited = text.replace("power,,power,,,,", "power,,Power,0.001,,kW,").replace("L2,,,", "L2,P2,0.001,")
    assert [save(gateway, "meter", text=edited)["is_changed"] for _ in range(2)] == [True, False]
    assert stored(gateway, "source") == ["Power,power,0.001,kW", "P2,power,meters/1/L2,0.001"]


def test_row_for_one_topic_goes_to_an_identical_machine_with_other_topics(tmp_path):
    messages = [(f"meters/{number}/L{phase}", {"u": 230}) for number in (1, 2) for phase in (1, 2)]
    gateway = meter(tmp_path, *messages, text=METER + METER.replace('meter"', 'twin"').replace("/1/", "/2/"))
    save(gateway, "meter twin", {"tag": "u on meters/1/L2", "cells": {"name": "U2"}})
    assert [stored(gateway, "source", at) for at in (0, 1)] == [["U2,u,meters/1/L2"], ["U2,u,meters/2/L2"]]


def test_row_of_an_array_applies_to_its_parts_unless_one_has_its_own(tmp_path):
    gateway = meter(tmp_path, ("meters/1/data", {"Zones": [1810, 1820]}))
    save(
        gateway,
        "meter",
        {"tag": "Zones", "cells": {"name": "T", "scale": "0.1"}},
        {"tag": "Zones/1", "cells": {"unit": "K"}},
    )
    assert previewed(gateway) == [("Zones/0 1810", "T/0 181"), ("Zones/1 1820", "Zones/1 1820 K")]


def test_name_with_a_space_at_its_end_is_not_taken_for_another(tmp_path):
    gateway = meter(tmp_path, ("meters/1/data", {"Temp": 1, "Temp ": 2}))
    assert blamed(gateway, "meter", {"tag": "Temp ", "cells": {"name": "Second"}}) == [("Temp ", "address")]


def test_scale_on_a_number_in_quotes_is_previewed(tmp_path):
    gateway = meter(tmp_path, ("meters/1/data", {"ai1": "412"}))
    save(gateway, "meter", {"tag": "ai1", "cells": {"scale": "0.01"}})
    assert previewed(gateway) == [('ai1 "412"', "ai1 4.12")] and "notes" not in gateway.draft.change


@pytest.mark.parametrize(("row", "stored_value"), [("", "12414"), ("ai1,0.001", "12.414")])
def test_last_value_has_the_counts_of_former_meters(tmp_path, row, stored_value):
    count = '{field = "ai1", add = "12002", since = "2027-01-05T10:00:00Z", topic = "meters/1/data"}'
    gateway = meter(tmp_path, text=f'{METER}tags = "address,scale\\n{row}"\ncounts = [{count}]\n')
    last = tags.list_.function(gateway, "meter")["rows"][0]["last"]
    assert (last["value"], last["sent"]) == (stored_value, "412")


def test_scale_on_a_text_is_said_to_do_nothing(tmp_path):
    gateway = meter(tmp_path, ("meters/1/data", {"ai1": "on"}))
    save(gateway, "meter", {"tag": "ai1", "cells": {"scale": "0.01"}})
    first, second = gateway.draft.change["notes"]
    assert "it is no number" in first and "changes no row" in second and not gateway.draft.change["effects"]


def test_first_table_keeps_the_rows_of_a_wider_one_and_can_take_them_back(tmp_path):
    gateway = meter(
        tmp_path, text=METER + '[[source]]\nname = "all"\ntopic = "meters/#"\ntags = "address,scale\\nai1,0.1"'
    )
    save(gateway, "meter", {"tag": "ai2", "cells": {"unit": "V"}})
    assert previewed(gateway) == [("ai2 7", "ai2 7 V")]
    save(gateway, "meter", {"search": "ai", "remove": True})
    assert previewed(gateway) == [("ai1 41.2", "ai1 412"), ("ai2 7 V", "ai2 7")]


def test_second_table_on_one_filter_is_refused(tmp_path):
    gateway = meter(tmp_path, text=METER + METER.replace('meter"', 'twin"') + 'tags = "address,unit\\nai1,V"')
    with pytest.raises(UsageError, match="overlaps meters/1/# of the source twin"):
        save(gateway, "meter", {"tag": "ai2", "cells": {"unit": "V"}})


def test_name_can_be_shared_only_by_values_of_different_messages(tmp_path):
    gateway = meter(tmp_path, ("meters/1/data", {"ai1": 1}), ("meters/1/data", {"analog1": 2, "rssi": 3}))
    assert blamed(gateway, "meter", {"tag": "analog1", "cells": {"name": "rssi"}}) == [("analog1", "name")]
    assert blamed(gateway, "meter", {"tag": "analog1", "cells": {"name": "ai1"}}) == []


def test_device_that_has_sent_nothing_gets_the_change_of_the_first(tmp_path):
    gateway = meter(tmp_path, text=METER + METER.replace('meter"', 'spare"').replace("/1/", "/2/"))
    save(gateway, "meter spare", {"tag": "ai1", "cells": {"name": "Pressure"}})
    assert stored(gateway, "source", 0) == stored(gateway, "source", 1) == ["Pressure,ai1"]


def test_file_finds_a_name_in_either_unicode_form_and_points_out_an_unsent_address(tmp_path):
    gateway = meter(tmp_path, ("meters/1/data", {"\u00d6l": 1}))
    notes = save(gateway, "meter", text="address;unit\nO\u0308l;bar\nTotal;K\n")["notes"]
    assert stored(gateway, "source") == ["\u00d6l,\u00d6l,bar", "Total,Total,K"]
    assert notes == ["meter has not sent Total lately. Check the spelling."]


def test_downloaded_file_runs_no_formula_and_loads_as_no_change(tmp_path):
    gateway = meter(tmp_path, ("meters/1/data", {"=1+1": 1, "'=x": 2, 'a,"b"': 3, "a;=2": 4}), text=METER + plc("oven"))
    for name in ("meter", "oven"):
        data = b"".join(tags.export.function(gateway, name).chunks)
        assert b"\n=" not in data and b",=" not in data and b"\na;=" not in data
        assert not save(gateway, name, file_base64=base64.b64encode(data).decode())["is_changed"]


@pytest.mark.parametrize(
    ("typed", "beside", "is_questioned"),
    [
        ("1.000", "0,25", True),
        ("2.500", "0,25", True),
        ("1.000", "", True),
        ("1.000", "0.25", False),
        ("2.500", "", False),
        ("0.001", "0,25", False),
        ("1.0000", "0,25", False),
    ],
)
@pytest.mark.parametrize("column", ["scale", "offset"])
def test_point_that_may_separate_thousands_is_questioned(tmp_path, column, typed, beside, is_questioned):
    gateway = meter(tmp_path, text=METER + plc("oven"))
    for name, first, second in (("oven", "Zone0", "Zone1"), ("meter", "ai1", "ai2")):
        expected = [(first, column)] if is_questioned else []
        edits = {"tag": first, "cells": {column: typed}}, {"tag": second, "cells": {column: beside}}
        assert blamed(gateway, name, *edits) == expected
        assert blamed(gateway, name, text=f"name;{column}\n{first};{typed}\n{second};{beside}\n") == expected


def test_thousands_are_questioned_unless_the_cell_is_as_it_was(tmp_path):
    gateway = prepared(tmp_path, plc("oven", "name,address,scale\nA,40001,1.000\nB,40002,1\nC,40003,2\n"))
    assert blamed(gateway, "oven", text="name;scale\nA;1.000\nC;0,25\n") == []
    with pytest.raises(UsageError, match=r"'B': scale 1.000: write 1000 if these are thousands, or else 1.0000"):
        save(gateway, "oven", text="name;scale\nB;1.000\nC;0,25\n")


def test_german_headings_are_read_like_english_ones(tmp_path):
    gateway = meter(tmp_path, text=METER + plc("oven"))
    save(gateway, "oven", text="Name\tAdresse\tFaktor\tEinheit\r\nZone2\t40003\t10\tV\r\n")
    save(gateway, "oven", text="Name;Einheit\nZone0;Einheit\n")
    assert stored(gateway) == ["Zone0,40001,int16,0.1,Einheit", "Zone1,40002,int16,0.1", "Zone2,40003,int16,10,V"]
    save(gateway, "meter", text="Name\tAdresse\tFaktor\tEinheit\nDruck\tai1\t0,25\tbar\n")
    assert stored(gateway, "source") == ["Druck,ai1,0.25,bar"]


def test_removed_tag_of_a_plc_is_no_live_value(tmp_path):
    gateway = prepared(tmp_path, plc("oven"))
    topic = gateway.settings.input[0].topic
    metrics = [{"name": name, "value": None, "timestamp": T0, "quality": 0} for name in ("Gone", "Zone1", "Zone2/0")]
    write_history(tmp_path, [[(topic, json.dumps({"metrics": metrics}).encode(), T0)]])
    values = value_watch.last_known(gateway, [topic], gateway.settings.source_options, 100)["values"]
    assert [(value["name"], value["quality"]) for value in values] == [("Zone1", "bad"), ("Zone2/0", "bad")]


@pytest.mark.parametrize("layout", ["meters/{}", "{}/meter"])
def test_edit_of_many_machines_searches_and_rewrites_once(tmp_path, monkeypatch, layout):
    heads = {f"m{number}": layout.format(f"SN{number}") for number in range(30)}
    text = "".join(f'[[source]]\nname = "{name}"\ntopic = "{head}/#"\n' for name, head in heads.items())
    gateway = meter(tmp_path, *((f"{head}/data", {"ai1": 1, name: 2}) for name, head in heads.items()), text=text)
    calls = []
    for module, name in ((earlier_messages, "from_log"), (rows, "_changed")):
        real = getattr(module, name)
        monkeypatch.setattr(module, name, lambda *given, real=real: calls.append(real.__name__) or real(*given))
    save(gateway, " ".join(heads), {"search": "*", "cells": {"unit": "bar"}})
    assert calls == ["from_log", "_changed"]
    assert [stored(gateway, "source", at) for at in range(30)] == [["ai1,ai1,bar", f"{n},{n},bar"] for n in heads]


def test_label_of_two_machines_is_refused(tmp_path):
    rows = (f'[[source]]\nname = "{name}"\nlabel = "Press"\ntopic = "meters/{name}/#"\n' for name in ("1", "2"))
    gateway = meter(tmp_path, text="".join(rows))
    before = gateway.settings.source
    for attempt in (
        lambda: save(gateway, "Press", {"tag": "ai1", "cells": {"unit": "bar"}}),
        lambda: look_up(gateway, "Press"),
        lambda: topics_of(gateway, "Press"),
    ):
        with pytest.raises(UsageError, match="Press is the label of 1, 2"):
            attempt()
    assert gateway.settings.source == before
    assert renamed_to(gateway, "Press") is None
