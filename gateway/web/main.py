"""The web process: ``python -m gateway.web.main``, which is given the sources of the settings as JSON.

The broker starts it as a child process, and stops it by closing its standard input.
"""

import asyncio
import gc
import logging
import os
import signal
import sys
import time
from typing import Final

from gateway.broker.net.tls import TlsError
from gateway.broker.server import last_good, settings_faults
from gateway.common.auth.passwords import AuthError, Passwords
from gateway.common.auth.policy import Access as AccessFile
from gateway.common.auth.policy import AccessError
from gateway.common.auth.tokens import TokenError
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins
from gateway.common.system import out_of_memory, process
from gateway.common.util.log import Log, LogHandler
from gateway.web.access import Access, KeyFileError, Roles, read_key
from gateway.web.access_log import AccessLog
from gateway.web.app import application
from gateway.web.control import Control
from gateway.web.fallback import Fallback
from gateway.web.logouts import Logouts
from gateway.web.page_state import PageState
from gateway.web.poll import SESSIONS, Poll
from gateway.web.serving import Serving

NICENESS: Final = 10  # messages have priority over the status page


def main(encoded_sources: str) -> int:
    """Serve with the broker's settings sources. The exit status is 0, 1 for an error (with a line on stderr), or 2 for
    invalid settings.
    """
    sources = SettingsOrigins.decoded(encoded_sources)
    try:
        settings = last_good.for_management(sources)
    except SettingsError as e:
        print(f"forebay: {e}", file=sys.stderr)
        return 2
    return run(settings, companion=True)


def run(settings: Settings, companion: bool = False) -> int:
    """Serve until SIGTERM, SIGINT or, as the broker's child process, the end of standard input.

    Return the exit status.
    """
    os.umask(0o077)
    if companion:
        os.nice(NICENESS)
        process.use_batch_scheduling()
        out_of_memory.set_score(out_of_memory.WEB)
    log = Log(sys.stderr, settings.log_level, settings.log_format)
    logging.getLogger().addHandler(LogHandler(log))
    try:
        asyncio.run(_serve(settings, log, companion))  # uvloop would take 3 MB, and a page's time is not the loop's
    except (TlsError, AuthError, AccessError, TokenError, KeyFileError) as error:
        log.error(f"status page: {error}")
        return 1
    return 0


async def _serve(settings: Settings, log: Log, companion: bool) -> None:
    loop = asyncio.get_running_loop()
    stopping = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)
    if companion:
        loop.add_reader(sys.stdin.fileno(), _on_input, stopping)
    passwords = Passwords(settings.passwords)
    logouts = Logouts(settings.data_dir, log)
    key = read_key(settings.data_dir / "web.key", renew=logouts.is_damaged)
    if logouts.is_damaged:
        log.warning("the list of logouts was unreadable, so all logins to the web UI have ended")
        logouts.save({})
    roles = Roles(AccessFile(settings.access_file))
    access_log = AccessLog(settings.data_dir, log)
    access = Access(passwords, roles, key, settings.http_login == "always", time.monotonic, access_log, logouts)
    poll = Poll(Control(settings.control_socket), max(SESSIONS, settings.http_session_metrics))
    state = PageState(settings, access, poll, Control(settings.control_socket), log)
    serving = Serving(settings, application(state, on_loaded=gc.freeze), log)
    tasks: list[asyncio.Task[object]] = [asyncio.create_task(poll.run()), asyncio.create_task(state.saved.last_valid())]
    if companion and settings_faults.is_service():
        tasks.append(asyncio.create_task(Fallback(settings, serving, log, stopping.set).run()))
    gc.freeze()  # or each list of a large plant would start a search for cycles through all modules
    try:
        await serving.run(stopping)
    finally:
        for task in tasks:
            task.cancel()
        access.close()
        state.runner.close()


def _on_input(stopping: asyncio.Event) -> None:
    if not os.read(sys.stdin.fileno(), 4096):
        asyncio.get_running_loop().remove_reader(sys.stdin.fileno())
        stopping.set()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
