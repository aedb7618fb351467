"""The name under which each line's rows are stored at a central gateway.

It is the login with which the line has first connected. A database at the line keeps its ``gateway`` when the line is
renamed, and so do these rows when the line's session is given to a new login.
"""

import json
from typing import Final, final

from gateway.broker.core.model.broker_state import Core

NAMES_KEY: Final = "lines.names"  # in meta
LOGINS_MAX: Final = 2000  # dismissed ones are kept, since their session may yet be given to a new login


@final
class LineNames:
    def __init__(self) -> None:
        self.by_login: dict[str, str] = {}  # of the logins that have connected as a line
        self._admitted: set[str] = set()

    def load(self, text: str) -> None:
        """Any text that was not saved here leaves each line with its login."""
        try:
            self.by_login = {str(login): str(name) for login, name in json.loads(text).items()}
        except ValueError, AttributeError:
            self.by_login = {}

    def of(self, login: str) -> str:
        return self.by_login.get(login, login)

    def connected(self, core: Core, login: str) -> None:
        """A login that returns takes its name back from its heir, since two lines must not share their series."""
        if login in self.by_login:
            return
        for heir in [heir for heir, name in self.by_login.items() if name == login]:
            self.by_login[heir] = heir
            core.alarms.append(f"another line has connected as {login}, so the rows of {heir} are now named {heir}")
        self.by_login[login] = login
        if len(self.by_login) > LOGINS_MAX:
            del self.by_login[next(iter(self.by_login))]
        self._save(core)

    def reassigned(self, core: Core, former: str, login: str) -> None:
        """A login that has rows of its own keeps its name."""
        if former in self.by_login and login not in self.by_login:
            self.by_login[login] = self.by_login.pop(former)
            self._save(core)

    def admit_only(self, core: Core, logins: set[str]) -> None:
        """A line that is dismissed gives up the name that it has inherited."""
        dismissed = self._admitted - logins
        self._admitted = logins
        for login in dismissed:
            if self.of(login) != login:
                self.by_login[login] = login
                self._save(core)

    def _save(self, core: Core) -> None:
        core.open_commit.put_meta(NAMES_KEY, json.dumps(self.by_login))
        core.open_commit.make_urgent()
