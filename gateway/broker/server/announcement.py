"""Let commands find the running brokers of the current user, and their settings.

Each broker keeps a link to its control socket in the user's state folder, named after its process id. Another link,
which stays, leads from its settings file to the working directory in which that file's relative paths started.
"""

import contextlib
import hashlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.common.control.results import SettingsSources
from gateway.common.settings.table import Settings

REMEMBERED_MAX: Final = 100  # settings files


def _folder() -> Path:
    return Path(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"), "forebay", "running")


def control_sockets() -> list[Path]:
    """List the control sockets that brokers have registered. The list may include the socket of a killed broker."""
    try:
        return sorted({link.readlink() for link in _folder().iterdir()})
    except OSError:
        return []


@contextlib.contextmanager
def announced(control_socket: Path) -> Iterator[None]:
    """Register this broker in the user's state folder if the folder is writable. It is not writable in the service's
    sandbox.
    """
    link = _folder() / str(os.getpid())
    with contextlib.suppress(OSError):
        link.parent.mkdir(parents=True, exist_ok=True)
        for other in link.parent.iterdir():
            if other == link or not Path("/proc", other.name).exists():
                other.unlink(missing_ok=True)
        link.symlink_to(control_socket.absolute())
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            link.unlink()


def remember_folder(config: Path) -> None:
    """Note the working directory in which this settings file is used, if the state folder is writable."""
    link = _folder_link(config)
    with contextlib.suppress(OSError):
        link.parent.mkdir(parents=True, exist_ok=True)
        newest_first = sorted(link.parent.iterdir(), key=lambda other: other.lstat().st_mtime, reverse=True)
        for old in (link, *newest_first[REMEMBERED_MAX - 1 :]):
            old.unlink(missing_ok=True)
        link.symlink_to(Path.cwd())


def remembered_folder(config: Path) -> Path | None:
    try:
        return _folder_link(config).readlink()
    except OSError:
        return None


def _folder_link(config: Path) -> Path:
    return _folder().with_name("folders") / hashlib.sha256(os.fsencode(os.path.realpath(config))).hexdigest()[:32]


def sources_of(settings: Settings) -> SettingsSources:
    """Describe where the running broker's settings come from."""
    sources = settings.sources
    return {
        "folder": os.getcwd(),
        "config": None if sources.config is None else str(sources.config.absolute()),
        "sets": list(sources.sets),
        "options": [*sources.options, ("data_dir", str(settings.data_dir.absolute()))],
    }
