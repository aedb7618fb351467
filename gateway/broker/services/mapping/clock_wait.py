"""Decide whether plain messages stay queued until the clock is synchronised.

A mapped value has its time inside a Sparkplug payload, where no later correction reaches it. So messages are not mapped
with an unsynchronised clock while all of their receivers are offline anyway, or during the bounded wait after a boot.
Once some have been mapped, the others follow at once: a gateway without a time source must not put the mapping of every
outage ahead of its live values.
"""

from collections.abc import Iterator
from typing import Final, final

from gateway.broker.features.arrival_port import ArrivalPort
from gateway.broker.features.state_port import StatePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.base import Context
from gateway.common.base.destinations import ENGINE, MAPPING_ID, SERVICE, kind_of
from gateway.common.base.topics import overlap
from gateway.common.settings.groups.mapping import MappingRow
from sparkplug.topic import NAMESPACE

CHECK_MS: Final = 200  # between two searches for receivers during the wait
SESSIONS_PER_MS: Final = 5  # lengthens that interval, to bound the cost of searching


@final
class ClockWait:
    """``waits`` is the last result of ``check``. ``for_host`` is set once it has waited for a Sparkplug replay."""

    def __init__(self, context: Context) -> None:
        self.waits = self.for_host = False
        self._context = context
        self._filters: list[str] = []
        self._ended = False
        self._check_at = 0

    def configure(self, rows: list[MappingRow], decoded_prefix: str) -> None:
        """``decoded_prefix`` is empty if there are no decoded topics."""
        self._filters = []
        if not all(row.time_field for row in rows):
            self._filters += [output_filter for row in rows for output_filter in _output_filters(row)]
            self._filters += [f"{decoded_prefix}/#"] if decoded_prefix else []
        self._check_at = 0

    def end(self, arrivals: list[int]) -> None:
        """Do not wait again before a restart, because messages with these unsynchronised times have been read."""
        self._ended = True
        if self._filters:
            for utc_ms in arrivals:
                self._context.turn.router.port(ArrivalPort).note_dated_by(MAPPING_ID, utc_ms)

    def check(self) -> bool:
        turn = self._context.turn
        self._ended = self._ended or not turn.router.port(StreamPort).awaits_clock()
        if self._ended:
            self.waits = False
        elif self._filters and turn.router.port(StatePort).waits_for_clock():
            self.waits = True
        elif turn.now() >= self._check_at:
            sessions = list(turn.router.all_sessions())
            replays = {row["session"]: row["state"] for row in self._context.service_status("replays") or ()}
            online = {
                session.client_id: session.connection is not None
                or kind_of(session.client_id) == ENGINE
                or replays.get(session.client_id) in ("live", "replaying")
                for session in sessions
                if kind_of(session.client_id) != SERVICE
                # the web UI's topic browser
                and not (session.connection is not None and session.connection.is_topic_browser)
                and any(map(self._receives, session.subscriptions))
            }
            self.waits = bool(online) and not any(online.values())
            self.for_host |= self.waits and not online.keys().isdisjoint(replays)
            self._check_at = turn.now() + (CHECK_MS if self.waits else 0) + len(sessions) // SESSIONS_PER_MS
        return self.waits

    def _receives(self, subscription: str) -> bool:
        if subscription.startswith("$share/"):
            subscription = subscription.split("/", 2)[-1]
        return any(overlap(subscription, filter) for filter in self._filters)


def _output_filters(row: MappingRow) -> Iterator[str]:
    group, node, _device = row.id_filters
    for kind in ("NBIRTH", "NDATA", "NDEATH", "DBIRTH", "DDATA", "DDEATH"):
        yield f"{NAMESPACE}/{group}/{kind}/{node}/#"
