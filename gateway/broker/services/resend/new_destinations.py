"""Notice when a declared destination begins to take a Sparkplug node, and have it sent the node's current values.

Most nodes send only what changes, so a steady tag would otherwise never reach a database that is added later.
``current_values`` does the sending. It is imported only when it is needed.
"""

import asyncio
from typing import NamedTuple, final

from gateway.broker.core.model.sparkplug_nodes import Node
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.services.base import Context, Service
from gateway.common.base.destinations import is_replay, output_id
from gateway.common.base.topics import matches
from gateway.common.settings.table import Settings


class _Intake(NamedTuple):
    """What a queue takes."""

    filters: list[str]
    place: str  # where an output stores it


@final
class NewDestinations(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._intakes: dict[int, _Intake] = {}  # by sid, which a rename keeps
        self._tasks: set[asyncio.Task[None]] = set()

    def configure(self, settings: Settings) -> None:
        """At the start, no node has had a birth yet, so nothing is sent."""
        if self.context.held:
            return
        router = self.context.turn.router
        port = router.port(ResendPort)
        places = {output_id(row.name): row.place for row in settings.output}
        before, self._intakes = self._intakes, {}
        for queue in port.declared_queues():
            if is_replay(queue):  # a replay starts each node with its births
                continue
            sid = port.sid_of(queue)
            intake = self._intakes[sid] = _Intake(port.filters([queue]), places.get(queue, ""))
            former = before.get(sid)
            if intake != former:
                taken = former.filters if former is not None and former.place == intake.place else []
                self._send(queue, _new_sources(router.port(BridgePort).nodes(), intake.filters, taken))

    def _send(self, queue: str, sources: dict[Node, set[str]]) -> None:
        if not sources:
            return
        from gateway.broker.services.resend.current_values import CurrentValues

        task = asyncio.get_running_loop().create_task(CurrentValues(self.context, queue, sources).send())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def stop(self) -> None:
        """The nodes send their births again when they reconnect."""
        for task in self._tasks:
            task.cancel()


def _new_sources(nodes: list[Node], filters: list[str], taken: list[str]) -> dict[Node, set[str]]:
    """Return the online nodes with the devices ("" = the node itself) whose births only ``filters`` match."""
    found: dict[Node, set[str]] = {}
    for node in nodes:
        for device, source in node.birth_sources.items() if node.born and node.connection is not None else ():
            is_taken = any(matches(filter, source.topic) for filter in filters)
            if source.births and is_taken and not any(matches(filter, source.topic) for filter in taken):
                found.setdefault(node, set()).add(device)
    return found
