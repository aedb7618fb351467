"""Start Sparkplug devices as processes, and wait until the gateway has seen them."""

import os
from pathlib import Path

from gateway.broker_access.control_client import ask
from tests.support.process.harness import REPO, Broker, gateway_root

SYSTEM_TESTS = Path(__file__).parents[1]
TIMEOUT_S = 90.0


def environment() -> dict[str, str]:
    path = os.pathsep.join([str(gateway_root()), str(REPO)])
    return {**os.environ, "PYTHONPATH": path, "PYTHONUNBUFFERED": "1", "COLUMNS": "200"}


def online(broker: Broker) -> set[str]:
    """Return the nodes that are connected and have sent a birth."""
    rows = ask(broker.data_dir / "control.sock", {"cmd": "sparkplug_nodes"})
    return {row["node"] for row in rows if row["connected"] and row["born"]}
