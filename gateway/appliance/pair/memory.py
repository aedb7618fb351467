"""What a box remembers of its pair from one boot to the next."""

import json
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.util.files import replace_durably

BLANK: Final = "blank"  # a file beside it, until a new box has erased its partition
_FILE: Final = "memory.json"


class Memory(NamedTuple):
    volume_id: str = ""  # the pair's identity; "" until it has a volume
    equal_at_ms: int = 0  # UTC: both disks have the messages that arrived earlier; 0 on a spare
    served_alone: bool = False
    peer_hostname: str = ""


def load(folder: Path) -> Memory:
    """A box without the file learns the pair's identity from the other box. Keys of later releases are ignored."""
    try:
        saved = json.loads((folder / _FILE).read_bytes())
        return Memory(**{key: saved[key] for key in Memory._fields if key in saved})
    except OSError, ValueError, TypeError:
        return Memory()


def save(folder: Path, memory: Memory) -> None:
    replace_durably(folder / _FILE, json.dumps(memory._asdict()).encode())
