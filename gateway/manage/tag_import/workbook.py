"""Get the sheets of an xlsx workbook as text.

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
    safe_path = [] if sys.path[0] in ("", os.getcwd()) else ["-P"]  # find the package as this process did
    command = [sys.executable, *safe_path, "-m", f"{__package__}.workbook_process"]
    try:
        done = subprocess.run(command, input=data, capture_output=True, timeout=_SECONDS_MAX, check=False)
    except subprocess.TimeoutExpired:
        raise _refused(f"it takes more than {_SECONDS_MAX} s") from None
    except OSError as error:
        raise _refused(str(error)) from None
    if done.returncode:
        last_line = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise _refused(last_line[:200] or f"its reader ended with the code {done.returncode}")
    sheets: dict[str, str] = json.loads(done.stdout)
    return sheets


def _refused(cause: str) -> TagError:
    return TagError(f"the workbook cannot be read: {cause}; save its sheet as CSV")
