"""The sessions that have logged out. Their cookies are still signed, so the list must survive a restart."""

import asyncio
import json
from collections import Counter
from pathlib import Path
from typing import Final, final

from gateway.common.util.files import replace
from gateway.common.util.log import Log

FILE: Final = "web-logouts.json"
ENDED_MAX: Final = 1000


@final
class Logouts:
    def __init__(self, data_dir: Path, log: Log) -> None:
        self._path, self._log = data_dir / FILE, log
        self._saving = asyncio.Lock()
        self._users: dict[str, str] = {}  # by session, oldest first
        self.is_damaged = False
        try:
            self._users = {session: str(user) for session, user in json.loads(self._path.read_bytes()).items()}
        except FileNotFoundError:
            pass
        except OSError, ValueError, AttributeError:
            self.is_damaged = True

    def __contains__(self, session: str) -> bool:
        return session in self._users

    async def add(self, user: str, session: str) -> None:
        """End a session at once, and return when that is on disk."""
        self._users[session] = user
        if len(self._users) > ENDED_MAX:  # a user who logs out again and again displaces only their own sessions
            [(busiest, _)] = Counter(self._users.values()).most_common(1)
            del self._users[next(ended for ended, owner in self._users.items() if owner == busiest)]
        async with self._saving:
            await asyncio.to_thread(self.save, dict(self._users))

    def save(self, users: dict[str, str]) -> None:
        try:
            replace(self._path, json.dumps(users).encode())
        except OSError as error:
            self._log.warning(f"a restart will forget the latest logouts: {self._path}: {error.strerror}")
