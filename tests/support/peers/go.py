"""Run Go to build peers. All get the same options, so that the standard library is compiled only once."""

import os
import subprocess
from pathlib import Path
from typing import Final

TIMEOUT_S: Final = 1200
WITHOUT_DEBUG_DATA: Final = "-gcflags=all=-dwarf=false -ldflags=-s"
UNOPTIMISED: Final = ("-gcflags=all=-dwarf=false -N -l", "-gcflags=std=-dwarf=false")  # the last match wins


def go(folder: Path | str, *words: str, **variables: str) -> str:
    """Return what the command prints. Raises SubprocessError, or OSError if Go is not installed."""
    flags = f"{os.environ.get('GOFLAGS', '')} {WITHOUT_DEBUG_DATA}"
    env = os.environ | {"GOFLAGS": flags, "GOGC": "400"} | variables  # the compiler collects its garbage less often
    env.setdefault("GOTOOLCHAIN", "auto")  # an older Go fetches the version that a peer asks for
    done = subprocess.run(
        ["go", *words], cwd=folder, env=env, capture_output=True, text=True, timeout=TIMEOUT_S, check=True
    )
    return done.stdout
