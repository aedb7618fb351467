"""Recognise a client that uses the wrong port by the first bytes that it sends."""

from typing import Final

MQTT: Final = "plain MQTT"
HTTP: Final = "HTTP or WebSocket"
_STARTS: Final[list[tuple[str, tuple[bytes, ...]]]] = [
    (MQTT, (b"\x10",)),
    ("TLS", (b"\x16",)),
    (HTTP, (b"GET ", b"HEAD ", b"POST ", b"PUT ", b"DELETE ", b"OPTIONS ", b"CONNECT ", b"PRI * ")),
    ("the PROXY protocol", (b"PROXY ", b"\r\n\r\n\0\r\nQUIT")),
    ("SSH", (b"SSH-",)),
]


def protocol_of(start: bytes) -> str:
    """Return the name of the protocol that begins with these bytes, or ""."""
    for name, prefixes in _STARTS:
        if start.startswith(prefixes):
            return name
    return ""
