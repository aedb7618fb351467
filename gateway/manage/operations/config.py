"""The settings file and the running settings."""

import contextlib
import difflib
from typing import Any, NotRequired, TypedDict

from gateway.broker.server import last_good, start_check
from gateway.common.auth.tokens import OPERATOR, READ_ONLY
from gateway.common.changes.records import BY_HAND, SOURCE_NAME, Record
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.installation.facts import CARD_ERRORS
from gateway.common.settings import file
from gateway.common.settings.entry import Entry
from gateway.common.settings.table import TABLE, SettingsError, as_toml
from gateway.common.system.clock import read_clocks
from gateway.manage.draft import beyond_undo
from gateway.manage.editing import masked, recording
from gateway.manage.editing.recording import read_records
from gateway.manage.editing.settings_edit import Saved, save
from gateway.manage.editing.tls_check import Expiry, TlsCheck
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
lazy from gateway.manage.operations import changes


class Checked(TypedDict):
    file: str | None
    sound: bool
    certificates: NotRequired[list[Expiry]]
    warnings: NotRequired[list[str]]


class Drift(TypedDict):
    """A setting's two values, as TOML."""

    running: str | None
    file: str


@operation("GET", "/settings", READ_ONLY, control="settings")
def running(gateway: Gateway) -> dict[str, str]:
    """Return the running broker's settings, each value as TOML. Passwords are masked."""
    return gateway.ask(commands.settings)


@operation("POST", "/settings", OPERATOR, control="config", edits=True)
def change(gateway: Gateway, set: dict[str, Any], dry_run: bool = False, discard: bool = False) -> Saved:
    """Change settings in the file and apply them. Keys are dotted names; null restores the default.

    A secret that is given as `***` stays as it is. `discard` allows a limit that deletes queued messages.
    """
    if not isinstance(set, dict) or not set:
        raise RefusedError("expected settings to change")
    path = gateway.settings_file
    for name, value in set.items():
        if name not in TABLE and (value is not None or file.planned(path, {name: None}) == file.read(path)):
            entry_of(name)  # an unknown key can only be removed from the file
    missing: list[str] = []
    masks = [name for name, value in set.items() if masked.has_mask(value)]
    values = set | {name: masked.unmasked(gateway, name, set[name], missing) for name in masks}
    if missing:
        raise UsageError(masked.complaint(missing))
    return save(gateway, file.planned(path, values), dry_run, discard=discard)


@operation("GET", "/settings/check", READ_ONLY)
def check(gateway: Gateway) -> Checked:
    """Validate the settings file, its listeners and the files that it names."""
    path = gateway.settings.sources.config
    tls = TlsCheck(gateway.settings, read_clocks().wall_ms // 1000)
    problems = [
        problem for problem in start_check.problems(gateway.settings, None) if not problem.key.startswith("tls")
    ]
    # A database may be deleted after its import, and this user may see less than the broker does.
    doubts = [problem for problem in problems if problem.key == start_check.IMPORT or problem.may_be_own_rights]
    if errors := [str(problem) for problem in problems if problem not in doubts]:
        raise SettingsError(f"{path or 'the settings'}: {'; '.join(errors)}")
    checked = Checked(file=None if path is None else str(path), sound=True)
    if tls.certificates:
        checked["certificates"] = tls.certificates
    if warnings := [*tls.warnings, *map(str, doubts)]:
        checked["warnings"] = warnings
    return checked


@operation("GET", "/settings/diff", READ_ONLY)
def diff(gateway: Gateway) -> dict[str, Drift]:
    """List the settings in which the running broker differs from the file."""
    active = gateway.ask(commands.settings)
    saved = dict(line.split(" = ", 1) for line in as_toml(gateway.settings))
    return {
        name: {"running": active.get(name), "file": value} for name, value in saved.items() if active.get(name) != value
    }


@operation("GET", "/settings/history", READ_ONLY)
def history(gateway: Gateway) -> list[str]:
    """List earlier versions of the settings file, newest last."""
    return [path.stem for path in file.history(gateway.settings_file)]


@operation("POST", "/settings/rollback", OPERATOR, edits=True)
def rollback(gateway: Gateway, to: str = "", dry_run: bool = False, discard: bool = False) -> Saved:
    """Restore an earlier version of the settings file, by default the newest.

    Without `to`, it takes back the last change, also one that no version precedes, such as a rename or an edit by hand.
    An invalid file returns to its last valid text.
    """
    path = gateway.settings_file
    is_invalid = bool(gateway.settings_error())
    if is_invalid and not to and (text := _last_valid_text(gateway)) is not None:
        return save(gateway, text, dry_run, discard=discard)
    records = [] if to or is_invalid else read_records(gateway)
    if records and not _is_in_history(records[0]):
        return changes.take_back(gateway, records[0], records, discard, dry_run)
    if records:
        gateway.draft.not_returned += beyond_undo(records[0])
    versions = {found.stem: found for found in file.history(path)}
    if not versions:
        raise UsageError(f"{path}: no earlier version to roll back to")
    name = to or list(versions)[-1]
    if name not in versions:
        raise UsageError(f"{name}: not in the history of {path}; forebay config history lists it")
    return save(gateway, file.read_version(path, versions[name]), dry_run, discard=discard)


def _last_valid_text(gateway: Gateway) -> str | None:
    path = gateway.settings_file
    if (text := file.last_valid(path)) is not None:
        with contextlib.suppress(SettingsError):  # a later release may refuse it
            file.check(path, text)
            return text
    return None


def _is_in_history(record: Record) -> bool:
    """Tell whether the newest version of the settings file is the state before this change."""
    paths = [difference["path"] for difference in record["differences"]]
    has_saved = any("text" not in difference for difference in record["differences"])
    return has_saved and record["operation"] != BY_HAND and all(path[0] != SOURCE_NAME for path in paths)


@operation("POST", "/settings/reload", OPERATOR, control="reload")
def reload(gateway: Gateway) -> list[str]:
    """Read the settings file again, and return the changed settings that need a restart."""
    later = gateway.ask(commands.reload)
    recording.caught_up(gateway)  # the broker cannot record an edit by hand while this operation has the lock
    return later


@operation("DELETE", "/settings/faults", OPERATOR)
def dismiss(gateway: Gateway) -> dict[str, bool]:
    """Stop reporting the current errors in the setup file, and any settings change that was reverted at
    start-up.
    """
    (gateway.data_dir / CARD_ERRORS).unlink(missing_ok=True)
    last_good.dismiss(gateway.settings_file)
    with contextlib.suppress(NoBrokerError):
        gateway.ask(commands.reload)
    return {"dismissed": True}


def entry_of(name: str) -> Entry:
    """Look up a setting by name. Raises UsageError if it is unknown."""
    if name not in TABLE:
        near = difflib.get_close_matches(name, TABLE, 1, 0.5)
        raise UsageError(f"{name} is not a setting" + (f"; did you mean {near[0]}?" if near else ""))
    return TABLE[name]
