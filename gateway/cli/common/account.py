"""Run root's local commands with the permissions of the broker's account, which controls the settings and data."""

import builtins
import contextlib
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple
lazy import pwd  # not on Windows

from gateway.appliance.service_install import USER
from gateway.common.settings.kinds import KEY_PREFIX, KEYS
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, load
from gateway.common.system.impersonate import as_user, is_root
from gateway.common.util.files import set_owner


class _Account(NamedTuple):
    uid: int
    gid: int


@contextlib.contextmanager
def as_broker(sources: SettingsOrigins) -> Iterator[None]:
    """Run with the permissions of the broker's account.

    Does nothing unless this process is root and the broker is not.
    """
    account = _account(sources) if is_root() else None
    with contextlib.ExitStack() as stack:
        if account is not None:
            if account == _service_account() and KEYS.is_dir() and "CREDENTIALS_DIRECTORY" not in os.environ:
                stack.enter_context(_credentials(*account))
            stack.enter_context(_without_home())
            stack.enter_context(as_user(*account))
            if not all(os.access(path, os.R_OK, effective_ids=True) for path in (os.__file__, __file__)):
                stack.enter_context(_importing_as_root())
        yield


def let_broker_read(file: Path, sources: SettingsOrigins) -> None:
    """Open a private file of root's to the group of the broker's account, unless the broker runs as root."""
    account = _account(sources) if is_root() else None
    if account is None or account.uid == 0:
        return
    descriptor = os.open(file, os.O_RDONLY | os.O_NOFOLLOW)
    try:
        set_owner(descriptor, 0, account.gid)
        os.fchmod(descriptor, 0o640)
    finally:
        os.close(descriptor)


def _account(sources: SettingsOrigins) -> _Account | None:
    service = _service_account()
    if service is not None and sources.config is not None:  # first, since it can put any data_dir into its file
        with contextlib.suppress(OSError):
            if sources.config.lstat().st_uid == service.uid or sources.config.parent.stat().st_gid == service.gid:
                return service
    try:
        settings = load(sources)
    except SettingsError:
        settings = Settings()
    try:
        folder = settings.data_dir.stat()
    except OSError:
        return None
    if service is None or folder.st_uid != service.uid:
        for name in ("control.sock", "forebay.db"):  # a container's broker runs as root in a user's folder
            with contextlib.suppress(OSError):
                if (settings.data_dir / name).lstat().st_uid == 0:
                    return None
    return _Account(folder.st_uid, folder.st_gid)


def _service_account() -> _Account | None:
    try:
        entry = pwd.getpwnam(USER)
    except KeyError:
        return None
    return _Account(entry.pw_uid, entry.pw_gid)


@contextlib.contextmanager
def _without_home() -> Iterator[None]:
    """libpq looks for a client certificate in HOME, and fails if it may not enter root's."""
    home = os.environ.pop("HOME", None)
    try:
        yield
    finally:
        if home is not None:
            os.environ["HOME"] = home


@contextlib.contextmanager
def _importing_as_root() -> Iterator[None]:
    """Keep lazy imports working after dropping privileges, even if only root can read this program's files."""
    usual = builtins.__import__

    def as_root(*args: Any, **kwargs: Any) -> Any:
        user = os.geteuid()
        os.seteuid(0)
        try:
            return usual(*args, **kwargs)
        finally:
            os.seteuid(user)

    builtins.__import__ = as_root
    try:
        yield
    finally:
        builtins.__import__ = usual


@contextlib.contextmanager
def _credentials(uid: int, gid: int) -> Iterator[None]:
    """Provide copies of root's key files, as systemd does for the service."""
    with tempfile.TemporaryDirectory(prefix="forebay-keys-") as folder:
        for key in filter(Path.is_file, KEYS.iterdir()):
            copy = shutil.copyfile(key, Path(folder, KEY_PREFIX + key.name))
            os.chown(copy, uid, gid)
            copy.chmod(0o400)
        Path(folder).chmod(0o711)
        os.environ["CREDENTIALS_DIRECTORY"] = folder
        try:
            yield
        finally:
            del os.environ["CREDENTIALS_DIRECTORY"]
