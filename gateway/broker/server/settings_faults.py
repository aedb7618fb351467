"""Track problems with a running broker's settings, for its status, doctor and alarms."""

import contextlib
import os
import threading
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final, final

from gateway.broker.server import last_good
from gateway.common.changes import records
from gateway.common.installation import syslog_sender
from gateway.common.installation.facts import CARD_ERRORS
from gateway.common.settings.ports import displaced
from gateway.common.settings.table import Settings
from gateway.common.status.process import SettingsFault, SettingsStatus
from gateway.common.system import container
from gateway.common.util.files import replace
from gateway.common.util.log import Log
lazy from gateway.common.installation import privileged

# in the service's runtime folder
_FAILURES: Final = "failed-starts"
_MANAGEMENT: Final = "management-faults"


@final
class SettingsFaults:
    """Tracks problems with the settings. With ``supervised``, a service manager runs the broker, and working settings
    are recorded as the last good ones.
    """

    def __init__(self, log: Log, supervised: bool) -> None:
        self._log = log
        self._supervised = supervised
        self._faults: list[SettingsFault] = []
        self._no_certificate: SettingsFault | None = None  # the one fault that can end without a reload
        self._pending: list[str] = []
        self._has_syslog = False
        self._settings: Settings | None = None

    def started(self, settings: Settings, is_proven: bool) -> None:
        note_management([])
        self.update(settings, (), is_proven)
        if self._supervised and (path := failures_file()) is not None and path.exists():
            path.unlink(missing_ok=True)
            threading.Thread(target=note_on_card, args=("",), name="card", daemon=True).start()

    def update(self, settings: Settings, pending: Collection[str], is_proven: bool = True) -> None:
        """Record the settings that are in effect. ``pending`` names those that wait for a restart."""
        known, self._pending = self._faults, list(pending)
        self._faults = [{"source": source, "text": text} for source, text in _faults(settings)]
        self._check_certificate(settings)
        self._settings = settings
        self._has_syslog = bool(settings.syslog_server)
        for fault in self._faults:
            if fault not in known:
                self._log.warning(f"{fault['source']}: {fault['text']}")
        if self._supervised and not settings.http_listen_tls and not settings.http_listen:
            note_management([])
        try:
            records.note_loaded(settings)
        except OSError as error:
            self._log.warning(f"changes to the settings cannot be recorded: {error.filename}: {error.strerror}")
        if self._supervised and is_proven:
            try:
                last_good.keep(settings, pending)
            except OSError as error:
                self._log.warning(f"the settings cannot be recorded as good: {error.filename}: {error.strerror}")

    def _check_certificate(self, settings: Settings) -> None:
        self._no_certificate = None
        error = last_good.certificate_error(settings)
        if not error:
            return
        if last_good.with_usable_certificate(settings) is settings:
            text = f"HTTPS is closed, unless management still has an earlier certificate: {error}"
            self._no_certificate = {"source": "settings", "text": text}
            self._faults.append(self._no_certificate)
        else:
            self._faults.append({"source": "settings", "text": f"management uses an earlier certificate: {error}"})

    def _forget_repaired_certificate(self) -> None:
        """Management loads a repaired certificate by itself, unless it has switched to other files."""
        if self._no_certificate and self._settings is not None and not last_good.certificate_error(self._settings):
            self._faults.remove(self._no_certificate)
            self._no_certificate = None

    def report(self) -> SettingsStatus:
        self._forget_repaired_certificate()
        noted: list[SettingsFault] = [{"source": "settings", "text": text} for text in _management_faults()]
        return {
            "settings_faults": self._faults + noted,
            "restart_pending": self._pending,
            "syslog_error": syslog_sender.failure() if self._has_syslog else None,
        }


def _faults(settings: Settings) -> Iterator[tuple[str, str]]:
    with contextlib.suppress(OSError):
        yield from (
            ("card", line) for line in (settings.data_dir / CARD_ERRORS).read_text("utf-8", "replace").splitlines()
        )
    if container.is_container() and (text := container.volume_fault(settings.data_dir)):
        yield "container", text
    if container.is_container() and (text := container.memory_fault(container.memory_limit())):
        yield "memory", text
    if text := last_good.reverted(settings.sources.config):
        yield "settings", text
    for port in displaced(settings):
        yield "settings", f"{port.key}: {port} is not opened, because management uses that port"


def failures_file() -> Path | None:
    """Return the file that counts failed starts. It exists until a start succeeds."""
    return _runtime_file(_FAILURES)


def is_service() -> bool:
    return _runtime_file(_MANAGEMENT) is not None


def note_management(faults: Collection[str]) -> None:
    """Save the web process's errors for the broker's status."""
    if (path := _runtime_file(_MANAGEMENT)) is not None:
        with contextlib.suppress(OSError):
            if faults:
                replace(path, "\n".join(faults).encode(errors="replace"))
            else:
                path.unlink()


def _management_faults() -> list[str]:
    with contextlib.suppress(OSError):
        if (path := _runtime_file(_MANAGEMENT)) is not None:
            return path.read_text("utf-8", "replace").splitlines()
    return []


def _runtime_file(name: str) -> Path | None:
    folder = os.environ.get("RUNTIME_DIRECTORY", "").partition(":")[0]
    return Path(folder, name) if folder else None


def note_on_card(cause: str) -> None:
    """On a flashed gateway, write why the broker cannot start to the card; "" removes the note."""
    with contextlib.suppress(privileged.PrivilegedError):
        privileged.note_start_error(cause)
