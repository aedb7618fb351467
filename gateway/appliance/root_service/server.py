"""Accept connections from root and the gateway's user, and run each request in a process of its own."""

import contextlib
import json
import os
import select
import socket
import struct
import sys
import time
import traceback
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from typing import Any, Final

from gateway.appliance.provisioning.network import CardError
from gateway.appliance.root_service import journal, network, power, restoring, switching
from gateway.appliance.root_service.call import Call, System
from gateway.appliance.updates.choice import updater_for
from gateway.appliance.updates.update_sources import is_web
from gateway.appliance.updates.updater import Source, UpdateError, Updater
from gateway.broker.store.db.connection import StoreError
from gateway.broker_access.backup import BackupError
from gateway.common.installation.privileged import REQUEST_BYTES_MAX, PrivilegedError, UnavailableError
from gateway.common.settings.table import SettingsError

VERBS: Final[Mapping[str, Callable[[Call], Mapping[str, object] | None]]] = {
    "reboot": power.reboot,
    "restart": power.restart,
    "note_start_error": power.note_start_error,
    "set_time": power.set_time,
    "logs": journal.logs,
    "update_check": lambda call: _updater(call).check(_bundle(call), call.progress),
    "update_install": lambda call: _updater(call).install(
        _bundle(call), call.value("no_rollback", bool), call.progress
    ),
    "update_status": lambda call: _updater(call).status(),
    "update_rollback": lambda call: _updater(call).rollback(progress=call.progress),
    "update_trusted": lambda call: {"authorities": _updater(call).trusted()},
    "update_trust": lambda call: _updater(call).trust(call.value("certificate", str).encode(errors="replace")),
    "update_distrust": lambda call: _updater(call).distrust(call.value("fingerprint", str)),
    "update_lock": lambda call: _updater(call).lock_publishers(),
    "machine_backup": network.backup,
    "restore": restoring.restore,
    "restore_status": restoring.status,
    "network_get": network.get,
    "network_set": network.change,
    "network_confirm": network.confirm,
    "pair_switch": switching.switch,
}
IDLE_S: Final = 60.0  # then the service exits and frees its memory; systemd keeps the socket
WORKERS_MAX: Final = 8
_PEER_TIMEOUT_S: Final = 30.0
_EXPECTED: Final = (PrivilegedError, UpdateError, BackupError, StoreError, SettingsError, CardError, OSError)


def serve(listener: socket.socket, system: System, idle_s: float = IDLE_S) -> None:
    """Serve until there has been no work for ``idle_s``."""
    network.revert(system)  # the worker that watched an open trial is gone
    workers: set[int] = set()
    busy_at = time.monotonic()
    while time.monotonic() - busy_at < idle_s:
        if select.select([listener] if len(workers) < WORKERS_MAX else [], [], [], min(idle_s, 1.0))[0]:
            with listener.accept()[0] as connection:
                workers.add(_fork(listener, connection, system))
        if workers:
            busy_at = time.monotonic()
        workers = {pid for pid in workers if not os.waitpid(pid, os.WNOHANG)[0]}
    network.revert(system)


def _fork(listener: socket.socket, connection: socket.socket, system: System) -> int:
    if pid := os.fork():
        return pid
    try:
        listener.close()
        _handle(connection, system)
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stderr.flush()
        os._exit(0)


def _handle(connection: socket.socket, system: System) -> None:
    connection.settimeout(_PEER_TIMEOUT_S)

    def send(**response: object) -> None:
        try:
            connection.sendall(json.dumps(response).encode() + b"\n")
        except OSError:  # the operation goes on without its caller
            connection.close()

    with ExitStack() as resources:
        try:
            verb, arguments, descriptor = _receive(connection)
            _authorize(connection, system)
            if verb not in VERBS:
                raise PrivilegedError(f"{verb[:40]!r}: unknown operation")
            call = Call(
                system, arguments, descriptor, lambda percent, step: send(percent=percent, step=step), resources
            )
            result = VERBS[verb](call)
        except _EXPECTED as error:
            resources.close()
            send(error=str(error), unavailable=isinstance(error, UnavailableError))
            return
        send(result=result or {})
        connection.close()
        if call.afterwards is not None:
            time.sleep(system.grace_s)
            call.afterwards()


def _authorize(connection: socket.socket, system: System) -> None:
    """Check the peer, in case the socket's permissions were widened."""
    _, uid, _ = struct.unpack("iII", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    allowed = {0}
    with contextlib.suppress(OSError):
        allowed.add(system.data_dir.stat().st_uid)
    if uid not in allowed:
        raise PrivilegedError("only root and the gateway's user may use the root service")


def _receive(connection: socket.socket) -> tuple[str, dict[str, Any], int | None]:
    """Return a request's verb, its arguments, and the file descriptor that came with it, if any."""
    data, descriptors, _, _ = socket.recv_fds(connection, REQUEST_BYTES_MAX, 1)
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)
    while not data.endswith(b"\n") and len(data) < REQUEST_BYTES_MAX and (more := connection.recv(REQUEST_BYTES_MAX)):
        data += more
    try:
        request = json.loads(data)
        verb, arguments = request["verb"], request["arguments"]
        if not isinstance(verb, str) or not isinstance(arguments, dict):
            raise TypeError
    except ValueError, TypeError, KeyError, RecursionError:
        raise PrivilegedError("expected one line of JSON with a verb and its arguments") from None
    return verb, arguments, descriptors[0] if descriptors else None


def _updater(call: Call) -> Updater:
    call.system.require_appliance()
    return updater_for(call.system.root, call.system.config)


def _bundle(call: Call) -> Source:
    """Return the open file or the URL that the caller passed. A path is never accepted."""
    if call.descriptor is not None:
        return call.descriptor
    url = call.value("url", str)
    if url and not is_web(url):
        raise PrivilegedError(f"{url[:200]}: expected an uploaded bundle, an HTTP or HTTPS URL, or a USB stick")
    return url
