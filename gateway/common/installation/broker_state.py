"""Read how the broker's service on an appliance last started or ended. The image's ``note-broker`` writes the file."""

from pathlib import Path
from typing import Final

from gateway.common.util.files import text_or_empty

FILE: Final = "run/forebay-broker"
READY: Final = "ready"
MANAGEMENT_ONLY: Final = "management only"  # the broker cannot start
STOPPED: Final = "stopped"  # on purpose


def read(root: Path) -> str:
    """Return one of the constants, systemd's word for a failure such as "watchdog", or "" before the first start."""
    return text_or_empty(root / FILE)
