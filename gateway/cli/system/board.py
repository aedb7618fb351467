"""The ``forebay board`` command."""

import dataclasses
import json
from typing import Annotated

import typer

from gateway.cli.common.options import ConfigOption, DataDirOption, SetOption, UsageError, settings_from
from gateway.cli.common.target import gateway_at, is_remote
from gateway.cli.common.terminal import JsonOption, say, stdout, table
from gateway.common.errors import RefusedError
from gateway.common.settings.groups.board import defaults_of
from gateway.common.settings.table import Settings
from gateway.common.system.boards import CLASSES, NONE, Board, board, names
from gateway.common.system.disk_info import disk_of
from gateway.common.system.flash_wear import SMART_DISKS, ask_smart
from gateway.common.util.units import size
from gateway.manage.operations import machine

_RTC = {
    "none": "no RTC: the clock stops without power",
    "carrier": "RTC on some carrier boards",
    "cell": "RTC, battery not included",
    "battery": "battery-backed RTC",
}
_IMAGES_WITHOUT_RTC_DRIVER = ("rpi5",)


def board_command(
    name: Annotated[
        str,
        typer.Argument(metavar="NAME", help="Board to show (default: this machine).", autocompletion=names),
    ] = "",
    as_list: Annotated[bool, typer.Option("--list", help="List the known boards.")] = False,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    smart: Annotated[
        bool, typer.Option("--smart", help="Read the data SSD's wear level with smartctl. Requires root.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Show the detected board, its storage and its default settings."""
    if as_list:
        rows = [{"name": board_name, "title": board(board_name).title} for board_name in names()]
        typer.echo(json.dumps(rows, indent=2) if as_json else "\n".join(f"{r['name']:16} {r['title']}" for r in rows))
        return
    if name and name not in names():
        raise UsageError(f"board {name}: expected one of {', '.join(names())}")
    if smart:
        if is_remote():
            raise UsageError("--smart only works locally; forebay status shows the wear that the gateway reads daily")
        _ask_smart(settings_from(config, data_dir, sets=sets), as_json)
        return
    details = _other(name) if name else gateway_at(config, data_dir, sets).call(machine.board)
    if as_json:
        typer.echo(json.dumps(details, indent=2))
        return
    stdout().print(table(None, _lines(details)))


def _ask_smart(settings: Settings, as_json: bool) -> None:
    disk = disk_of(settings.data_dir)
    if disk is None or disk.storage() not in SMART_DISKS:
        say(as_json, "the data directory is not on an SSD: SMART check skipped", disk=None, used_percent=None)
        return
    try:
        used = ask_smart(disk.name)
    except OSError as error:
        raise RefusedError(f"{error.filename}: {error.strerror}" if error.filename else str(error)) from None
    wear_text = "wear level not reported" if used < 0 else f"{used} % of rated endurance used"
    say(as_json, f"{disk.name}: {wear_text}", disk=disk.name, used_percent=None if used < 0 else used)


def _other(name: str) -> machine.BoardRow:
    defaults = {key: {"default": value} for _, key, value in defaults_of(name)}
    return {"board": name, "settings": defaults, "profile": dataclasses.asdict(board(name))}


def _lines(details: machine.BoardRow) -> list[tuple[str, str]]:
    rows = [("board", "none: standard defaults apply")]
    if details["profile"] is not None:
        rows = [("board", f"{details['profile']['title']} ({details['board']})")]
        if "found" in details and details["found"] != details["board"]:
            rows.append(("set by", f"the board setting; detected: {details['found']}"))
    elif details["found"] != NONE:
        rows = [("board", f"none (from the board setting); detected: {details['found']}")]
    if "model" in details:
        rows.append(("model", details["model"] or "unknown"))
        disk = details["disk"]
        storage = (
            "no block device" if disk is None else f"{disk['name']}, {CLASSES.get(disk['storage'] or '', 'unknown')}"
        )
        rows.append(("data disk", storage))
    if details["profile"] is not None:
        rows += _profile_lines(board(details["board"]))
    for key, value in details["settings"].items():
        overridden = "in_force" in value and value["in_force"] != value["default"]
        rows.append((key, f"{value['default']}" + (f", overridden with {value['in_force']}" if overridden else "")))
    return rows


def _clock(profile: Board) -> str:
    if profile.image is not None and profile.image.name in _IMAGES_WITHOUT_RTC_DRIVER:
        return "the image cannot use the board's RTC: the clock stops without power"
    return _RTC[profile.rtc]


def _profile_lines(profile: Board) -> list[tuple[str, str]]:
    image = profile.image
    watchdog = profile.watchdog + (f", {profile.watchdog_max_s} s at most" if profile.watchdog_max_s else "")
    rows = [
        (
            "sized for",
            f"{size(profile.ram_bytes)} RAM, {size(profile.disk_bytes)} of {CLASSES[profile.storage]} for the data",
        ),
        ("endurance", f"{size(profile.endurance_bytes)}, write amplification {profile.amplification:g}x"),
        ("watchdog", watchdog or "none"),
        ("clock", _clock(profile)),
        ("console", profile.console),
        ("zram", f"{profile.zram_percent} % of the RAM (advice; not set up)" if profile.zram_percent else "none"),
        ("image", "none: install the package instead" if image is None else f"{image.name}, by {image.boot_backend}"),
    ]
    return [*rows, ("note", profile.notes)] if profile.notes else rows
