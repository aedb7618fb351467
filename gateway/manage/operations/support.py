"""Logs, the audit log and the support bundle."""

import io
import json
import socket
import zipfile
from collections.abc import Callable
from typing import Annotated, Any, Final

from gateway import __version__
from gateway.broker_access import control_client
from gateway.common.auth.tokens import ADMIN, OPERATOR
from gateway.common.control import commands, stacks
from gateway.common.errors import UsageError
from gateway.common.installation import audit_log as audit
from gateway.common.installation import pair, privileged
from gateway.common.installation.privileged import LogEntry
from gateway.common.settings.entry import discreet
from gateway.common.settings.table import as_toml
from gateway.common.system.clock import read_clocks
from gateway.common.system.container import is_container
from gateway.common.util.log import Line
from gateway.manage.errors import failure_of
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Download, Range, operation
from gateway.manage.operations import acl, broker, certificates, machine, nodes, sessions, updates, users

UNITS: Final = ("gateway", "update", "provision", "backup", "network", "pair", "kernel", "all")
LINES_MAX: Final = privileged.LOG_LINES_MAX
_STACKS_S: Final = 5.0
_PRIORITIES: Final = {"error": 3, "warning": 4, "info": 6, "debug": 7}
_REPORTS: Final = {
    "status": broker.status,
    "doctor": broker.doctor,
    "sessions": sessions.list_,
    "sparkplug": nodes.list_,
    "users": users.list_,
    "acl": acl.list_,
    "certificates": certificates.list_,
    "board": machine.board,
    "time": machine.clock,
    "network": machine.network,
    "update": updates.status,
}

Lines = Annotated[int, Range(1, LINES_MAX)]


@operation("GET", "/logs", OPERATOR)
def logs(
    gateway: Gateway,
    unit: str = "gateway",
    lines: Lines = 200,
    since_s: broker.Seconds | None = None,
    boot: Annotated[int, Range(-1000, 0)] | None = None,
    after: str = "",
) -> list[LogEntry]:
    """Return the last log entries, oldest first, or those that follow the cursor `after`."""
    if unit not in UNITS:
        raise UsageError(f"--unit {unit}: expected one of {', '.join(UNITS)}")
    since_ms = None if since_s is None else max(0, read_clocks().wall_ms - 1000 * since_s)
    if _has_journal() or unit != "gateway" or boot:
        return privileged.logs(unit, lines=lines, since_ms=since_ms, boot=boot, after=after)
    number = int(after) if after.isascii() and after.isdigit() and len(after) < 19 else 0
    entries = [_entry(row) for row in gateway.ask(commands.report, log_after=number)["log"]]
    return [entry for entry in entries if entry["time_ms"] >= (since_ms or 0)][0 if after else -lines :]


@operation("GET", "/audit", ADMIN)
def audit_log(gateway: Gateway, lines: Lines = 100, changes: bool = False) -> list[audit.AuditEntry]:
    """Return the last logins, refusals and changes, or only the changes, with their authors, oldest first."""
    if changes:
        return audit.entries(gateway.data_dir, lines, (audit.CHANGES,))
    return audit.entries(gateway.data_dir, lines)


@operation("GET", "/support-bundle", ADMIN, audited=True, slow=True)
def bundle(gateway: Gateway) -> Download:
    """Download a ZIP file with status, findings, settings and logs, and without passwords, tokens, keys or payloads."""
    unit = "all" if _has_journal() else "gateway"
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:

        def add(name: str, make: Callable[[], Any]) -> None:
            try:
                value = make()
            except Exception as error:  # the other parts are still useful
                failure = failure_of(error)
                value = {"error": failure.message if failure else repr(error)}
            archive.writestr(f"{name}.json", json.dumps(value, indent=1))

        add("version", lambda: {"version": __version__, "hostname": socket.gethostname()})
        add("stacks", lambda: _stacks(gateway))  # early, before the watchdog ends a broker that hangs
        for name, report in _REPORTS.items():
            add(name, lambda report=report: report.run(gateway, {}))  # type: ignore[misc]
        add("settings", lambda: list(as_toml(gateway.settings)))
        add("audit", lambda: audit.entries(gateway.data_dir, 1000))
        add("logs", lambda: _masked_logs(gateway, unit, 5000))
        if pair.is_member():
            add("pair", pair.read_status)
            add("pair-logs", lambda: _masked_logs(gateway, "pair", 1000))
    return Download(f"{socket.gethostname()}-support.zip", iter([content.getvalue()]), content.tell())


def _stacks(gateway: Gateway) -> stacks.Stacks:
    return control_client.ask(gateway.data_dir / stacks.SOCKET, stacks.stacks.call(), _STACKS_S)


def _has_journal() -> bool:
    return privileged.available() and not is_container()


def _entry(row: tuple[int, int, str, str]) -> LogEntry:
    line = Line(*row)
    return {
        "time_ms": line.at_ms,
        "unit": "forebay",
        "priority": _PRIORITIES.get(line.level, 6),
        "message": line.text,
        "cursor": str(line.number),
    }


def _masked_logs(gateway: Gateway, unit: str, lines: int) -> list[LogEntry]:
    entries = logs.run(gateway, {"unit": unit, "lines": lines})
    return [entry | {"message": discreet(entry["message"])} for entry in entries]
