"""Helpers for the tests of the Sparkplug replay."""

from typing import Any

from gateway.manage.control import ask
from tests.harness import Broker


def control(gateway: Broker, command: str, **arguments: object) -> Any:
    """Ask a running gateway through its control socket."""
    return ask(gateway.data_dir / "control.sock", {"cmd": command, **arguments}, 60)
