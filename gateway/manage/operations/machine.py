"""The machine that the gateway runs on: its board, clock, network, logs and reboots."""

import dataclasses
import json
from typing import Any

from gateway.auth.tokens import READ_ONLY
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.settings.board import defaults_of, found
from gateway.settings.table import TABLE
from gateway.system import boards
from gateway.system.disk_info import disk_of, model


@operation("GET", "/board", READ_ONLY)
def board(gateway: Gateway) -> dict[str, Any]:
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
        "settings": defaults,
        "profile": None if profile is None else dataclasses.asdict(profile),
    }
