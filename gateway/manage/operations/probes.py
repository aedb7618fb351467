"""Device probes. Each holds a control connection; closing that removes the faults that the probe injected."""

import secrets
import threading
from contextlib import ExitStack
from typing import Any, Final, final

from gateway.auth.tokens import OPERATOR
from gateway.manage.control import ControlConnection
from gateway.manage.errors import RefusedError
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation

IDLE_S: Final = 30.0  # a probe whose caller has gone must not keep a device offline
PROBES_MAX: Final = 16


@final
class _Probe:
    def __init__(self, id: str, connection: ControlConnection, closing: ExitStack) -> None:
        self._id = id
        self._connection = connection
        self._closing = closing
        self._lock = threading.Lock()
        self._used = threading.Event()
        threading.Thread(target=self._close_when_idle, name="probe", daemon=True).start()

    def ask(self, request: dict[str, Any]) -> Any:
        self.keep()
        with self._lock:
            if self._id not in _open:
                raise RefusedError("the probe has ended")
            return self._connection.ask(request)

    def keep(self) -> None:
        self._used.set()

    def close(self) -> None:
        with self._lock:
            _open.pop(self._id, None)
            self._closing.close()
        self._used.set()

    def _close_when_idle(self) -> None:
        while self._id in _open and self._used.wait(IDLE_S):
            self._used.clear()
        self.close()


_open: Final[dict[str, _Probe | None]] = {}  # None while it starts


@operation("POST", "/sparkplug/probe", OPERATOR)
def start(gateway: Gateway, node: str, client_id: str = "") -> dict[str, Any]:
    """Start recording a node's traffic, and return the probe's `id`. A probe ends after 30 s without a request."""
    if len(_open) >= PROBES_MAX:
        raise RefusedError(f"{PROBES_MAX} probes are running")
    with ExitStack() as stack:
        connection = stack.enter_context(ControlConnection(gateway.control_socket))
        opened = connection.ask({"cmd": "probe", "node": node, "client_id": client_id})
        id = secrets.token_urlsafe(16)
        _open[id] = None
        _open[id] = _Probe(id, connection, stack.pop_all())
    return {"id": id, **opened}


@operation("POST", "/sparkplug/probe/events", OPERATOR, audited=False)
def events(gateway: Gateway, id: str) -> Any:
    """Return what the node did since the last request."""
    return _probe(id).ask({"cmd": "probe_events"})


@operation("POST", "/sparkplug/probe/keep", OPERATOR, audited=False)
def keep(gateway: Gateway, id: str) -> None:
    """Keep the probe open without reading its events."""
    _probe(id).keep()


@operation("POST", "/sparkplug/probe/action", OPERATOR)
def act(gateway: Gateway, id: str, action: str) -> Any:
    """Inject or remove a fault: withhold, release, cut, refuse, admit, deaden or revive."""
    return _probe(id).ask({"cmd": "probe_do", "action": action})


@operation("DELETE", "/sparkplug/probe", OPERATOR, audited=False)
def stop(gateway: Gateway, id: str) -> None:
    """End a probe and remove its faults."""
    _probe(id).close()


def _probe(id: str) -> _Probe:
    found = _open.get(id)
    if found is None:
        raise RefusedError("the probe has ended")
    return found
