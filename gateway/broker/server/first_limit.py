"""Estimate which limit the queues would reach first if nothing were collected. Times are monotonic ms."""

from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, final

from gateway.broker.core.log.retention import backlog_bytes
from gateway.broker.core.model.session import Session
from gateway.broker.features.outcome_port import OutcomePort
from gateway.common.status.broker import FirstLimit

QUEUES_MAX: Final = 500  # that are measured
VISITS_MAX: Final = 500  # sessions that one call searches for new limits
DEVICE_QUEUE: Final = "mqtt.persistent-session.device.persisted-messages"
SAMPLE_MS: Final = 4000  # at least, between two samples
SAMPLES: Final = 15  # which thus cover about a minute


class _Sample(NamedTuple):
    at: int
    entered: dict[int, tuple[int, int]]  # messages and bytes, by session id


@final
class LimitForecast:
    """Measures how fast each queue with a limit of its own has filled in about the last minute."""

    def __init__(self, port: OutcomePort) -> None:
        self._port = port
        self._samples: deque[_Sample] = deque(maxlen=SAMPLES)
        self._limited: list[int] = []  # session ids
        self._unvisited: list[int] = []

    def first_limit(self, quota_lasts_s: int | None, now: int) -> FirstLimit | None:
        """Return None if no queue gets traffic. Call it every few seconds."""
        queues = self._limited_queues()
        limits = list(self._own_limits(queues, now)) if self._samples else []
        if not self._samples or now - self._samples[-1].at >= SAMPLE_MS:
            self._samples.append(
                _Sample(
                    now, {session.sid: (session.limits.entered, session.limits.entered_bytes) for session in queues}
                )
            )
        if quota_lasts_s is not None:
            limits.append({"lasts_s": quota_lasts_s, "setting": "store.max_bytes", "destination": None})
        return min(limits, key=lambda limit: limit["lasts_s"], default=None)

    def _limited_queues(self) -> list[Session]:
        """Return the sessions that have a limit, the declared ones first. Many sessions are searched in turn."""
        self._unvisited = self._unvisited or self._port.session_ids()
        candidates = map(self._port.session, dict.fromkeys([*self._limited, *self._unvisited[:VISITS_MAX]]))
        del self._unvisited[:VISITS_MAX]
        limited = [session for session in candidates if session is not None and self._has_limit(session)]
        queues = sorted(limited, key=lambda session: not session.policy.declared)[:QUEUES_MAX]
        self._limited = [session.sid for session in queues]
        return queues

    def _has_limit(self, session: Session) -> bool:
        own = session.limits.max_bytes or session.limits.full_bytes or session.limits.max_age_ms
        return bool(own) or any(self._port.device_limits(session))

    def _own_limits(self, queues: Iterable[Session], now: int) -> Iterator[FirstLimit]:
        for session in queues:
            oldest = next((sample for sample in self._samples if session.sid in sample.entered), None)
            if oldest is None:
                continue
            messages_before, bytes_before = oldest.entered[session.sid]
            messages = session.limits.entered - messages_before
            entered = session.limits.entered_bytes - bytes_before
            if entered <= 0 or now <= oldest.at:
                continue
            if most := session.limits.max_bytes or session.limits.full_bytes:
                lasts_ms = max(most - backlog_bytes(session), 0) * (now - oldest.at) // entered
                yield {"lasts_s": lasts_ms // 1000, "setting": "max_bytes", "destination": session.client_id}
            if session.limits.max_age_ms:
                lasts_ms = max(session.limits.max_age_ms - self._port.queues.oldest_ms(session, now), 0)
                yield {"lasts_s": lasts_ms // 1000, "setting": "max_age", "destination": session.client_id}
            most, ttl_ms = self._port.device_limits(session)
            if most:
                lasts_ms = max(most - session.backlog_length(), 0) * (now - oldest.at) // messages
                yield {
                    "lasts_s": lasts_ms // 1000,
                    "setting": f"{DEVICE_QUEUE}.limit",
                    "destination": session.client_id,
                }
            if ttl_ms:
                lasts_ms = max(ttl_ms - self._port.queues.oldest_ms(session, now), 0)
                yield {"lasts_s": lasts_ms // 1000, "setting": f"{DEVICE_QUEUE}.ttl", "destination": session.client_id}
