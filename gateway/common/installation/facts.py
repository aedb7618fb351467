"""Read the image's identity, and the state of the disk and the data partition as detected by the initrd."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Final, final

CARD_ERRORS: Final = "card-errors.txt"  # in the data folder: what provisioning could not apply, one error per line
PATH: Final = Path("/run/forebay-boot.env")
ABOUT: Final = Path("/usr/lib/forebay/image.json")
OK: Final = "ok"
REPAIRED: Final = "repaired"


@final
@dataclass(frozen=True, slots=True)
class Facts:
    """The boot state that the initrd detected. Devices are paths, ``slot`` is "a" or "b", and ``data_state`` is a
    constant above or "absent".
    """

    disk: str
    slot: str
    boot: str
    root_a: str
    root_b: str
    settings: str
    data: str
    data_state: str
    data_reason: str

    @property
    def is_writable(self) -> bool:
        """Return whether writes to the data partition survive a reboot."""
        return self.data_state in (OK, REPAIRED)


def parse(text: str) -> Facts:
    """Parse the initrd's boot state. Raises ValueError with the missing keys."""
    found = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
    names = {name: name.upper() for name in Facts.__dataclass_fields__}
    missing = [key for key in names.values() if key not in found]
    if missing:
        raise ValueError(f"{', '.join(missing)}: missing")
    return Facts(**{name: found[key].strip().strip('"') for name, key in names.items()})


def read(path: Path = PATH) -> Facts | None:
    """Read the boot state, or return None on a machine that was not booted from an image. Raises ValueError."""
    try:
        return parse(path.read_text())
    except FileNotFoundError:
        return None


def volatile_reason(path: Path = PATH) -> str:
    """Return why writes will not survive a reboot; "" if they will, or if this is not an appliance."""
    try:
        found = read(path)
    except OSError, ValueError:
        return ""
    return "" if found is None or found.is_writable else f"data partition {found.data}: {found.data_reason}"


def about(path: Path = ABOUT) -> dict[str, str]:
    """Return the image's metadata; empty if this is not an appliance."""
    try:
        found = json.loads(path.read_text())
    except OSError, ValueError:
        return {}
    return found if isinstance(found, dict) else {}
