"""Remember the open gaps that ``forebay report`` has shown this user. Their ids differ between gateways."""

import contextlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from gateway.common.status.report import GapRow

IDS_MAX: Final = 20_000


def recall() -> list[str]:
    """Return the ids, oldest first."""
    try:
        return _path().read_text(errors="replace").split()
    except OSError:
        return []


def remember(gaps: Iterable[GapRow]) -> None:
    """A user without a writable home folder has seen nothing."""
    known = recall()
    already = set(known)
    if new := [gap["id"] for gap in gaps if gap["open"] and gap["id"] not in already]:
        with contextlib.suppress(OSError):
            _path().parent.mkdir(parents=True, exist_ok=True)
            _path().write_text("\n".join([*known, *new][-IDS_MAX:]))


def _path() -> Path:
    return Path(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"), "forebay", "shown-gaps")
