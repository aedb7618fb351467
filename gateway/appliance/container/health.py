"""The container's health check: exit with 0 if the broker answers and can write to its disk."""

import sys

from gateway.appliance.container import paths
from gateway.broker_access.control_client import ask
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError


def main() -> int:
    try:
        status = ask(paths.DATA / "control.sock", commands.status.call())
        fault = status["read_only"] or status["store"]["error"]
    except (NoBrokerError, RefusedError) as error:
        fault = str(error)
    print(fault or "healthy")
    return 1 if fault else 0


if __name__ == "__main__":
    sys.exit(main())
