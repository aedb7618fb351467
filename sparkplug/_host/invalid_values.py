"""Keep a birth of which only some values are invalid. Without it, the host could read nothing of that source."""

from sparkplug._codec.decoder import Reader, parse
from sparkplug.model import PayloadError
from sparkplug.payload import ITEMS_MAX


def as_null(data: bytes) -> tuple[bytes, list[str]]:
    """Return the payload with null for each metric that cannot be decoded, and the reasons. Raises PayloadError."""
    message, faults = parse(data), []
    for metric in message.metrics[:ITEMS_MAX]:
        try:
            Reader(None, ITEMS_MAX, False).metrics([metric], {})
        except PayloadError as error:
            faults.append(str(error))
            metric.ClearField("value")
            metric.is_null = True
    return message.SerializeToString(), faults
