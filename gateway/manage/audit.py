"""Record an operation in the audit log, with its author and without its secrets."""

import json
from collections.abc import Mapping
from typing import Any, Final

from gateway.common.installation import audit_log
from gateway.common.installation.audit_log import AuditEntry
from gateway.common.settings.entry import discreet_value
from gateway.common.settings.table import SettingsError
from gateway.common.system.clock import read_clocks
from gateway.manage.gateway import Gateway

_DETAILS_CHARS_MAX: Final = 2000


def record(gateway: Gateway, operation: str, arguments: Mapping[str, Any]) -> None:
    """Append an entry. The change has been made, so a failure is only a warning."""
    caller = gateway.caller
    entry = AuditEntry(
        time_ms=read_clocks().wall_ms,
        author=caller.name,
        role=caller.role,
        address=caller.address,
        operation=operation,
        details=details(arguments),
        result=audit_log.OK,
    )
    if (change := gateway.draft.change) is not None:
        entry["details"] = details(_without_tables(arguments))
        entry["changes"] = change["lines"]
        if change["number"] is not None:
            entry["change"] = change["number"]
    try:
        folder = gateway.data_dir
        if folder.is_dir():  # otherwise no gateway has run with these settings
            audit_log.append(folder, entry)
    except SettingsError:
        pass  # the operation did not need valid settings, and there is no data folder without them
    except OSError as error:
        gateway.warn(f"the change is not in the audit log: {error.filename or audit_log.CHANGES}: {error.strerror}")


def _without_tables(value: Any) -> Any:
    """Leave out the text of each table of tags, since the change names the tags that differ."""
    if isinstance(value, Mapping):
        return {name: _without_tables(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return [_without_tables(inner) for inner in value]
    return "..." if isinstance(value, str) and "\n" in value else value


def details(arguments: Mapping[str, Any]) -> str:
    """Describe the arguments on one line, without secrets."""
    given = {name: value for name, value in arguments.items() if value not in (None, "", [], {})}
    text = " ".join(f"{name}={json.dumps(value, default=str)}" for name, value in discreet_value(given).items())
    return text if len(text) <= _DETAILS_CHARS_MAX else text[: _DETAILS_CHARS_MAX - 3] + "..."
