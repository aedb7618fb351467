"""What the process of an input is told to do."""

import importlib.util
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.settings.groups.input import InputRow
from gateway.common.status.inputs import FOLDER
from gateway.common.util.extras import install_command
from gateway.common.util.python_command import python_command

COMMAND: Final = python_command("gateway.connectors.inputs")


class InputJob(NamedTuple):
    """With a control socket, the input runs. Without, it reads its tags once, or browses ``node``, and prints that."""

    row: InputRow
    data_dir: Path
    control_socket: Path | None = None
    node: str | None = None
    recursive: bool = False
    since: int = 0  # UTC ms at which the input has last worked, if it has
    clock_unset_until: int = 0  # boot time in ms until which the gateway may be waiting for its clock
    match: tuple[str, ...] = ()  # the patterns of the nodes to list


class SharedJob(NamedTuple):
    """The process runs the inputs that the following orders name."""

    reader: str  # of their protocol
    control_socket: Path
    marker_descriptor: int  # of its ``StepMarker``


class StartOrder(NamedTuple):
    member: int  # a number that is never used again
    job: InputJob


class StopOrder(NamedTuple):
    member: int
    is_removed: bool  # from the settings, and not just changed


def missing_library(row: InputRow) -> str:
    """Return what to install for an input, or "". The library is not imported."""
    return missing_among(row.address.protocol.libraries)


def missing_among(libraries: Iterable[str]) -> str:
    for name in libraries:
        if not importlib.util.find_spec(name):
            return f"{name} is not installed: run {install_command('inputs')}"
    return ""


def socket_of(data_dir: Path, name: str) -> Path:
    """Return where a running input answers tests."""
    return data_dir / FOLDER / f"{name}.sock"
