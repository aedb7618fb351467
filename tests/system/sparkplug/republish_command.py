"""Run ``forebay sparkplug`` commands beside a gateway, and see whether ``republish`` has subscribed."""

import subprocess
import sys

from gateway.broker_access.control_client import ask
from tests.support.process.harness import Broker

CLIENT = "forebay-republish-Out-edge"


def command(*arguments: object) -> subprocess.Popen[bytes]:
    line = [sys.executable, "-m", "gateway", "sparkplug", *map(str, arguments), "--json"]
    return subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def subscribed(broker: Broker) -> bool:
    rows = ask(broker.data_dir / "control.sock", {"cmd": "sessions"})
    return any(row["client_id"] == CLIENT and row["subscriptions"] for row in rows)
