"""Read the stored Sparkplug births, whether or not the gateway is running."""

from contextlib import suppress
from pathlib import Path

from gateway.core.model.record_format import Corrupt, Reader
from gateway.core.sparkplug.births import KEY
from gateway.store.admin.report_reader import read_rows


def stored_births(database: Path) -> list[tuple[int, str, bytes, int]]:
    """Return the log offset, topic, payload and arrival time of each intact birth, oldest first. Raises StoreError."""
    births = []
    for key, data in read_rows(database, KEY).bridge:
        offset, _, topic = key.removeprefix(KEY).partition(" ")
        if offset.isdecimal():
            with suppress(Corrupt):
                reader = Reader(data)
                received = reader.u64()
                births.append((int(offset), topic, data[reader.at :], received))
    return sorted(births, key=lambda birth: (birth[0], birth[1].count("/")))  # nodes sort before their devices
