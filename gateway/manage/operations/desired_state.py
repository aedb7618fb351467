"""Settings as code: export a gateway's settings, ACL rules and roles, and compare or apply such a file."""

import hashlib
import json
from pathlib import Path
from typing import BinaryIO, Final

from gateway.common.auth.tokens import ADMIN
from gateway.common.errors import RefusedError
from gateway.common.settings import file, sources
from gateway.common.settings.groups.output import OutputRow
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.settings.table import Settings
from gateway.manage.editing import recording
from gateway.manage.editing.desired import SettingsPlan, exported
from gateway.manage.editing.difference_lines import Difference
from gateway.manage.editing.settings_edit import Saved, files_of, save
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation

BYTES_MAX: Final = 8 << 20


class Applied(Saved):
    differences: dict[str, Difference]
    digest: str
    remote_clients: list[list[str]]  # the address and client id of each uplink connection
    grants: list[str]  # warnings of access that the changes grant, or that a collector lacks


@operation("GET", "/settings/export", ADMIN)
def export(gateway: Gateway, with_machine: bool = False) -> str:
    """Return the settings, ACL rules and roles as TOML, without secrets.

    This machine's files and addresses are comments, unless `with_machine` is set.
    """
    return exported(gateway, with_machine)


@operation("PUT", "/settings/compare", ADMIN, audited=False, upload_bytes_max=BYTES_MAX)
def compare(gateway: Gateway, upload: BinaryIO, name: str = "file", prune: bool = False) -> dict[str, Difference]:
    """List the keys of a TOML file that differ from the gateway. `name` stands for the file in errors."""
    return SettingsPlan(gateway, sources.parse(upload.read(), name), name, prune).differences


@operation("PUT", "/settings/apply", ADMIN, upload_bytes_max=BYTES_MAX, edits=True)
def apply(
    gateway: Gateway,
    upload: BinaryIO,
    name: str = "file",
    prune: bool = False,
    dry_run: bool = False,
    digest: str = "",
    discard: bool = False,
) -> Applied:
    """Apply a TOML file, all of it or nothing. `prune` also resets the other settings, except secrets.

    With the `digest` from a dry run, the change is refused if the differences are no longer the same.
    `discard` allows a limit that deletes queued messages.
    """
    plan, path = SettingsPlan(gateway, sources.parse(upload.read(), name), name, prune), gateway.settings_file
    plan.check()
    found = hashlib.sha256(json.dumps(plan.differences).encode()).hexdigest()[:16]
    if digest not in ("", found):
        raise RefusedError("the gateway's settings have changed since they were compared; nothing was changed")
    result: Applied = {
        "file": str(path),
        "later": [],
        "fault": "",
        "differences": plan.differences,
        "digest": found,
        "remote_clients": plan.remote_clients(),
        "grants": list(plan.warnings()),
    }
    if plan.roles or plan.rules is not None:
        gateway.draft.outside += plan.access_differences()
        gateway.draft.lasting.append("Roles and access rules stay as the applied file has set them.")
    if plan.settings:
        text = file.planned(path, plan.settings)
        _require_new_files(gateway.settings, file.check(path, text, gateway.sources))
        return {**result, **save(gateway, text, dry_run, also=plan.write_access, discard=discard)}
    change = recording.outside(gateway)
    if not dry_run:
        with change.recorded():
            plan.write_access()
    return result


def _require_new_files(old: Settings, new: Settings) -> None:
    """Raise RefusedError if a destination would get a certificate or a password from a file that does not exist."""
    known = {path for _, path in files_of([old.uplink, old.output])}
    rows: list[UplinkRow | OutputRow] = [*new.uplink, *new.output]
    for row in rows:
        for key, path in files_of(row):
            if path not in known and _is_missing(path):
                raise RefusedError(
                    f"{row.name}{key}: {path} does not exist on the gateway: correct the path, or put the file there "
                    "first, as with forebay cert upload; nothing was changed"
                )


def _is_missing(path: Path) -> bool:
    """The broker may be allowed into a folder that this user cannot look into."""
    try:
        path.stat()
    except OSError as error:
        return not isinstance(error, PermissionError)
    return False
