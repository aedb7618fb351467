"""Reading a settings file as TOML, and the error for an invalid one."""

from pathlib import Path

import pytest

from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.sources import SettingsError, SettingsOrigins, read


def test_toml_file_is_read_into_nested_tables(tmp_path: Path) -> None:
    path = tmp_path / "forebay.toml"
    path.write_bytes(b"\xef\xbb\xbf[store]\nmax_bytes = 5\n")
    assert read(path) == {"store": {"max_bytes": 5}}
    assert SettingsOrigins(path).sets == ()


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b'password = "s3cret"\nnothing\n', "line 2: not valid TOML"),
        (b"a = 1\n" + bytes(99), "ends with NUL bytes"),
        (b"a = " + b"[" * 5000, "not valid TOML"),
        (b"a = " + b"9" * 5000, "a number with thousands of digits"),
    ],
)
def test_invalid_file_gives_a_one_line_error(tmp_path: Path, data: bytes, said: str) -> None:
    path = tmp_path / "forebay.toml"
    path.write_bytes(data)
    with pytest.raises(SettingsError) as caught:
        read(path)
    text = str(caught.value)
    assert text.startswith(f"{path}: ")
    assert said in text
    assert "\n" not in text and "s3cret" not in text


def test_missing_file_gives_an_error(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match="cannot be read: No such file"):
        read(tmp_path / "none.toml")


def test_only_changed_sources_are_parsed_again():
    tables = [{"name": name, "topic": f"{name}/#", "tags": "name,address\nHeat,ai1"} for name in ("oven", "press")]
    rules = SourceRules()
    oven, press = rules.parse(tables)
    same, changed = rules.parse([dict(tables[0]), tables[1] | {"tags": "name,address\nForce,ai1"}])
    assert same is oven
    assert (press.tags[0].name, changed.tags[0].name) == ("Heat", "Force")
