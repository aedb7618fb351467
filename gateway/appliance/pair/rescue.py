"""After a split, move the standby's messages into the queues of the active box.

An interrupted rescue is repeated, since the standby's disk is still as it was.
"""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from gateway.appliance.pair import channel, stores
from gateway.appliance.pair.channel import Channel
from gateway.appliance.pair.link import Ends
from gateway.appliance.provisioning.effects import Places
from gateway.common.system.impersonate import as_owner_of
from gateway.common.util.files import locked

VERB: Final = "rescue"
FOLDER: Final = "rescue"  # in the active box's data folder
_MARGIN_MS: Final = 60_000  # a message is dated before its commit, and a lost link is noticed late


def send(ends: Ends, data_dir: Path, equal_at_ms: int) -> int:
    """Return the number of messages once the active box has queued them durably. Raises OSError and RescueError."""
    since_ms = _since_ms(equal_at_ms)
    with as_owner_of(data_dir):
        with announcing_failure(ends, equal_at_ms):
            sizes = {name: (data_dir / name).stat().st_size for name in stores.files_to_rescue(data_dir, since_ms)}
        if not sizes:
            return 0
        with channel.request(ends, VERB, sizes=sizes, since_ms=since_ms) as active:
            active.receive()  # it has room
            for name in sizes:
                active.send_file(data_dir / name)
            return int(active.receive()["messages"])


@contextmanager
def announcing_failure(ends: Ends, equal_at_ms: int) -> Iterator[None]:
    """If the block cannot read this disk, the active box must still record that it lacks messages."""
    try:
        yield
    except Exception:
        with suppress(OSError):  # the next attempt repeats it
            channel.ask(ends, VERB, sizes={}, since_ms=_since_ms(equal_at_ms))
        raise


def _since_ms(equal_at_ms: int) -> int:
    return max(0, equal_at_ms - _MARGIN_MS)


def receive(places: Places, standby: Channel, request: dict[str, Any]) -> None:
    folder, sizes = places.data / FOLDER, request["sizes"]
    # An attempt that the standby has given up may still be running.
    with locked(places.own / "pair" / FOLDER), as_owner_of(places.data):
        remove_copy(places)
        stores.note_split(places.settings, request["since_ms"])
        if not sizes:  # from ``announcing_failure``
            standby.send()
            return
        try:
            stores.require_room(places.settings, sum(sizes.values()))
            standby.send()
            for name, size in sizes.items():
                path = folder / name
                if not path.resolve().is_relative_to(folder.resolve()):
                    raise OSError(f"{name}: not a file of a data folder")
                path.parent.mkdir(parents=True, exist_ok=True)
                standby.receive_file(path, size)
            messages = stores.deliver(places.settings, folder, request["since_ms"])
        finally:
            remove_copy(places)
    standby.send(messages=messages)


def remove_copy(places: Places) -> None:
    shutil.rmtree(places.data / FOLDER, ignore_errors=True)
