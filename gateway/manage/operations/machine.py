"""The machine that the gateway runs on: its board, clock, network and reboots."""

import dataclasses
import json
from typing import Annotated, Any, NotRequired, TypedDict

from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.installation import privileged
from gateway.common.settings.groups.board import defaults_of, found
from gateway.common.settings.table import TABLE
from gateway.common.status.appliance import NetworkChange, NetworkStatus
from gateway.common.system import boards
from gateway.common.system.clock import read_clocks, was_set
from gateway.common.system.confirmation import is_confirmed
from gateway.common.system.disk_info import disk_of, model, mount_of
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Range, operation


class BoardDisk(TypedDict):
    name: str
    storage: str | None


class BoardRow(TypedDict):
    """A board. Only the description of this machine has the optional keys."""

    board: str
    found: NotRequired[str]
    model: NotRequired[str]
    disk: NotRequired[BoardDisk | None]
    file_system: NotRequired[str]
    endurance_bytes: NotRequired[int]  # store.endurance; 0 = that of the profile
    settings: dict[str, dict[str, object]]  # the TOML values ``default`` and ``in_force`` of each setting
    profile: dict[str, Any] | None  # the values of its TOML document


class Clock(TypedDict):
    time_ms: int
    synchronised: bool
    set_by_hand: NotRequired[bool]
    confirmed: NotRequired[bool]  # by either of these, or by another clock


@operation("GET", "/board", READ_ONLY)
def board(gateway: Gateway) -> BoardRow:
    """Describe the active and the detected board, and each default with its effective value."""
    settings = gateway.settings
    disk = disk_of(settings.data_dir)
    seen = found(settings.data_dir)
    profile = None if settings.on_board == boards.NONE else boards.board(settings.on_board)
    defaults = {}
    for _, key, value in defaults_of(settings.on_board):
        entry = TABLE[key]
        in_force = getattr(settings, entry.field)
        counts = in_force == entry.kind.parse(value)
        defaults[key] = {"default": value, "in_force": value if counts else json.loads(entry.kind.show(in_force))}
    return {
        "board": settings.on_board,
        "found": seen,
        "model": model(),
        "disk": None if disk is None else {"name": disk.name, "storage": disk.storage() or None},
        "file_system": mount_of(settings.data_dir).file_system,
        "endurance_bytes": settings.store_endurance,
        "settings": defaults,
        "profile": None if profile is None else dataclasses.asdict(profile),
    }


@operation("POST", "/reboot", ADMIN)
def reboot(gateway: Gateway) -> dict[str, bool]:
    """Reboot a flashed gateway, two seconds after the response."""
    privileged.reboot()
    return {"rebooting": True}


@operation("POST", "/restart", ADMIN)
def restart(gateway: Gateway) -> dict[str, bool]:
    """Restart the gateway service, two seconds after the response."""
    privileged.restart()
    return {"restarting": True}


@operation("GET", "/time", READ_ONLY)
def clock(gateway: Gateway) -> Clock:
    """Return the time in milliseconds since 1970, and whether the clock is synchronised, set by hand or confirmed."""
    now, confirmed = read_clocks(), is_confirmed(gateway.data_dir)
    return {"time_ms": now.wall_ms, "synchronised": now.synced, "set_by_hand": was_set(), "confirmed": confirmed}


@operation("POST", "/time", ADMIN)
def set_time(gateway: Gateway, time_ms: int) -> dict[str, int]:
    """Set the system and hardware clocks of a flashed gateway."""
    privileged.set_time(time_ms)
    return {"time_ms": time_ms}


@operation("GET", "/network", READ_ONLY)
def network(gateway: Gateway) -> NetworkStatus:
    """Return the host name, the network settings and the current addresses of a flashed gateway."""
    return privileged.network_get()


@operation("POST", "/network", ADMIN)
def set_network(
    gateway: Gateway, changes: dict[str, Any], revert_after_s: Annotated[int, Range(20, 3600)] = 120
) -> NetworkChange:
    """Replace `hostname`, `network` or `wifi`, given as in the setup file. The change reverts unless confirmed.

    `network` is one table, or a list with one for each port or VLAN.
    """
    return privileged.network_set(changes, revert_after_s=revert_after_s)


@operation("POST", "/network/confirm", ADMIN)
def confirm_network(gateway: Gateway, id: str = "") -> dict[str, bool]:
    """Keep a network change. Refused until the change is in effect."""
    privileged.network_confirm(id)
    return {"confirmed": True}
