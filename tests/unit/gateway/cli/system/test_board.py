"""``forebay board``: detection, and a configured board that differs from the detected one."""

import json
from pathlib import Path

import pytest

from gateway.common.system.boards import names
from tests.support.process.command import Forebay


def test_board_command_detects_this_machine(forebay: Forebay) -> None:
    told = json.loads(forebay("board", "--json").out)
    assert told["found"] in {*names(), "none"}
    assert told["board"] == told["found"]
    code, out, err = forebay("board")
    assert (code, err) == (0, "")
    assert "data disk" in out


def test_configured_board_sets_defaults_that_the_config_file_overrides(forebay: Forebay, tmp_path: Path) -> None:
    file = tmp_path / "forebay.toml"
    file.write_text('board = "pi-3"\nstore.cache_bytes = "1MiB"\n')
    told = json.loads(forebay("board", "-c", str(file), "--json").out)
    assert told["board"] == "pi-3"
    assert told["settings"]["store.plain_qos0_delay_ms"] == {"default": 900, "in_force": 900}
    assert told["settings"]["store.cache_bytes"] == {"default": "8MiB", "in_force": "1MiB"}
    out = forebay("board", "-c", str(file)).out
    assert "Raspberry Pi 3 B+ (pi-3)" in out
    assert "8MiB, overridden with 1MiB" in out
    assert "bcm2835_wdt, 15 s at most" in out


def test_board_can_be_set_to_none(forebay: Forebay) -> None:
    told = json.loads(forebay("board", "--set", "board=none", "--json").out)
    assert (told["board"], told["profile"], told["settings"]) == ("none", None, {})
    assert "none" in forebay("board", "--set", "board=none").out


@pytest.mark.parametrize("name", names())
def test_each_known_board_is_shown(forebay: Forebay, name: str) -> None:
    assert forebay("board", name).code == 0
    assert json.loads(forebay("board", name, "--json").out)["profile"]["name"] == name


def test_boards_are_listed_and_an_unknown_name_is_refused(forebay: Forebay) -> None:
    assert [row["name"] for row in json.loads(forebay("board", "--list", "--json").out)] == names()
    assert all(name in forebay("board", "--list").out for name in names())
    code, _, err = forebay("board", "cray")
    assert (code, err.count("\n")) == (2, 1)
    assert "board cray: expected one of beaglebone" in err
    code, _, err = forebay("board", "--set", "board=cray")
    assert code == 2
    assert "board" in err and "pi-4" in err


def test_wear_is_queried_only_for_ssds(forebay: Forebay) -> None:
    """The test uses /proc, which is not on any disk."""
    code, out, err = forebay("board", "--smart", "--data-dir", "/proc/nowhere")
    assert (code, out, err) == (0, "the data directory is not on an SSD: SMART check skipped\n", "")


def test_clock_is_not_offered_if_the_image_has_no_driver_for_it(forebay: Forebay) -> None:
    assert "cannot use the board's RTC" in forebay("board", "pi-5").out
    assert "battery-backed RTC" in forebay("board", "x86").out
