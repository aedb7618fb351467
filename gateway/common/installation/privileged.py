"""Client of the root service (``forebay-root.socket``), which runs a fixed list of operations for the gateway's user.

A request is one JSON line with at most one open file attached. The response is any number of progress lines, then a
result or an error. All functions block, and raise PrivilegedError.
"""

import json
import os
import socket
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, TypedDict, cast

from gateway.common.errors import reraised
from gateway.common.status import appliance

SOCKET: Final = "/run/forebay-root.sock"
SOCKET_VARIABLE: Final = "FOREBAY_ROOT_SOCKET"
REQUEST_BYTES_MAX: Final = 65_536
LOG_LINES_MAX: Final = 10_000
_SILENCE_S: Final = 900.0  # verifying a large file on an SD card reports no progress

type Progress = Callable[[int, str], None]
"""(percent, step)"""


class PrivilegedError(Exception):
    """The root service refused the request or failed; one line for the user."""


class UnavailableError(PrivilegedError):
    """There is no root service here, or the operation needs a flashed gateway."""


class LogEntry(TypedDict):
    time_ms: int
    unit: str
    priority: int  # syslog: 3 error, 4 warning, 6 info
    message: str
    cursor: str


def socket_path() -> Path:
    return Path(os.environ.get(SOCKET_VARIABLE) or SOCKET)


def available() -> bool:
    """Return whether a root service is installed; ``forebay run`` outside systemd has none."""
    return socket_path().is_socket()


def reboot() -> None:
    """Reboot, two seconds after returning."""
    _call("reboot")


def restart() -> None:
    """Restart the gateway service, two seconds after returning."""
    _call("restart")


def note_start_error(cause: str) -> None:
    """Write the reason why the broker cannot start to the SD card; "" removes the note."""
    _call("note_start_error", cause=cause[:1000])


def set_time(time_ms: int) -> None:
    """Set the system and hardware clocks to a UTC time."""
    _call("set_time", time_ms=time_ms)


def logs(
    unit: str = "gateway", *, lines: int = 200, since_ms: int | None = None, boot: int | None = None, after: str = ""
) -> list[LogEntry]:
    """Return the last journal entries, oldest first, or the first ones that follow the cursor ``after``.

    ``unit`` is gateway, update, provision, backup, network, pair, kernel or all. ``boot`` is 0 for this boot, -1 for
    the previous one, and None for all.
    """
    found: list[LogEntry] = _call("logs", unit=unit, lines=lines, since_ms=since_ms, boot=boot, after=after)["entries"]
    return found


def update_check(source: int | str = "") -> appliance.UpdateCheck:
    """Describe a bundle without installing it. ``source`` is as for ``update_install``."""
    return cast(appliance.UpdateCheck, _call("update_check", source))


def update_install(
    source: int | str = "", *, no_rollback: bool = False, progress: Progress | None = None
) -> appliance.NextBoot:
    """Install a bundle from a file descriptor (a file or a pipe), a URL, or a USB stick ("")."""
    return cast(appliance.NextBoot, _call("update_install", source, progress, no_rollback=no_rollback))


def update_status() -> appliance.UpdateStatus:
    return cast(appliance.UpdateStatus, _call("update_status"))


def update_rollback() -> appliance.NextBoot:
    return cast(appliance.NextBoot, _call("update_rollback"))


def update_trusted() -> list[appliance.UpdateAuthority]:
    return cast(list[appliance.UpdateAuthority], _call("update_trusted")["authorities"])


def update_trust(certificate: str) -> appliance.UpdateAuthority:
    """Also install the updates of the CA with this PEM certificate."""
    return cast(appliance.UpdateAuthority, _call("update_trust", certificate=certificate))


def update_distrust(fingerprint: str) -> None:
    _call("update_distrust", fingerprint=fingerprint)


def update_lock() -> None:
    """Lock the publishers of updates. The root service cannot undo this."""
    _call("update_lock")


def machine_backup() -> appliance.HostTables | None:
    """Return the host name, network and Wi-Fi (with its password); None if this is not a flashed gateway."""
    try:
        return cast(appliance.HostTables, _call("machine_backup"))
    except UnavailableError:
        return None


def restore(descriptor: int, *, data_only: bool = False) -> appliance.RestoreStatus:
    """Verify the backup in an open regular file, and return ``restore_status`` as the restore begins.

    The root service then stops the gateway, restores and starts it. It keeps its own descriptor, so the caller may
    close and delete the file.
    """
    return cast(appliance.RestoreStatus, _call("restore", descriptor, data_only=data_only))


def restore_status() -> appliance.RestoreStatus:
    return cast(appliance.RestoreStatus, _call("restore_status"))


def network_get() -> appliance.NetworkStatus:
    """Return the network settings and state, without the Wi-Fi password."""
    return cast(appliance.NetworkStatus, _call("network_get"))


def network_set(changes: Mapping[str, Any], *, revert_after_s: int = 120) -> appliance.NetworkChange:
    """Change ``hostname``, ``network`` or ``wifi``, given as in the SD card's provisioning file; None removes a table.

    The change takes effect two seconds after returning. It is reverted after ``revert_after_s``
    or at the next boot, unless ``network_confirm`` is called.
    """
    return cast(appliance.NetworkChange, _call("network_set", changes=dict(changes), revert_after_s=revert_after_s))


def network_confirm(trial: str = "") -> None:
    """Confirm the network change with this ID, or any pending change. Refused until the change is in effect."""
    _call("network_confirm", trial=trial)


def pair_switch() -> None:
    """Ask the active box of a pair to hand over, two seconds after returning."""
    _call("pair_switch")


def _call(verb: str, source: int | str | None = None, progress: Progress | None = None, /, **arguments: object) -> Any:
    """Send a request, with a file descriptor or a URL as its ``source``, and return the decoded result."""
    if source is not None:
        arguments["url"] = source if isinstance(source, str) else ""
    request = json.dumps({"verb": verb, "arguments": arguments}).encode() + b"\n"
    if len(request) > REQUEST_BYTES_MAX:
        raise PrivilegedError(f"the request is longer than {REQUEST_BYTES_MAX} bytes")
    with socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(_SILENCE_S)
        _connect(sock)
        with reraised((OSError, ValueError), as_=PrivilegedError, about="the root service did not answer"):
            sent = socket.send_fds(sock, [request], [source] if isinstance(source, int) else [])
            if sent < len(request):
                sock.sendall(request[sent:])
            with sock.makefile("rb") as lines:
                for line in lines:
                    response = json.loads(line)
                    if "result" in response:
                        return dict(response["result"])
                    if "error" in response:
                        raise (UnavailableError if response.get("unavailable") else PrivilegedError)(response["error"])
                    if progress is not None:
                        progress(response["percent"], response["step"])
    raise PrivilegedError("the root service closed the connection without an answer")


def _connect(sock: socket.socket) -> None:
    try:
        sock.connect(str(socket_path()))
    except FileNotFoundError:
        raise UnavailableError(
            "this needs the root service, which only a flashed gateway or an installed systemd service has"
        ) from None
    except OSError as error:
        raise PrivilegedError(f"{socket_path()}: cannot connect to the root service: {error.strerror}") from None
