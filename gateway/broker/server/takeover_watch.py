"""Notice the first message of a machine's new device, and set its former device apart."""

from collections.abc import Callable
from typing import final

from gateway.broker.features.revision_port import RevisionPort
from gateway.broker.history.revisions.revisions import Revisions
from gateway.broker.history.revisions.takeovers import awaited_filters
from gateway.common.settings.table import Settings


@final
class TakeoverWatch:
    """``on_takeover`` must have the settings settled and applied again, after the present turn."""

    def __init__(self, port: RevisionPort, revisions: Revisions, on_takeover: Callable[[], object]) -> None:
        self._port, self._revisions, self._on_takeover = port, revisions, on_takeover
        self._awaited: dict[str, str] = {}  # the names of the sources, by the filters of their new devices
        self._taken_over: set[str] = set()

    def settle(self, settings: Settings) -> bool:
        """Set the finished former devices apart in these settings. Tell whether that has changed them."""
        before = settings.source
        settings.source = self._revisions.settled_sources(settings, self._taken_over)
        self._taken_over = set()
        self._awaited = awaited_filters(settings.source)
        self._port.await_first_messages(list(self._awaited))
        return settings.source != before

    def run(self) -> None:
        if self._awaited and (filters := self._port.take_first_messages()):
            self._taken_over.update(self._awaited[filter] for filter in filters)
            self._on_takeover()
