"""``forebay source tags``, and what ``forebay input set`` shows of the tags."""

import pytest

from tests.unit.gateway.cli.scripted import Scripted

SAVED = {"tags.set": {"sources": ["a", "b"], "is_changed": True, "notes": []}}


@pytest.mark.parametrize(
    ("options", "edit"),
    [
        ("--set 'Zone 1,scale=0,01, unit-id=2'", {"tag": "Zone 1", "cells": {"scale": "0,01", "unit_id": "2"}}),
        ("--set 'Zone*,unit='", {"search": "Zone*", "cells": {"unit": ""}}),
        ("--search zone --set unit=K", {"search": "zone", "cells": {"unit": "K"}}),
        ("--add 'Fan=ns=2;s=Fan,unit=rpm'", {"cells": {"name": "Fan", "address": "ns=2;s=Fan", "unit": "rpm"}}),
        ("--remove Fan", {"tag": "Fan", "remove": True}),
    ],
)
def test_options_become_the_edits_of_one_change(options, edit):
    gateway = Scripted(SAVED)
    assert gateway.run(f"source tags a b {options}").code == 0
    assert gateway.sent("tags.set") == [{"names": ["a", "b"], "edits": [edit]}]


@pytest.mark.parametrize(
    "words", ["a --set unit=K", "a --set Zone1", "a --search x --remove Fan", "a --add Fan", "a b"]
)
def test_unclear_options_change_nothing(words):
    gateway = Scripted(SAVED)
    assert (gateway.run(f"source tags {words}").code, gateway.sent("tags.set")) == (2, [])


def test_saved_file_is_merged_again(forebay, tmp_path):
    settings, file = tmp_path / "forebay.toml", tmp_path / "tags.csv"
    table = 'name = "oven"\naddress = "modbus://127.0.0.1:1"\ntags = "name,address\\nTemp,40001\\nFan,40002"'
    settings.write_text(f'data_dir = "data"\n[[input]]\n{table}\n')
    command = ("source", "tags", "oven", "--config", str(settings))
    assert forebay(*command, "--search", "fan", "--csv", "--out", str(file)).code == 0
    file.write_text(file.read_text().replace("40002", "40003"))
    assert "address of Fan from 40002 to 40003" in forebay(*command, "--file", str(file)).out
    assert "Temp" in forebay(*command).out
    assert forebay(*command, "--xlsx", str(tmp_path / "tags.xlsx")).code == 0
    assert "nothing was changed" in forebay(*command, "--file", str(tmp_path / "tags.xlsx"), "--replace").out


def test_input_set_shows_the_tag_that_it_has_changed():
    read = {"address": "i=1", "value": 1, "unit": "", "error": None, "quality": 192, "time": 1000}
    names = [*(f"Zone{number}" for number in range(12)), "Fan"]
    gateway = Scripted(
        {
            "inputs.show": {"settings": {"tags": "name,address\nZone0,i=1"}},
            "inputs.set": {"name": "oven", "topic": "t", "file": "f", "running": True},
            "inputs.try": {"error": None, "values": [read | {"name": name} for name in names]},
        }
    )
    out = gateway.run("input set oven --tag Fan=i=2").out
    assert "Fan" in out and "Zone" not in out and "12 more" in out
