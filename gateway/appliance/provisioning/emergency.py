"""Emergency mode of an image: show the failure on the consoles, then reboot.

A version on trial is rolled back. A confirmed one boots again, because the failure may be temporary.
"""

import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from gateway.common.util.files import text_or_empty

AGAIN_S: Final = 600.0
SYSTEM: Final = "emergency mode"
_ERRORS: Final = 8  # lines of the journal
_CONSOLES: Final = Path("/sys/class/tty/console/active")


def reason(failed: Sequence[str]) -> str:
    """Return the reason for ``forebay update status``. ``failed`` lists the failed units."""
    return f"{SYSTEM}: {', '.join(failed)} failed" if failed else SYSTEM


def screen(why: str, errors: Sequence[str], minutes: float) -> str:
    """Return the text for the consoles."""
    lines = ["", f"Forebay cannot start: {why}"]
    lines += [f"  {line}" for line in errors]
    lines.append(
        f"The broker is not running. The gateway reboots in {minutes:.0f} minutes, or you can power-cycle it now."
    )
    return "".join(f"{line}\r\n" for line in [*lines, ""])


def failed_units() -> list[str]:
    """List the failed systemd units."""
    output = _output_of(["systemctl", "list-units", "--state=failed", "--plain", "--no-legend", "--full"])
    return [line.split()[0] for line in output.splitlines() if line.strip()]


def errors() -> list[str]:
    """Return the last errors of this boot from the journal."""
    return _output_of(["journalctl", "-b", "-p", "err", "-n", str(_ERRORS), "-o", "cat", "--no-pager"]).splitlines()


def show(text: str, consoles: Path = _CONSOLES, devices: Path = Path("/dev")) -> None:
    """Write the text to the consoles that the kernel uses."""
    for name in text_or_empty(consoles).split() or ["console"]:
        # A screen that is not there must not hide what the others say.
        with suppress(OSError), (devices / name).open("wb", buffering=0) as console:
            console.write(text.encode())


def stay(
    show: Callable[[str], None],
    leave: Callable[[str], None],
    reboot: Callable[[], None],
    wait: Callable[[float], None] = time.sleep,
) -> None:
    """Run emergency mode. ``leave`` rolls back and reboots if this version is on trial."""
    why = reason(failed_units())
    show(screen(why, errors(), AGAIN_S / 60))
    leave(why)
    wait(AGAIN_S)
    reboot()


def _output_of(command: Sequence[str]) -> str:
    try:
        return subprocess.run(command, capture_output=True, text=True).stdout
    except OSError:
        return ""
