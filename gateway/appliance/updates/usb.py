"""Install a signed bundle from a USB stick when one is plugged in: ``python -m gateway.appliance.updates.usb``.

A stick may stay plugged in, so each bundle is installed only once, and never one with a lower version.
"""

import hashlib
import os
import sys
from pathlib import Path
from typing import Final

from gateway.appliance.updates import update_sources
from gateway.appliance.updates.choice import updater_for
from gateway.appliance.updates.update_history import release_numbers
from gateway.appliance.updates.update_sources import SourceError
from gateway.appliance.updates.updater import ROOT, UpdateError, Updater
from gateway.broker.store.db.connection import StoreError
from gateway.common.installation.slots import NoApplianceError, appliance
from gateway.common.settings.table import SettingsError
from gateway.common.util.files import replace_durably, text_or_empty

_RESULT: Final = "run/forebay-usb-update"  # for the console
_INSTALLED: Final = "usb-installed"
_REMEMBERED: Final = 50  # installed bundles that are not installed again
_SIGNATURE_BYTES: Final = 65_536  # a bundle ends with its signature, which covers all of it


def install_once(root: Path, bundle: Path) -> tuple[bool, str]:
    """Return whether the bundle was installed, and a line for the user."""
    try:
        where, updater = appliance(root), updater_for(root)
        ledger = where.state_dir / _INSTALLED
        installed, identity = ledger.read_text().split() if ledger.exists() else [], _identity(bundle)
        if identity in installed:
            return False, f"{bundle.name} was installed before; the stick can be removed"
        found = updater.check(str(bundle), lambda _percent, _step: None)
        if release_numbers(found["version"]) < release_numbers(where.version):
            return False, f"{bundle.name} is older than the running version {where.version}; it was not installed"
        _tell(root, f"installing {bundle.name}; do not remove the stick")
        updater.install(str(bundle), False, lambda _percent, _step: None)
        replace_durably(ledger, "\n".join([*installed, identity][-_REMEMBERED:]).encode())
    except (UpdateError, NoApplianceError, SettingsError, StoreError, OSError) as error:
        return False, f"not installed: {str(error).replace(f'{bundle.parent}/', '')}"
    return True, f"version {found['version']} is installed; rebooting"


def last_result(root: Path = ROOT) -> str:
    return text_or_empty(root / _RESULT)


def main(root: Path = ROOT) -> None:
    try:
        with update_sources.stick(appliance(root).compatible) as bundle:
            installed, line = install_once(root, bundle)
    except SourceError as error:  # most USB disks are not updates
        print(error, file=sys.stderr)
        return
    _tell(root, line)
    if installed:
        Updater(root).reboot()


def _tell(root: Path, line: str) -> None:
    line = "".join(char if char.isprintable() else " " for char in line)
    print(f"forebay: USB update: {line}", flush=True)
    (root / _RESULT).write_text(line)


def _identity(bundle: Path) -> str:
    with bundle.open("rb") as file:
        file.seek(max(0, os.fstat(file.fileno()).st_size - _SIGNATURE_BYTES))
        return hashlib.sha256(file.read()).hexdigest()


if __name__ == "__main__":
    main()
