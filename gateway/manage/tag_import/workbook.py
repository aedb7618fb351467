"""Get the sheets of an xlsx workbook as text, and write a workbook of text cells.

A small workbook can unpack to any size. So a process of its own reads it, with limits on memory and time.
"""

import json
import os
import subprocess
import sys
from typing import Final

from gateway.common.settings.plc.tag_table import TagError

_SECONDS_MAX: Final = 120  # enough for the largest tag table on a slow board


def is_workbook(data: bytes) -> bool:
    return data.startswith(b"PK\x03\x04")


def sheets_of(data: bytes) -> dict[str, str]:
    """Return each sheet by its name, with a line for each row and tabs between the cells. Raises TagError."""
    try:
        sheets: dict[str, str] = json.loads(_output_of("workbook_process", data))
    except TagError as error:
        raise TagError(
            f"the workbook cannot be read: {error}; save it as an Excel workbook (xlsx) with only the tags"
        ) from None
    return sheets


def of_text_cells(rows: list[list[str]]) -> bytes:
    """Return a workbook in which a spreadsheet takes no cell for a number, a date or a formula. Raises TagError."""
    return _output_of("workbook_writer", json.dumps(rows).encode())


def _output_of(module: str, data: bytes) -> bytes:
    safe_path = [] if sys.path[0] in ("", os.getcwd()) else ["-P"]  # find the package as this process did
    command = [sys.executable, *safe_path, "-m", f"{__package__}.{module}"]
    try:
        done = subprocess.run(command, input=data, capture_output=True, timeout=_SECONDS_MAX, check=False)
    except subprocess.TimeoutExpired:
        raise TagError(f"it takes more than {_SECONDS_MAX} s") from None
    except OSError as error:
        raise TagError(str(error)) from None
    if done.returncode:
        last_line = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise TagError(last_line[:200] or f"its process ended with the code {done.returncode}")
    return done.stdout
