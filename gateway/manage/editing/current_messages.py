"""Ask a running broker for the last message of each topic. That needs neither the history nor a payload reader."""

import base64
import contextlib
from itertools import batched
from typing import Final

from gateway.broker.core.model.message import Message
from gateway.broker.history.stored_message import StoredMessage
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.manage.gateway import Gateway

FILTERS_ASKED_MAX: Final = 50  # in one request


def current_messages(gateway: Gateway, filters: list[str]) -> list[StoredMessage]:
    """Return the retained messages, samples and births of a running broker."""
    found = []
    with contextlib.suppress(NoBrokerError, RefusedError):
        for one in (one for some in batches(filters) for one in gateway.ask(commands.current_messages, filters=some)):
            message = Message(one["topic"].encode(), base64.b64decode(one["payload"]), 1, False)
            message.offset, message.ingested_utc = one["offset"], one["arrived"]
            found.append(StoredMessage(message, one["arrived"], "", [], [], []))
    return found


def batches(filters: list[str]) -> list[list[str]]:
    return [list(some) for some in batched(filters, FILTERS_ASKED_MAX, strict=False)]
