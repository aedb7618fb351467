"""What an OPC UA input remembers about its tags. It has a file of its own, apart from ``saved``."""

import contextlib
import dataclasses
import json
from pathlib import Path
from typing import final


@final
@dataclasses.dataclass
class Notes:
    server: str = ""  # the address to which the rest belongs
    namespace_uris: dict[str, str] = dataclasses.field(default_factory=dict)  # by the address of a tag with ns=
    marked_bad_at: int = 0  # the time of the bad values that stand for a lost server, until they are superseded
    frozen_times: dict[str, int] = dataclasses.field(default_factory=dict)  # the source time that stood still, by tag


def load(path: Path, server: str) -> Notes:
    """Return empty notes if the file is missing, damaged, or about another server."""
    with contextlib.suppress(OSError, ValueError, TypeError):
        notes = Notes(**json.loads(path.read_bytes()))
        is_well_typed = all(type(value) is type(getattr(Notes(), name)) for name, value in vars(notes).items())
        if notes.server == server and is_well_typed:
            return notes
    return Notes(server)
