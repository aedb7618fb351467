"""Who uses the console: an admin who logs in, or anybody at the keyboard while there is no admin."""

import contextlib
import re
import time
from collections.abc import Callable
from typing import Final, final

from gateway.appliance.provisioning import setup_code
from gateway.appliance.provisioning.effects import Places
from gateway.broker_access.login_lockout import FAILURES_S, LoginLockout
from gateway.common.auth.passwords import AuthError, Passwords
from gateway.common.auth.policy import ADMIN, Access, AccessError
from gateway.common.errors import RefusedError
from gateway.common.installation import audit_log
from gateway.common.installation.audit_log import AuditEntry
from gateway.common.settings.groups.bridge import AUTO
from gateway.common.settings.table import SettingsError, SettingsOrigins, load
from gateway.common.system.impersonate import as_owner_of
from gateway.common.util.times import utc_ms

ADDRESS: Final = "the console"
ANYBODY: Final = "somebody without a login"
_CONSOLE_KEY: Final = re.compile(rb"^[^\w#\n]*console\b", re.MULTILINE | re.IGNORECASE)

type Ask = Callable[[str, bool], str]  # a question, and whether its answer is secret


@final
class ConsoleLogin:
    """A login holds for one action, so a console that is left alone is never logged in."""

    def __init__(self, places: Places, clock: Callable[[], float] = time.monotonic) -> None:
        self._places = places
        self._lockout = LoginLockout(clock)

    def is_required(self) -> bool:
        with as_owner_of(self._places.data):
            choice = self._choice()
            if isinstance(choice, bool):
                return choice
            try:
                return not setup_code.is_needed(Passwords(self._places.users), Access(self._places.access))
            except AuthError, AccessError:  # there may be an admin
                return True

    def _choice(self) -> bool | str:
        """Read the setting. In an invalid file, any line that may have meant it requires a login."""
        with contextlib.suppress(SettingsError):
            return load(SettingsOrigins(self._places.settings), {}).console_login
        try:
            return True if _CONSOLE_KEY.search(self._places.settings.read_bytes()) else AUTO
        except FileNotFoundError:
            return AUTO
        except OSError:
            return True

    def author(self, ask: Ask) -> str:
        """Ask for a login if one is required, and return the author for the audit log.

        Raises RefusedError, and AuthError or AccessError if the users cannot be read.
        """
        if not self.is_required():
            return ANYBODY
        if wait_s := self._lockout.wait_s(ADDRESS):
            raise RefusedError(f"too many failed logins: try again in {wait_s} s")
        user, password = ask("admin user", False), ask("admin password", True)
        with as_owner_of(self._places.data):
            passwords = Passwords(self._places.users)
            admins = Access(self._places.access).unbanned_admins() - {setup_code.USER}
            is_right = passwords.verify(user, password.encode()) and user in admins
            author = f"the user {user}" if user in passwords.names() else audit_log.UNKNOWN_USER
        if is_right:
            self._lockout.right(ADDRESS, user)
            self.record(author, audit_log.LOGIN)
            return author
        self._lockout.wrong(ADDRESS, user)
        self.record(author, audit_log.LOGIN, result=audit_log.FAILED)
        if self._lockout.wait_s(ADDRESS):
            self.record(author, "lockout", f"no login for {FAILURES_S:.0f} s", audit_log.LOCKED_OUT)
        raise RefusedError("wrong user or password, or the user is no admin")

    def record(self, author: str, operation: str, details: str = "", result: str = audit_log.OK) -> None:
        """Add an entry to the audit log. A damaged data partition must not prevent a reboot or a factory reset."""
        entry = AuditEntry(
            time_ms=utc_ms(),
            author=author,
            role=ADMIN if result == audit_log.OK else "",
            address=ADDRESS,
            operation=operation,
            details=details,
            result=result,
        )
        with contextlib.suppress(OSError), as_owner_of(self._places.data):
            audit_log.append(self._places.data, entry)
