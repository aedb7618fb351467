"""Read a bounded part of the system journal."""

import json
import re
import subprocess
from typing import Any, Final

from gateway.appliance.root_service.call import Call
from gateway.common.installation.privileged import LOG_LINES_MAX, LogEntry, PrivilegedError

MESSAGE_CHARS_MAX: Final = 2000
_TIMEOUT_S: Final = 120
_NETWORK_UNITS: Final = (
    "systemd-networkd",
    "systemd-resolved",
    "wpa_*",
    "forebay-firewall",
    "chrony",
    "forebay-time",
    "forebay-syslog",
    "forebay-root",  # it reverts an unconfirmed change
)
_FILTERS: Final = {
    "gateway": ("--unit=forebay.service",),
    "update": ("--unit=forebay-confirm.service", "--unit=forebay-usb-update.service", "--unit=rauc.service"),
    "provision": ("--unit=forebay-provision.service",),
    "backup": ("--unit=forebay-backup.service", "--unit=forebay-root.service"),
    "network": tuple(f"--unit={name}" for name in _NETWORK_UNITS),
    "pair": ("--unit=forebay-pair.service", "--unit=forebay-keepalived.service"),
    "kernel": ("_TRANSPORT=kernel",),
    "all": (),
}
_ON_ANY_HOST: Final = ("gateway", "backup")  # the rest of a shared host's journal is not the gateway's business
_CURSOR: Final = re.compile(r"[a-z0-9=;]{1,300}")


def logs(call: Call) -> dict[str, list[LogEntry]]:
    unit, after = call.value("unit", str), call.value("after", str)
    if unit not in _FILTERS:
        raise PrivilegedError(f"unit {unit[:40]!r}: expected one of {', '.join(_FILTERS)}")
    if unit not in _ON_ANY_HOST:
        call.system.require_appliance()
    if after and not _CURSOR.fullmatch(after):
        raise PrivilegedError("after: expected the cursor of a log entry")
    command = ["journalctl", "--no-pager", "--quiet", "--output=json"]
    command += ["--output-fields=MESSAGE,PRIORITY,SYSLOG_IDENTIFIER,_SYSTEMD_UNIT"]
    command += [f"--lines={call.number('lines', 1, LOG_LINES_MAX)}"]
    command += [f"--after-cursor={after}" if after else "--reverse"]
    if call.has("since_ms") and not after:
        command += [f"--since=@{call.number('since_ms', 0, 1 << 45) // 1000}"]
    if call.has("boot"):
        command += [f"--boot={call.number('boot', -1000, 0)}"]
    try:
        done = subprocess.run([*command, *_FILTERS[unit]], capture_output=True, timeout=_TIMEOUT_S, check=False)
    except subprocess.TimeoutExpired:
        raise PrivilegedError(f"the journal was not read within {_TIMEOUT_S} s") from None
    if done.returncode:
        raise PrivilegedError(f"the journal cannot be read: {' '.join(done.stderr.decode(errors='replace').split())}")
    entries = [_entry(json.loads(line)) for line in done.stdout.splitlines()]
    return {"entries": entries if after else entries[::-1]}


def _entry(fields: dict[str, Any]) -> LogEntry:
    priority = _text(fields.get("PRIORITY"))
    return LogEntry(
        time_ms=int(fields["__REALTIME_TIMESTAMP"]) // 1000,
        unit=_text(fields.get("_SYSTEMD_UNIT") or fields.get("SYSLOG_IDENTIFIER")),
        priority=int(priority) if priority.isdecimal() else 6,
        message=_text(fields.get("MESSAGE", "") or "(empty or too long)")[:MESSAGE_CHARS_MAX],
        cursor=fields["__CURSOR"],
    )


def _text(value: object) -> str:
    """Convert a journal field to text. The journal gives binary data as a list of numbers, and repeated fields as a
    list of values.
    """
    if isinstance(value, list):
        if all(isinstance(item, int) for item in value):
            return bytes(value).decode(errors="replace")
        return " ".join(map(_text, value))
    return "" if value is None else str(value)
