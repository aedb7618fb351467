"""Who was refused lately, and why, for the list of sources. Anybody can cause an entry, so none is a problem."""

from typing import Final, final

from gateway.broker.core.model.refused_logins import host_of
from gateway.common.status.sessions import NOT_ADMITTED
from gateway.common.status.sources import RefusalRow

ENTRIES_MAX: Final = 200  # the least recent are forgotten
REMEMBERED_MS: Final = 86_400_000
CHARS_MAX: Final = 200


@final
class _Attempts:
    def __init__(self) -> None:
        self.client_id = ""  # of the last one
        self.code = NOT_ADMITTED
        self.count = 0
        self.last = 0  # monotonic ms


@final
class Refusals:
    def __init__(self) -> None:
        self._entries: dict[tuple[str, str, str], _Attempts] = {}  # by host, user and reason; the latest last

    def add(self, peer: str, client_id: str, user: str, why: str, now: int, code: str = NOT_ADMITTED) -> None:
        key = (host_of(peer), user[:CHARS_MAX], why[:CHARS_MAX])
        attempts = self._entries.pop(key, None) or _Attempts()
        if len(self._entries) >= ENTRIES_MAX:
            del self._entries[next(iter(self._entries))]
        attempts.client_id = client_id[:CHARS_MAX]
        attempts.code = code
        attempts.count += 1
        attempts.last = now
        self._entries[key] = attempts

    def recent(self, now: int, offset_ms: int) -> list[RefusalRow]:
        """Return them with UTC times, the latest first."""
        rows: list[RefusalRow] = []
        for key, attempts in self._entries.items():
            host, user, why = key
            if now - attempts.last < REMEMBERED_MS:
                rows.append(
                    {
                        "host": host,
                        "client_id": attempts.client_id,
                        "user": user,
                        "why": why,
                        "code": attempts.code,
                        "count": attempts.count,
                        "last": attempts.last + offset_ms,
                    }
                )
        rows.reverse()
        return rows
