"""The queued messages of a session. Reading them bypasses the ACL, so it needs the admin role."""

import json
from collections.abc import Iterator
from itertools import chain, islice
from typing import Annotated, Any

from gateway.auth.tokens import ADMIN, OPERATOR
from gateway.manage.gateway import Gateway
from gateway.manage.message_rows import row_of
from gateway.manage.operation import CHUNK_BYTES, Download, Range, operation
from gateway.mqtt.packets import PUBLISH
from gateway.mqtt.properties import decode_properties
from gateway.store.admin.queue_reader import waiting


@operation("GET", "/queue", ADMIN, audited=True, slow=True)
def export(gateway: Gateway, client_id: str, count: Annotated[int, Range(1, 1 << 53)] | None = None) -> Download:
    """Download the oldest queued messages, or all, as JSON lines. They stay in the queue."""
    chunks = _chunks(islice(_rows(gateway, client_id), count))
    return Download("queue.jsonl", chain([next(chunks)], chunks))  # an unknown session fails here, not mid-stream


@operation("DELETE", "/queue", OPERATOR, control="discard")
def drop(gateway: Gateway, client_id: str) -> Any:
    """Delete an offline session's queued messages, and return their number."""
    return gateway.ask("discard", client_id=client_id)


def _rows(gateway: Gateway, client_id: str) -> Iterator[dict[str, Any]]:
    for found in waiting(gateway.data_dir / "forebay.db", client_id, lambda percent: gateway.progress(percent, "")):
        message, props = found.message, found.message.forwarded()
        properties = decode_properties(props, 0, len(props), PUBLISH)
        topic = message.topic.decode("utf-8", "replace")
        yield {"position": message.seq, **row_of(topic, found.qos, message.retain, message.payload, properties)}


def _chunks(rows: Iterator[dict[str, Any]]) -> Iterator[bytes]:
    """Yield whole lines in chunks; at least one chunk."""
    chunk = bytearray()
    for row in rows:
        chunk += json.dumps(row, ensure_ascii=False).encode() + b"\n"
        if len(chunk) >= CHUNK_BYTES:
            yield bytes(chunk)
            chunk.clear()
    yield bytes(chunk)
