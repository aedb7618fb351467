"""Per-board defaults. The board is detected or configured; the file, environment and command line override its
defaults.
"""

from pathlib import Path

import pytest

from gateway.common.settings.groups.board import defaults_of, found
from gateway.common.settings.sources import flat
from gateway.common.settings.table import TABLE, SettingsError, SettingsOrigins, load
from gateway.common.system.boards import board, names


def test_every_board_default_is_a_valid_value_of_an_existing_setting() -> None:
    for name in names():
        for _, key, value in defaults_of(name):
            assert TABLE[key].kind.parse(value) is not None, (name, key)


def test_board_defaults_have_the_lowest_precedence(tmp_path: Path) -> None:
    file = tmp_path / "forebay.toml"
    file.write_text('board = "pi-zero-2w"\n')
    settings = load(SettingsOrigins(file), {})
    assert settings.on_board == "pi-zero-2w"
    assert (settings.store_cache_bytes, settings.store_max_bytes) == (4 << 20, 0)
    file.write_text('board = "pi-zero-2w"\nstore.cache_bytes = "65MiB"\n')
    assert load(SettingsOrigins(file), {}).store_cache_bytes == 65 << 20
    assert load(SettingsOrigins(file), {"FOREBAY_STORE_CACHE_BYTES": "66MiB"}).store_cache_bytes == 66 << 20
    sets = ("store.cache_bytes=67MiB", "board=pi-3")
    settings = load(SettingsOrigins(file, sets), {"FOREBAY_STORE_MAX_BYTES": "66MiB", "FOREBAY_BOARD": "pi-4"})
    assert (settings.store_cache_bytes, settings.on_board) == (67 << 20, "pi-3")
    assert settings.mqtt_max_waiting_bytes == 96 << 20


def test_board_none_keeps_the_standard_defaults() -> None:
    settings = load(SettingsOrigins(sets=("board=none",)), {})
    assert settings.on_board == "none"
    assert settings.mqtt_max_waiting_bytes == 256 << 20
    assert settings.store_commit_interval_ms == 0


def test_board_auto_detects_the_current_machine(tmp_path: Path) -> None:
    settings = load(SettingsOrigins(options=(("data_dir", str(tmp_path)),)), {})
    assert settings.on_board == found(tmp_path)
    assert settings.on_board == "none" or board(settings.on_board)


def test_unknown_board_gives_a_one_line_error() -> None:
    with pytest.raises(SettingsError, match=r'^FOREBAY_BOARD: board = "cray": expected one of "auto", "none", "bea'):
        load(SettingsOrigins(), {"FOREBAY_BOARD": "cray"})


def test_nested_tables_are_flattened_to_dotted_keys() -> None:
    assert flat({"a": 1, "b": {"c": 2, "d": {"e": 3}}}) == {"a": 1, "b.c": 2, "b.d.e": 3}


def test_board_written_in_capitals_gets_its_defaults():
    settings = load(SettingsOrigins(sets=("board=Pi-Zero-2W",)), {})
    assert (settings.on_board, settings.store_plain_qos0_delay_ms) == ("pi-zero-2w", 900)
