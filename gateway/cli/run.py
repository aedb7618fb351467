"""``forebay run``."""

import os
import signal
import sys
from typing import Annotated, Final

import typer

from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.broker.store.db.migrations import create
from gateway.cli.common.options import ConfigOption, DataDirOption, ListenOption, SetOption, sources_from, work_in
from gateway.common.installation.facts import volatile_reason
from gateway.common.settings.table import SettingsError, load
from gateway.common.system.private_folder import UMASK
from gateway.common.system.sd_daemon import is_supervised
lazy from gateway.cli.local_run import prepare

# glibc's own limits grow with the largest block that was freed, so the memory of a burst of large messages would stay.
# Its heap for each thread would keep what that thread has freed, although the GIL lets only one thread run at a time.
GIVES_BACK: Final = {"MALLOC_MMAP_THRESHOLD_": "131072", "MALLOC_TRIM_THRESHOLD_": "1048576", "MALLOC_ARENA_MAX": "1"}


def run(
    config: ConfigOption = None,
    listen: ListenOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    local: Annotated[
        bool,
        typer.Option(
            "--local", help="Also serve the web UI on a free loopback port. Without settings, create var/forebay.toml."
        ),
    ] = False,
) -> None:
    """Run the broker in the foreground.

    SIGTERM or Ctrl-C stops it. SIGHUP reloads settings and users.
    """
    sources = sources_from(config, data_dir, listen, sets, running=False)
    if sources.folder is not None:
        work_in(sources.folder)
    if local:
        sources = prepare(sources)
    own_umask = os.umask(UMASK)
    try:
        settings = load(sources)
        if not volatile_reason():  # a new database would hide the loss of the old one and its sessions
            create(settings.data_dir / DATABASE)
    except SettingsError, StoreError, OSError:
        if not is_supervised(os.environ):  # otherwise the broker meets the same error, and keeps management running
            raise
    finally:
        os.umask(own_umask)  # the broker sets it again
    # the broker runs for months: exec it without the modules for the CLI and database creation (16 MB)
    path = [] if os.getcwd() in sys.path else ["-P"]  # find the package where this process found it
    line = [sys.executable, *path, "-m", "gateway.broker.server.broker", sources.encoded()]
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])  # Ctrl-C waits until the broker can handle it
    try:
        os.execve(sys.executable, line, {**GIVES_BACK, **os.environ})
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
