"""Receive until the broker reports an empty queue, since silence may only mean a busy machine."""

import time
from collections.abc import Iterator
from typing import Final

from gateway.broker_access.control_client import ask
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import Packet
from tests.support.process.harness import Broker

PATIENCE_S: Final = 60.0  # without a packet, while the broker still has something
_LOOK_S: Final = 0.2


def until_settled(broker: Broker, wire: Wire, client_id: str) -> Iterator[Packet]:
    """Yield packets until this session has nothing queued or unacknowledged, or the broker stalls.

    The caller acknowledges them.
    """
    give_up = time.monotonic() + PATIENCE_S
    over = False
    while True:
        try:
            packet = wire.read_packet(_LOOK_S)
        except TimeoutError:
            if over or time.monotonic() > give_up:
                return
            over = not _left(broker, client_id)  # then one more look: it may have been sent just before
            continue
        if packet is None:
            return
        over, give_up = False, time.monotonic() + PATIENCE_S
        yield packet


def _left(broker: Broker, client_id: str) -> int:
    row = ask(broker.data_dir / "control.sock", {"cmd": "session", "client_id": client_id})
    return int(row["queue_messages"]) + int(row["inflight"])
