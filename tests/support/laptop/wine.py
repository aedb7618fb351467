"""A real Python for Windows under Wine, which runs a copy of this checkout. It is downloaded at its first use.

By hand: ``python -m tests.support.laptop.wine ARGUMENTS`` runs ``forebay ARGUMENTS``.
Wine 8 cannot give Python a Linux file as its output, so write ``| cat > FILE`` in place of ``> FILE``.
"""

import os
import shutil
import subprocess
import sys
import zlib
from pathlib import Path

from packaging.requirements import Requirement

from gateway.common.util.files import locked
from tests.support import older_python
from tests.support.peers.cache import CACHE
from tests.support.process.harness import REPO

PYTHON = older_python.VERSION
FOREBAY = ("-c", "from gateway.cli.main import main; main()")
_MARKERS = {
    "os_name": "nt",
    "sys_platform": "win32",
    "platform_system": "Windows",
    "platform_machine": "AMD64",
    "python_version": PYTHON,
    "python_full_version": f"{PYTHON}.0",
}


def windows_path(path):
    return "Z:" + str(path).replace("/", "\\")


class Windows:
    """A Windows 10 whose drive C: is in the folder ``prefix``. The language decides its code pages."""

    def __init__(self, prefix, language="pl_PL"):
        home = _installed_python()
        older_python.copy_source(prefix / "source")
        self.python = ["wine", str(home / "python.exe"), "-P"]
        self.env = {
            "PATH": os.environ["PATH"],
            "HOME": str(prefix),
            "LC_ALL": f"{language}.UTF-8",
            "LOCPATH": str(prefix / "locales"),
            "WINEPREFIX": str(prefix),
            "WINEDEBUG": "-all",
            # Off: the downloads of Mono and Gecko, and WMI, which Python can do without and which crashes Wine 8.
            "WINEDLLOVERRIDES": "mscoree,mshtml,wbemprox,winemenubuilder.exe,winedbg.exe=",
            "PYTHONPATH": windows_path(prefix / "source"),
            "PYTHONUTF8": "1",  # the default of Python 3.15
        }
        locale = prefix / "locales" / self.env["LC_ALL"]
        if not locale.exists():  # Wine goes by the locale's name, but the C library must find it
            shutil.copytree("/usr/lib/locale/C.utf8", locale)
            self._control("wine", "winecfg", "-v", "win10")
            self._control("wineserver", "--wait")
        _supply_random_numbers(prefix / "drive_c/windows/system32")

    def __enter__(self):
        """Keep Windows running between commands."""
        self._control("wineserver", "--persistent=120")
        self._control("wine", "cmd", "/c", "exit")  # starts its services, which would hold a command's pipes open
        return self

    def __exit__(self, *_):
        self._control("wineserver", "--kill")

    def run(self, *arguments, stdin=b""):
        """Run Python in the working directory, with its output redirected."""
        return subprocess.run([*self.python, *arguments], env=self.env, input=stdin, capture_output=True, check=False)

    def _control(self, *command):
        subprocess.run(
            command,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            check=True,
        )


def _supply_random_numbers(system32):
    """Libraries in Rust need a DLL that Wine 8 lacks. Link one that forwards its one function to an older name."""
    library = system32 / "bcryptprimitives.dll"
    if not library.exists():
        exports = library.with_suffix(".def")
        exports.write_text("EXPORTS\nProcessPrng = advapi32.SystemFunction036\n")
        subprocess.run(["ld", "-m", "i386pep", "--shared", "--entry=0", "-o", library, exports], check=True)


def _pins():
    """Return the pinned packages for Windows. pip would evaluate their markers for this system."""
    lines = (REPO / "requirements/run.txt").read_text().splitlines()
    pins = [Requirement(line.rstrip(" \\")) for line in lines if line[:1].isalnum()]
    return [f"{pin.name}{pin.specifier}" for pin in pins if pin.marker is None or pin.marker.evaluate(_MARKERS)]


def _installed_python():
    pins = _pins()
    home = CACHE / "windows" / f"python-{zlib.crc32(repr([PYTHON, pins]).encode()):08x}"
    home.parent.mkdir(parents=True, exist_ok=True)
    with locked(home):
        if not (home / "complete").exists():
            older_python.download(home, "win-64")
            older_python.install(home / "Lib/site-packages", "--platform", "win_amd64", *pins)
            (home / "complete").touch()
    return home


if __name__ == "__main__":
    windows = Windows(Path(os.environ.get("WINEPREFIX", CACHE / "windows" / "by-hand")))
    os.execvpe("wine", [*windows.python, *FOREBAY, *sys.argv[1:]], windows.env)
