"""Collect the sources of the points that a connection writes, so that they can be given their machines."""

import threading
from typing import Final, final

from gateway.connectors.outputs.database import Source
from gateway.connectors.outputs.points import series_of

SERIES_MAX: Final = 100_000


@final
class NewSources:
    """Several threads may use it."""

    def __init__(self) -> None:
        self._seen: set[int] = set()  # the hashes of tags
        self._new: set[Source] = set()
        self._lock = threading.Lock()

    def note(self, series: set[bytes]) -> None:
        """Each item has the tags of a point, at least up to ``topic``."""
        with self._lock:
            if len(self._seen) >= SERIES_MAX:
                self._seen.clear()
            for tags in series:
                if hash(tags) not in self._seen and len(self._new) < SERIES_MAX:
                    self._seen.add(hash(tags))
                    found = series_of(tags)
                    self._new.add(Source(found.gateway, found.topic))

    def take(self) -> set[Source]:
        with self._lock:
            taken, self._new = self._new, set()
        return taken
