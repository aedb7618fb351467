"""Fill the history of a running gateway, for the rigs that must pass with a store that is full of it."""

import json
import random

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire

ARCHIVE = "archive"
TOPIC = "$archive/filler"  # no wildcard subscription of a rig matches it
MESSAGES_MAX = 100_000


def declaring(*client_ids):
    """Return the setting that gives these sessions a history, and the one that ``fill_history`` uses.

    A kept queue would take the filler too, so each session queues only what it subscribes to.
    """
    keys = f"topics = [{json.dumps(TOPIC)}], keep_queue = false"
    rows = (f"{{ name = {json.dumps(name)}, {keys} }}" for name in (ARCHIVE, *client_ids))
    return {"collector": f"[{', '.join(rows)}]"}


def history_of(broker):
    return ask(broker.data_dir / "control.sock", {"cmd": "history"})


def fill_history(broker, message_bytes):
    """Deliver incompressible messages until the history deletes its oldest ones. Return its size."""
    chance = random.Random(1)
    with (
        Wire.connect(broker.port, ARCHIVE, clean=False, timeout=60) as archive,
        Wire.connect(broker.port, "filler", timeout=60) as filler,
    ):
        archive.subscribe(TOPIC, qos=1)
        for _ in range(MESSAGES_MAX):
            filler.publish(TOPIC, chance.randbytes(message_bytes), 1)
            archive.take(1)
            filler.wait_for(mqtt.PUBACK)
            if (history := history_of(broker))["limited_by"] in ("quota", "setting", "disk"):
                return history["bytes"]
    raise AssertionError(f"the history does not fill: {history}")
