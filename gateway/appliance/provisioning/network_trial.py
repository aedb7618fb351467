"""A host or network change that is reverted unless it is confirmed.

The previous files are saved durably before the change is written, and every boot reverts an open trial, so a power
cut cannot make an unconfirmed change permanent. Functions raise OSError.
"""

import json
import secrets
import time
from pathlib import Path
from typing import Final, TypedDict, cast

from gateway.appliance.provisioning.host import Host, Ports, read_files, restore_files, write_host
from gateway.appliance.provisioning.network import CardError
from gateway.common.status.appliance import NetworkTrial
from gateway.common.util.files import PUBLIC, locked, remove_durably, replace_durably

FILE: Final = "network-trial.json"


class _Stored(TypedDict):
    id: str
    previous: dict[str, str | None]
    seconds: int
    deadline: float | None  # monotonic time; None until the change is in effect


def begin(folder: Path, host: Host, ports: Ports, seconds: int) -> str:
    """Write the new settings as a trial (a change that reverts unless confirmed), and return its ID. Raises CardError
    if another trial is open.
    """
    with locked(folder / FILE, PUBLIC):
        if _read(folder) is not None:
            raise CardError("an earlier network change is not confirmed yet: confirm it, or wait until it is reverted")
        trial = secrets.token_hex(8)
        _write(folder, {"id": trial, "previous": read_files(folder), "seconds": seconds, "deadline": None})
        write_host(folder, host, ports)
    return trial


def mark_in_effect(folder: Path) -> None:
    """Start the countdown for confirming the change. Before this call, a confirmation could have arrived over the old
    network.
    """
    with locked(folder / FILE, PUBLIC):
        if (trial := _read(folder)) is not None:
            _write(folder, {**trial, "deadline": time.monotonic() + trial["seconds"]})


def pending(folder: Path) -> NetworkTrial | None:
    """Describe the network change that awaits confirmation."""
    trial = _read(folder)
    if trial is None:
        return None
    left = trial["seconds"] if trial["deadline"] is None else max(0, trial["deadline"] - time.monotonic())
    return {"id": trial["id"], "in_effect": trial["deadline"] is not None, "revert_in_s": left}


def confirm(folder: Path, trial_id: str) -> None:
    """Confirm the pending network change so that it is kept; the ID "" matches any change. Raises CardError."""
    with locked(folder / FILE, PUBLIC):
        trial = _read(folder)
        if trial is None or trial_id not in ("", trial["id"]):
            raise CardError("there is no such network change to confirm: it was confirmed or reverted")
        if trial["deadline"] is None:
            raise CardError("the network change is not in effect yet: try again in a few seconds")
        remove_durably(folder / FILE)


def revert(folder: Path, trial_id: str = "") -> bool:
    """Restore the previous network files, and return whether the change was still unconfirmed."""
    if not (folder / FILE).exists():
        return False
    with locked(folder / FILE, PUBLIC):
        trial = _read(folder)
        if trial is None or trial_id not in ("", trial["id"]):
            return False
        restore_files(folder, trial["previous"])
        remove_durably(folder / FILE)
    return True


def _read(folder: Path) -> _Stored | None:
    try:
        return cast(_Stored, dict(json.loads((folder / FILE).read_bytes())))
    except FileNotFoundError, ValueError, TypeError:  # if it is damaged, there is nothing to go back to
        return None


def _write(folder: Path, trial: _Stored) -> None:
    replace_durably(folder / FILE, json.dumps(trial).encode(), 0o600)
