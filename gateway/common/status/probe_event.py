"""What the broker reports about a device that is being probed."""

from typing import TypedDict


class ProbeEvent(TypedDict, total=False):
    """A probe's observation. All have the first three keys; a CONNECT adds the next six, a PUBLISH the last four."""

    kind: str
    at: int
    connection: int
    client_id: str
    version: int
    clean: bool
    keep_alive_s: int
    will_qos: int | None
    will: str | None  # base64
    topic: str
    qos: int
    dup: bool
    payload: str  # base64
