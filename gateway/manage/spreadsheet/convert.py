"""Make a workbook in a process of its own, so that a gateway's web process neither grows nor waits for it."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.errors import RefusedError
from gateway.common.system.out_of_memory import export_slot
from gateway.manage.spreadsheet.sheets import MachineFilter


class Workbook(NamedTuple):
    file: Path
    rows: int


_FILE: Final = "values.xlsx"
_MACHINES: Final = "machines.json"


def workbook_of(
    csv_chunks: Iterable[bytes], folder: Path, zone: str = "", machines: list[MachineFilter] | None = None
) -> Workbook:
    """Write the workbook into an empty folder. ``zone`` is the times' zone, or "" for this computer's.

    With ``machines``, each gets a sheet. Raises RefusedError.
    """
    safe_path = [] if sys.path[0] in ("", os.getcwd()) else ["-P"]  # find the package as this process did
    file = folder / _FILE
    command = [sys.executable, *safe_path, "-m", f"{__package__}.writer", str(file), zone]
    if machines is not None:
        (folder / _MACHINES).write_text(json.dumps(machines))
        command.append(str(folder / _MACHINES))
    with export_slot(), tempfile.TemporaryFile(dir=folder) as said:
        writer = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=said, stderr=said)
        try:
            _feed(writer, csv_chunks)
            writer.wait()
        finally:
            writer.kill()  # if the export has failed
            writer.wait()
        said.seek(0)
        last_line = said.read().decode(errors="replace").strip().rpartition("\n")[2]
    if sys.platform == "linux" and writer.returncode == -signal.SIGKILL:
        raise RefusedError("the workbook's writer was killed, probably for lack of memory: export a shorter period")
    if writer.returncode:
        raise RefusedError(last_line or f"the workbook's writer ended with the code {writer.returncode}")
    return Workbook(file, int(last_line))


def _feed(writer: subprocess.Popen[bytes], chunks: Iterable[bytes]) -> None:
    """The writer stops reading as soon as the values exceed a limit, and then says why."""
    assert writer.stdin is not None
    for chunk in chunks:
        try:
            writer.stdin.write(chunk)
        except OSError:
            break
    with contextlib.suppress(OSError):
        writer.stdin.close()
