"""Read the history for a resend, in a thread."""

from collections.abc import AsyncGenerator, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.resend.waiting import StoppedError, Waits
from gateway.broker.store.admin.history_files import why_not_other_folder
from gateway.common.util.threads import in_thread

BATCH_BYTES: Final = 1 << 20
_MESSAGE_BYTES: Final = 500  # RAM of a message, without its content


async def messages_of(reading: Iterable[StoredMessage], waits: Waits) -> AsyncGenerator[StoredMessage]:
    """Raises StoppedError."""
    messages = iter(reading)
    try:
        while batch := await in_thread(partial(_next_batch, messages)):
            for stored in batch:
                yield stored
            await waits.pause()
    except OSError as error:
        raise StoppedError(f"{error.filename or 'the history'} cannot be read: {error.strerror}") from error


async def require_other_folder(folder: Path, data_dir: Path) -> None:
    """Raise StoppedError unless the broker, whose user and sandbox may differ from the caller's, can read it."""
    if why := await in_thread(partial(why_not_other_folder, folder, data_dir)):
        raise StoppedError(f"for the broker's process, {why}")


def _next_batch(messages: Iterator[StoredMessage]) -> list[StoredMessage]:
    batch, size = [], 0
    for stored in messages:
        batch.append(stored)
        size += _MESSAGE_BYTES + stored.message.size
        if size >= BATCH_BYTES:
            break
    return batch
