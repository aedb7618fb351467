"""What an OPC UA input needs to resume its session after a restart."""

import contextlib
import dataclasses
import json
from pathlib import Path
from typing import final

from gateway.common.util.files import replace
from gateway.connectors.inputs.opcua.notes import Notes


@final
@dataclasses.dataclass
class Saved:
    """Times are in UTC ms, by the server's clock."""

    peer: str = ""  # the address and the login to which the rest belongs
    started: int = 0  # the start of the server's run to which the ids belong
    token: str = ""  # of the session
    nonce: str = ""
    session_ms: int = 0
    subscription: int = 0
    is_new: bool = False  # the time before the subscription is not accounted for yet
    retransmits: bool = False  # the server keeps a notification until it is acknowledged
    items: dict[str, list[int]] = dataclasses.field(default_factory=dict)  # handle, id, queue size and sampling in ms
    first_handle: int = 0  # random, so that another client's values cannot pass for those of these items
    handles: int = 0  # the next one
    complete_to: int = 0  # every earlier value was published, or is in a recorded gap
    clock_offset: int = 0  # the gateway's time minus the server's, at that moment


def load(path: Path) -> Saved | None:
    """Return None if the file is damaged."""
    try:
        saved = Saved(**json.loads(path.read_bytes()))
    except FileNotFoundError:
        return Saved()
    except OSError, ValueError, TypeError:
        return None
    return saved if all(type(value) is type(getattr(Saved(), name)) for name, value in vars(saved).items()) else None


def save(path: Path, saved: Saved | Notes) -> None:
    """An input goes on without a disk. An older file only widens a gap."""
    with contextlib.suppress(OSError):
        replace(path, json.dumps(vars(saved)).encode())
