"""Test a connection to a PLC or a database in a process of its own, which loads the library and may hang."""

import json
import subprocess
from typing import Any


def result_of(command: list[str], job: bytes, limit_s: float) -> Any:
    """Return the JSON object that the process prints. If it fails, the object has only ``error``."""
    try:
        done = subprocess.run(command, input=job, capture_output=True, timeout=limit_s, check=False)
    except subprocess.TimeoutExpired:
        return {"error": f"no result within {limit_s:.0f} s"}
    if done.returncode:
        last = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        return {"error": f"the test ended with status {done.returncode}: {last or 'probably for lack of memory'}"}
    return json.loads(done.stdout)
