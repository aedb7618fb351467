"""A TOML file that 0.9.0 has opened still opens, and means the same."""

import tomllib

import pytest

from gateway.common.changes import records
from gateway.common.settings import file
from gateway.common.settings.earlier_toml import brought_forward
from gateway.common.settings.history_folder import LAST_VALID, folder_of
from gateway.common.settings.table import SettingsError, SettingsOrigins, load


@pytest.mark.parametrize(
    ("data", "value"),
    [
        ("a = \u201cline 4\u201d".encode(), "line 4"),
        ('a = "line 4\u201d # "note"'.encode(), "line 4"),
        ("# Süd\ra = \u201eline\u201c".encode("utf-16"), "line"),
        ("a = \u2018it\u2019".encode(), "it"),
        ('a = ["x\u201d, "y\u201d]'.encode(), ["x", "y"]),
        ('a\u00a0=\u00a0"x\u00a0y"\u00a0\u200b'.encode(), "x\u00a0y"),
        (b"a = [\n FALSE, { True = True },\n]", [False, {"True": True}]),
        (b'a = "C:\\Users\\new"', "C:\\Users\\new"),
        (b'a = "secret\\"', "secret\\"),
        ('# Süd\r\na = """x\r\n"True" """'.encode("cp1252"), 'x\n"True" '),
        ("a\u00a0= \u201cline\u201d".encode("cp1252"), "line"),
        ('a = "Kühlung °C"'.encode().decode("cp850").encode("utf-16"), "Kühlung °C"),
    ],
)
def test_a_file_keeps_its_meaning(data, value):
    assert tomllib.loads(brought_forward(data).decode()) == {"a": value}


@pytest.mark.parametrize(
    "data", ['a = "Süd"'.encode("cp1252"), "a = \u201cit\u2019s\u201d".encode(), b"a = True\n" + bytes(9), b"a = 1\r\n"]
)
def test_a_doubtful_a_damaged_and_a_sound_file_stay_as_they_are(data):
    assert brought_forward(data) == data


def test_settings_are_rewritten_once_and_again_after_a_rollback(tmp_path):
    path = tmp_path / "forebay.toml"
    typed = f'# Süd\ndata_dir = "{tmp_path}"\nname = \u201cline-4\u201d\n'.encode("cp1252")
    for _ in ("the upgrade", "the upgrade after a rollback"):
        path.write_bytes(typed)
        records.note_loaded(load(SettingsOrigins(path), {}))
        assert tomllib.loads(path.read_text())["name"] == "line-4" and "Süd" in path.read_text()
        assert file.history(path)[-1].read_bytes() == typed
        assert file.read_version(path, file.history(path)[-1]) == file.last_valid(path) == path.read_text()
        path.write_text("name = \u201cline-5\u201d\n")
        with pytest.raises(SettingsError, match=r"line 1: name: .*smart quotes"):
            load(SettingsOrigins(path), {})
        (folder_of(path) / LAST_VALID).write_text('name = "line-4"\n')  # as 0.9.0 does at its start
