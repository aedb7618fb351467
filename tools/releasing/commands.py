"""Run a step of a release, with its messages visible in the job's log."""

import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from gateway.appliance.image.plan import BuildError
from tools.releasing.contents import ROOT


def run(*command: str | Path, env: Mapping[str, str] | None = None, cwd: Path = ROOT) -> None:
    """Raises BuildError."""
    words = [str(word) for word in command]
    status = subprocess.run(words, env=env, cwd=cwd, stdout=sys.stderr, check=False).returncode
    if status:
        raise BuildError(f"{' '.join(words[:6])} ...: exit status {status}")


def tell(line: str) -> None:
    print(f"release: {line}", file=sys.stderr, flush=True)
