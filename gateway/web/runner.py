"""Run management operations for the API and the pages, on worker threads."""

import asyncio
import contextlib
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NamedTuple, final

from gateway.broker.server import listener_trial
from gateway.common.errors import ForbiddenError
from gateway.common.installation.audit_log import REFUSED
from gateway.common.settings.table import Settings, SettingsError
from gateway.common.util.log import Log
from gateway.manage import audit
from gateway.manage.draft import Change
from gateway.manage.errors import FAILED, INVALID, UNREACHABLE, failure_of
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operation import UPLOAD, Operation
from gateway.web.access_log import AccessLog
from gateway.web.callers import HttpError
from gateway.web.saved_settings import SavedSettings

THREADS: Final = 10
SLOW_MAX: Final = 6  # the other threads stay free for quick requests
_STATUS: Final = {FAILED: 409, INVALID: 422, UNREACHABLE: 503}


class Outcome(NamedTuple):
    result: Any
    warnings: list[str]
    change: Change | None = None  # that it made, or in a dry run would make


@final
class Runner:
    def __init__(self, settings: Settings, log: Log, access_log: AccessLog) -> None:
        self.saved = SavedSettings(settings)
        self._settings = settings
        self._log = log
        self._access_log = access_log
        self._pool = ThreadPoolExecutor(THREADS, "manage")
        self._slow = 0
        self._trial = listener_trial.pending(settings.data_dir)  # the change that this process started with

    def reached(self) -> None:
        """Record an authenticated request, which confirms a change to the management listener."""
        if self._trial and self._trial == listener_trial.pending(self._settings.data_dir):
            with contextlib.suppress(OSError):  # then the change cannot be reverted either
                listener_trial.end(self._settings.data_dir)
                self._log.info("the change to the management listener is confirmed")
        self._trial = ""

    def refused(self, operation: Operation[Any, Any], caller: Caller) -> None:
        """Record that the caller's role does not allow the operation, or what it was asked to do."""
        self._access_log.record(caller, operation.name, REFUSED)

    async def run(self, operation: Operation[Any, Any], caller: Caller, arguments: Mapping[str, Any]) -> Outcome:
        """Run an operation. Raises HttpError for every expected failure."""
        saved = None
        if operation.method == "GET":  # one that makes a change reads the file while it holds the lock
            with contextlib.suppress(SettingsError):
                saved = await self.saved.read()
        if operation.slow and self._slow >= SLOW_MAX:
            raise HttpError(429, f"{SLOW_MAX} long operations are running: try again later", {"retry-after": "5"})
        warnings: list[str] = []
        gateway = Gateway(self._settings.sources, caller, warnings.append, self._settings, saved)
        self._slow += operation.slow
        try:
            result = await asyncio.get_running_loop().run_in_executor(self._pool, operation.run, gateway, arguments)
        except Exception as error:
            failure = failure_of(error)
            if failure is None:
                raise
            if isinstance(error, ForbiddenError):
                self.refused(operation, caller)
                raise HttpError(403, failure.message) from None
            raise HttpError(_STATUS[failure.exit_code], failure.message) from None
        finally:
            self._slow -= operation.slow
        if operation.audited and not arguments.get("dry_run"):
            details = audit.details({name: value for name, value in arguments.items() if name != UPLOAD})
            self._log.info(f"{operation.name} {details}".strip() + f" by {caller}")
        return Outcome(result, warnings, gateway.draft.change)

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)


async def peek(runner: Runner, operation: Operation[Any, Any], caller: Caller, /, **arguments: object) -> Any:
    """Return an operation's result, or None if it is unavailable to this caller or on this gateway."""
    if not caller.has(operation.role):
        return None  # the user has not asked for it, so this is no refusal for the audit log
    try:
        return (await runner.run(operation, caller, arguments)).result
    except HttpError:
        return None
