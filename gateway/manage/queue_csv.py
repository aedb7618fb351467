"""Convert a queue's exported messages to CSV."""

import base64
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path

from gateway.collect.value_table import HEADER, Entry, ValueTable
from gateway.manage.message_rows import QueuedRow
from gateway.store.admin.stored_births import stored_births


def csv_lines(rows: Iterable[QueuedRow], database: Path) -> Iterator[bytes]:
    """Yield the header and the rows. Births that are not in the queue come from the store. Raises QueueError."""
    yield HEADER
    table = ValueTable()
    births: deque[tuple[int, str, bytes, int]] | None = None
    for row in rows:
        position, topic, arrived = row["position"], row["topic"], row.get("arrived")
        if births is None and topic.startswith("spBv1.0/"):
            births = deque(stored_births(database))
        while births and births[0][0] <= position:
            offset, name, payload, received = births.popleft()
            if (offset, name) != (position, topic):
                table.learn(name, payload, received)
        payload = row["payload"].encode() if "payload" in row else base64.b64decode(row["payload_base64"])
        late = ["forebay-late", "1"] in row.get("properties", {}).get("user_properties", ())
        yield from table.lines(Entry(topic, payload, arrived, arrived, row.get("clock"), str(position), late))
