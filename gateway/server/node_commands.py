"""The control commands for Sparkplug nodes. They raise CommandError and BridgeError."""

from collections.abc import Iterator
from typing import Any

from gateway.net.connection import Turn
from gateway.net.control import CommandError
from gateway.services.nodes.bridge import Bridge
from gateway.status.sparkplug import NodeRow


def list_nodes(bridge: Bridge, turn: Turn, request: dict[str, Any]) -> Iterator[NodeRow]:
    return bridge.nodes()


def values(bridge: Bridge, turn: Turn, request: dict[str, Any]) -> dict[str, Any]:
    after = request.get("after", 0)
    return bridge.values(_node_of(request), after if type(after) is int else 0, turn.now())


def rebirth(bridge: Bridge, turn: Turn, request: dict[str, Any]) -> bool:
    bridge.rebirth(_node_of(request), turn.now())
    turn.touch()
    return True


def write(bridge: Bridge, turn: Turn, request: dict[str, Any]) -> bool:
    bridge.write(_node_of(request), request.get("metric"), request.get("datatype"), request.get("value"), turn.now())
    turn.touch()
    return True


def _node_of(request: dict[str, Any]) -> str:
    node = request.get("node")
    if not isinstance(node, str):
        raise CommandError(f"{request['cmd']} needs a node")
    return node
