"""Publish a primary host's STATE for the local edge nodes, either mirrored from an uplink's broker or on the host's
behalf.
"""

from typing import final

from gateway.net.connection import Turn
from gateway.settings.groups.bridge import state_topics
from sparkplug import state


@final
class LocalState:
    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._said: dict[str, bool] = {}  # by host id

    @property
    def hosts(self) -> list[str]:
        return list(self._said)

    def say(self, host: str, online: bool, timestamp: int) -> None:
        """Publish a changed STATE for Sparkplug 3.0 and 2.2. Nodes ignore a timestamp older than the previous one."""
        if self._said.get(host) is online:
            return
        self._said[host] = online
        port, now = self._turn.router.host, self._turn.now()
        topic, legacy = state_topics(host)
        try:
            before = state.decode(self._turn.router.bridge.retained(topic))
        except state.StateError:
            before = None
        timestamp = max(timestamp, 0 if before is None else before.timestamp or 0)
        port.publish_state(topic, state.encode(state.State(online, timestamp)), now)
        port.publish_state(legacy, state.encode(state.State(online, None)), now)
        self._turn.touch()

    def forget(self, host: str) -> None:
        self._said.pop(host, None)
