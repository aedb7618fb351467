"""Decode and encode a host's STATE payload: JSON in Sparkplug 3.0, the text ONLINE or OFFLINE in 2.2.

Decoding is lenient but never guesses: ``online`` must be a JSON boolean and ``timestamp`` a JSON number
[tck-id-message-flow-edge-node-birth-publish-phid-wait-online].
"""

import json
from dataclasses import dataclass
from typing import Final, final

_PAYLOAD_BYTES_MAX: Final = 4096
_WORDS: Final = {b"ONLINE": True, b"OFFLINE": False}


class StateError(ValueError):
    """The payload is not a valid STATE."""


@final
@dataclass(frozen=True, slots=True)
class State:
    """A host's state. ``timestamp`` is UTC ms, or None for Sparkplug 2.2, which has none."""

    online: bool
    timestamp: int | None

    def follows(self, last: State | None) -> bool:
        """Tell whether this STATE is not older than ``last``; the first STATE is always valid
        [tck-id-...-phid-wait-timestamp].
        """
        if last is None or last.timestamp is None or self.timestamp is None:
            return True
        return self.timestamp >= last.timestamp


def decode(payload: bytes, *, legacy: bool = False) -> State | None:
    """Decode a STATE, or return None for an empty payload, which clears the retained message. Raises StateError.

    With ``legacy`` (a ``STATE/HOST`` topic), the ONLINE and OFFLINE of Sparkplug 2.2 are accepted too, since migrating
    hosts send either format.
    """
    if not payload:
        return None
    if len(payload) > _PAYLOAD_BYTES_MAX:
        raise StateError(f"{len(payload)} bytes")
    if legacy and (word := _WORDS.get(payload.strip().upper())) is not None:
        return State(word, None)
    try:
        found = json.loads(payload)
    except ValueError, RecursionError:
        raise StateError("neither JSON nor a Sparkplug 2.2 state" if legacy else "not JSON") from None
    if not isinstance(found, dict):
        raise StateError("not a JSON object")
    online, timestamp = found.get("online"), found.get("timestamp")
    if not isinstance(online, bool):
        raise StateError("'online' is not true or false")
    if isinstance(timestamp, float) and timestamp.is_integer():
        timestamp = int(timestamp)
    if not isinstance(timestamp, int) or isinstance(timestamp, bool) or timestamp < 0:
        raise StateError("'timestamp' is not a count of milliseconds")
    return State(online, timestamp)


def decode_or_none(payload: bytes, *, legacy: bool = False) -> State | None:
    """Like ``decode``, but return None for an invalid payload too."""
    try:
        return decode(payload, legacy=legacy)
    except StateError:
        return None


def encode(state: State) -> bytes:
    """Encode a STATE as JSON, or as the ONLINE or OFFLINE of Sparkplug 2.2 if it has no timestamp."""
    if state.timestamp is None:
        return b"ONLINE" if state.online else b"OFFLINE"
    return json.dumps({"online": state.online, "timestamp": state.timestamp}, separators=(",", ":")).encode()
