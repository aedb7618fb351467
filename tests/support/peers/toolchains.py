"""The compilers and runtimes that the peers need. pom.xml, package.json and Cargo.toml declare the same versions."""

import functools
import re
import shutil
import subprocess
from typing import Final

C_STANDARD: Final = "-std=gnu23"
JAVA: Final = "25"
JAVAC: Final = ("javac", "--release", JAVA)
OLDEST: Final = {"cargo": "1.100", "go": "1.27", "java": JAVA, "javac": JAVA, "mvn": "3.10", "node": "26"}


def missing(*programs: str) -> str:
    """Return why one of these programs cannot be used, or "" if all can."""
    return next(filter(None, map(_fault_of, programs)), "")


def _fault_of(program: str) -> str:
    path = shutil.which(program)
    if path is None:
        return f"{program} {OLDEST[program]} is not installed" if program in OLDEST else f"{program} is not installed"
    return _too_old(program, path)


@functools.cache
def _too_old(program: str, path: str) -> str:
    if program == "cc":
        probe = subprocess.run([path, C_STANDARD, "-E", "-"], input=b"", capture_output=True, check=False)
        return f"cc does not know {C_STANDARD}" if probe.returncode else ""
    if program not in OLDEST:
        return ""
    option = "version" if program == "go" else "--version"
    shown = subprocess.run([path, option], capture_output=True, text=True, check=False).stdout
    found = re.search(r"\d+(\.\d+)*", shown)
    if found and _numbers(found[0]) >= _numbers(OLDEST[program]):
        return ""
    return f"{program} {OLDEST[program]} or newer is needed, and {path} is {found[0] if found else 'unknown'}"


def _numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]
