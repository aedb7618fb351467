"""How far the last rescue has come. It outlasts a success too, since the caller may lose power and ask again."""

import json
from dataclasses import dataclass, field
from typing import Final

PROGRESS_KEY: Final = "resend rescue"


@dataclass
class RescueProgress:
    positions: dict[str, int] = field(default_factory=dict)  # by queue: the twin's offset of the last copied message
    last_offset: int = 0  # this and the fingerprint of that message identify the twin
    last_fingerprint: str = ""
    copies_first: int = 0  # the copies lie between these offsets of the rescuer's own log
    copies_end: int = 0

    def reset(self) -> None:
        vars(self).update(vars(RescueProgress()))

    def note_copy(self, queue: str, offset: int, fingerprint: str, copy_offset: int) -> None:
        self.positions[queue] = offset
        if offset > self.last_offset:
            self.last_offset, self.last_fingerprint = offset, fingerprint
        self.copies_first = self.copies_first or copy_offset
        self.copies_end = copy_offset + 1

    def pack(self) -> bytes:
        return json.dumps(vars(self)).encode()


def unpack_progress(data: bytes) -> RescueProgress:
    try:
        return RescueProgress(**json.loads(data))
    except ValueError, TypeError:
        return RescueProgress()
