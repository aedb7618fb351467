"""The files through which the rest of the gateway learns of a standby pair. Paths are relative to the root."""

import json
from pathlib import Path
from typing import Final

from gateway.common.status.pair import PairStatus

RUNTIME: Final = "run/forebay-pair"  # exists only on a box of a pair
STATUS: Final = f"{RUNTIME}/status.json"
SERVING: Final = f"{RUNTIME}/serving"  # exists while this box has the gateway's settings and data
SWITCH: Final = f"{RUNTIME}/switch"  # root creates it to ask the active box to hand over
UNSETTLED: Final = f"{RUNTIME}/unsettled"  # exists while the other box runs an older version, or one on trial
UNSETTLED_MINUTES: Final = 10  # of silence, after which that box counts as failed rather than as rebooting
FAILURE: Final = f"{RUNTIME}/failure"  # root writes there why the broker has failed
FIREWALL_RULES: Final = f"{RUNTIME}/firewall"
ROOT: Final = Path("/")
FAILURE_CHARS: Final = 400  # a reason has to fit into a heartbeat


def is_member(root: Path = ROOT) -> bool:
    return (root / RUNTIME).is_dir()


def is_standby(root: Path = ROOT) -> bool:
    return is_member(root) and not (root / SERVING).exists()


def read_status(root: Path = ROOT) -> PairStatus | None:
    """Return None on a single gateway, and on a box whose pair service has not started."""
    try:
        status: PairStatus = json.loads((root / STATUS).read_bytes())
    except FileNotFoundError:
        return None
    return status


def note_failure(reason: str, root: Path = ROOT) -> None:
    """Have the other box take over, if it is in a better state."""
    (root / FAILURE).write_text(reason[:FAILURE_CHARS])
