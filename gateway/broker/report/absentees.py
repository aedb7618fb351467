"""The publishers that a stop or a crash has disconnected, and that do not return after the start.

Such a device has frozen before the stop, or has died during it. Its interruption begins with its last packet. After
a crash, it begins with the last save.
"""

from functools import cache
from typing import final

from gateway.broker.report.last_heard import LastHeard
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.stops import RETURN_MS
from gateway.common.base.acl import covers


@final
class Absentees:
    """Create it once the ledger is recovered."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        expected = ledger.state.left_at_stop
        self._known_ids = set(expected)
        self._known_topics = {
            topic for topics, _since in expected.values() for topic in topics if not _is_filter(topic)
        }

    def follow(self, running_ms: int) -> None:
        """Forget those that are back, under any client id. Once a return is overdue, open the others' interruptions."""
        state, port = self._ledger.state, self._ledger.port
        if not state.left_at_stop:
            return
        last_heard = LastHeard(self._ledger)
        sources_of_strangers = cache(self._sources_of_strangers)  # it reads all connections, and few starts need it

        def is_resumed(source: str) -> bool:
            if _is_filter(source):  # a known neighbour may send under it too
                return any(covers(source, other) for other in sources_of_strangers())
            return last_heard.of(source) > 0

        for client_id, (topics, since) in list(state.left_at_stop.items()):
            if port.is_connected(client_id) or any(map(is_resumed, topics)):
                state.end_wait(client_id)
            elif running_ms > RETURN_MS:
                state.end_wait(client_id)
                port.state.cut_off.setdefault(client_id, (topics, since))
                self._ledger.store_soon()

    def _sources_of_strangers(self) -> set[str]:
        """Return the new sources of the publishers that have new client ids."""
        publishers = self._ledger.port.connected_publishers()
        sources = {source for client_id in publishers.keys() - self._known_ids for source in publishers[client_id]}
        return sources - self._known_topics


def _is_filter(source: str) -> bool:
    """A filter such as radio/# stands for a client's many topics."""
    return source.endswith("#")
