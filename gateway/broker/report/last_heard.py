"""Look up when the sources of an interruption have last had a message."""

from typing import final

from gateway.broker.report.ledger import Ledger
from gateway.common.base.acl import covers


@final
class LastHeard:
    def __init__(self, ledger: Ledger) -> None:
        tallies, offset_ms = ledger.port.state.traffic.tallies.values(), ledger.port.offset_ms()
        self._by_source = {tally.name: tally.last + offset_ms for tally in tallies if tally.last}

    def of(self, source: str) -> int:
        """Return UTC ms, or 0 if not since the start. A filter such as radio/# stands for a client's many topics."""
        if not source.endswith("#"):
            return self._by_source.get(source, 0)
        return max((at for name, at in self._by_source.items() if covers(source, name)), default=0)
