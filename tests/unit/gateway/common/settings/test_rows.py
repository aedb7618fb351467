"""Adding and removing rows in a settings file preserves comments and order."""

import tomllib
from pathlib import Path

import pytest

from gateway.common.settings.rows import Row, with_keys, with_rows, without_rows
from gateway.common.settings.table import SettingsError

TEXT = """# ours
durability = "os"  # for now

[mqtt]
max_inflight = 32

[[client_type]]
client_id = "a*"  # the first
type = "application"
"""
PATH = Path("f.toml")
ROWS: dict[str, list[Row]] = {
    "client_type": [{"username": "h", "type": "application"}],
    "collector": [{"name": "h", "topics": ["a/#"]}],
}


def test_adding_and_removing_rows_preserves_the_rest_of_the_file() -> None:
    text = with_rows(PATH, TEXT, ROWS)
    found = tomllib.loads(text)
    assert [row["type"] for row in found["client_type"]] == ["application", "application"]
    assert found["collector"] == [{"name": "h", "topics": ["a/#"]}]
    for line in TEXT.splitlines():
        assert line in text
    left = without_rows(
        PATH, text, {"client_type": lambda row: row.get("username") == "h", "collector": lambda row: row["name"] == "h"}
    )
    assert tomllib.loads(left) == tomllib.loads(TEXT)
    assert "# the first" in left


def test_rows_can_be_added_to_an_empty_file_and_all_removed_again() -> None:
    text = with_rows(PATH, "", ROWS)
    assert tomllib.loads(text) == ROWS
    assert tomllib.loads(without_rows(PATH, text, {name: lambda _: True for name in ROWS})) == {}


@pytest.mark.parametrize("before", ["[]", '[{name = "a"}]', '[\n  {name = "a"}, # the first\n]'])
def test_rows_are_added_to_an_inline_list(before) -> None:
    text, row = f"collector = {before}\n", {"name": "h", "values": {"time_field": "t"}, "out": [{"topic": "a"}]}
    changed = with_rows(PATH, text, {"collector": [row]})
    assert tomllib.loads(changed) == {"collector": [*tomllib.loads(text)["collector"], row]}


def test_adding_rows_is_refused_if_the_key_is_not_an_array_of_tables() -> None:
    with pytest.raises(SettingsError, match="manually"):
        with_rows(PATH, "[client_type]\nx = 1\n", {"client_type": ROWS["client_type"]})


def test_invalid_toml_gives_a_one_line_error() -> None:
    for text in ("[", "a = " + "[" * 2000):
        with pytest.raises(SettingsError, match=r"^f\.toml: .*not valid TOML"):
            with_rows(PATH, text, ROWS)


def test_only_the_picked_rows_are_changed_or_removed():
    text = with_rows(PATH, "", {"t": [{"n": n, "old": 1} for n in range(3)]})
    text = with_keys(PATH, text, "t", lambda row: {"old": None, "new": False} if row["n"] == 2 else {})
    assert tomllib.loads(without_rows(PATH, text, {"t": lambda row: "old" in row})) == {"t": [{"n": 2, "new": False}]}
