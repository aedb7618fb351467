"""Describe the public interface, one item per line, as ``NAME`` or ``NAME = DETAIL``.

``python -m tests.compat.interface`` writes interface.txt from the latest release.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.compat.release import LATEST, extract
from tests.support.process.harness import REPO

PINNED = Path(__file__).with_name("interface.txt")


def describe(root: Path, project: Path, released: Path) -> str:
    """Run the probes in a process that imports the code in ``root``. ``project`` holds its pyproject.toml."""
    env = {name: value for name, value in os.environ.items() if not name.startswith("FOREBAY_")}
    env["PYTHONPATH"] = os.pathsep.join([str(root), str(REPO)])
    with tempfile.TemporaryDirectory() as folder:
        line = [sys.executable, "-m", "tests.compat.probes", project, released]
        return subprocess.run(line, cwd=folder, env=env, stdout=subprocess.PIPE, text=True, check=True).stdout


def broken(pinned: str, current: str) -> list[str]:
    """List the recorded interface lines that the current code no longer satisfies."""
    found: dict[str, set[str]] = {}
    for line in current.splitlines():
        name, _, detail = line.partition(" = ")
        found.setdefault(name, set()).add(detail)

    def holds(line: str) -> bool:
        name, _, detail = line.partition(" = ")
        if name not in found:
            return False
        if name.endswith(" requires"):  # a new required argument breaks callers; one fewer does not
            return all(set(now.split()) <= set(detail.split()) for now in found[name])
        return detail in ("", "null", *found[name]) or found[name] == {"null"}  # null: no value on this machine

    return [line for line in pinned.splitlines() if not holds(line)]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        source = extract(Path(temporary), LATEST)
        PINNED.write_text(describe(source, source, source))
