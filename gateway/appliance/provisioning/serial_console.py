"""Decide which serial port, if any, gets the console. A serial port belongs to the plant unless the card asks for it.

The card's choice is stored, so that the console can still show why a later edit of the card is invalid. A gateway
without a stored choice keeps the console that it had. A port that an input uses never gets the console.
"""

import contextlib
import os
import re
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final
lazy import termios  # a card is also checked on Windows

from gateway.appliance.provisioning.host import HOSTNAME
from gateway.appliance.provisioning.network import CardError
from gateway.common.settings import earlier_toml
from gateway.common.settings.plc.protocols import parse_address
from gateway.common.util import toml_file
from gateway.common.util.files import make_folder, replace_durably, text_or_empty

KEY: Final = "serial_console"
OFF: Final = "off"  # forebay-serial-console.service knows this word and the file
USUAL_PORT: Final = "usual"  # of the board
_FILE: Final = "serial-console"
_PORT: Final = r"tty(?:S|AMA|USB|ACM)[0-9]{1,3}"


def parse_choice(value: object) -> str:
    """Parse the card's key into OFF, USUAL_PORT or a port's name. Raises CardError."""
    if isinstance(value, bool):
        return USUAL_PORT if value else OFF
    if isinstance(value, str) and (found := re.fullmatch(f"(?:/dev/)?({_PORT})", value)):
        return found[1]
    raise CardError(f'{KEY} = {value!r}: expected true or false without quotes, or a port such as "ttyS1"')


def store(own: Path, choice: str, omitted: Collection[str]) -> None:
    """Store the card's choice, which is "" if the card has no valid one. Raises OSError.

    ``omitted`` has the keys that the card certainly lacks. Call this before a new gateway gets its host name.
    """
    stored = text_or_empty(own / _FILE)
    is_new = not (own / HOSTNAME).exists()
    if not choice and (is_new or (stored and KEY in omitted)):
        choice = OFF
    if choice and choice != stored:
        make_folder(own)
        replace_durably(own / _FILE, f"{choice}\n".encode(), 0o644)


def wanted_ports(own: Path, usual: Sequence[str], command_line: str) -> list[str]:
    """Return the names of the ports to try. A serial console on the kernel's command line is a request too."""
    stored = text_or_empty(own / _FILE)
    if stored not in ("", OFF, USUAL_PORT):
        return [stored]
    of_kernel = re.findall(f"console=({_PORT})", command_line)
    return of_kernel or ([] if stored == OFF else list(usual))


def is_used_by_input(port: Path, settings: Path) -> bool:
    """Tell whether an input names the port. Only the addresses are read, so other settings may be invalid."""
    try:
        inputs = toml_file.load(earlier_toml.brought_forward(settings.read_bytes())).get("input", [])
    except OSError, ValueError:
        return False
    for row in inputs if isinstance(inputs, list) else []:
        with contextlib.suppress(ValueError, KeyError, TypeError, AttributeError):
            address = parse_address(row["address"])
            if address.is_serial and Path(address.path).resolve() == port.resolve():
                return True
    return False


def open_first(ports: Sequence[Path], settings: Path) -> tuple[Path, int] | None:
    """Open the first of the ports that exists and is free, and return it with its descriptor."""
    for port in ports:
        if not is_used_by_input(port, settings) and (descriptor := _open(port)) is not None:
            return port, descriptor
    return None


def _open(port: Path) -> int | None:
    """Set the port up for a terminal with 115200 baud, 8N1. A PC has /dev/ttyS0 even without the hardware."""
    try:
        # The end of a process hangs up its controlling terminal, also for an input that has just opened the port.
        descriptor = os.open(port, os.O_RDWR | os.O_NOCTTY | os.O_NONBLOCK)
    except OSError:
        return None
    try:
        *_, characters = termios.tcgetattr(descriptor)
        reading, writing = termios.ICRNL, termios.OPOST | termios.ONLCR
        line = termios.CS8 | termios.CREAD | termios.CLOCAL
        editing = termios.ICANON | termios.ECHO | termios.ECHOE | termios.ECHOK
        speed = termios.B115200
        termios.tcsetattr(descriptor, termios.TCSANOW, [reading, writing, line, editing, speed, speed, characters])
    except termios.error:
        os.close(descriptor)
        return None
    os.set_blocking(descriptor, True)
    return descriptor
