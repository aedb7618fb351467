"""What the steps of a package's build share: the folders, the time stamp, and how a program is run."""

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
WORK: Final = ROOT / "build" / "deb"
PIP: Final = ("-m", "pip", "--quiet", "--disable-pip-version-check", "install", "--root-user-action=ignore")


def run(*command: str | Path, env: Mapping[str, str] | None = None) -> str:
    """Return the command's output, or exit if it fails. ``env`` is added to this process's environment."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(
            words, env={**os.environ, **(env or {})}, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False
        )
    except FileNotFoundError:
        sys.exit(f"deb: {words[0]}: not found: see docs/advanced/build-image.md")
    if done.returncode:
        sys.exit(f"deb: {' '.join(words[:6])} ...: exit status {done.returncode}")
    return done.stdout


def own_architecture() -> str:
    return run("dpkg", "--print-architecture").strip()


def epoch() -> str:
    """Return SOURCE_DATE_EPOCH, or else the time of the last commit."""
    if "SOURCE_DATE_EPOCH" in os.environ:
        return os.environ["SOURCE_DATE_EPOCH"]
    done = subprocess.run(["git", "log", "-1", "--format=%ct"], cwd=ROOT, capture_output=True, text=True, check=False)
    return done.stdout.strip() or "0"
