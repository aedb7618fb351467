"""Device probes, which record a client's traffic and inject faults. Each holds a control connection; closing it removes
the probe's faults.
"""

from typing import Any, Final

from gateway.broker_access.control_client import ControlConnection
from gateway.common.auth.tokens import OPERATOR
from gateway.common.control import commands
from gateway.common.control.declaration import Call
from gateway.common.control.results import OpenedProbe
from gateway.manage.gateway import Gateway
from gateway.manage.held import Held
from gateway.manage.operation import operation

IDLE_S: Final = 30.0  # a probe whose caller has gone must not keep a device offline
_probes: Final[Held[ControlConnection]] = Held("probe", 16, IDLE_S)


class StartedProbe(OpenedProbe):
    id: str


@operation("POST", "/sparkplug/probe", OPERATOR)
def start(gateway: Gateway, node: str, client_id: str = "") -> StartedProbe:
    """Start recording a node's traffic, and return the probe's `id`. A probe ends after 30 s without a request."""
    id = _probes.open(ControlConnection(gateway.control_socket))
    try:
        return {"id": id, **_ask(id, commands.probe.call(node=node, client_id=client_id))}
    except BaseException:
        _probes.close(id)
        raise


@operation("POST", "/sparkplug/probe/events", OPERATOR, audited=False)
def events(gateway: Gateway, id: str) -> Any:
    """Return what the node did since the last request."""
    return _ask(id, commands.probe_events.call())


@operation("POST", "/sparkplug/probe/keep", OPERATOR, audited=False)
def keep(gateway: Gateway, id: str) -> None:
    """Keep the probe open without reading its events."""
    with _probes.use(id):
        pass


@operation("POST", "/sparkplug/probe/action", OPERATOR)
def act(gateway: Gateway, id: str, action: str) -> Any:
    """Inject or remove a fault: withhold, release, cut, refuse, admit, deaden or revive."""
    return _ask(id, commands.probe_do.call(action=action))


@operation("DELETE", "/sparkplug/probe", OPERATOR, audited=False)
def stop(gateway: Gateway, id: str) -> None:
    """End a probe and remove its faults."""
    _probes.close(id)


@operation("POST", "/sparkplug/probe/figures", OPERATOR)
def record_figures(gateway: Gateway, node: str, figures: dict[str, int | None]) -> None:
    """Store the losses and times that a probe has measured, for the node's answer in the ladder."""
    gateway.ask(commands.sparkplug_note, node=node, measured=figures)


def _ask[Result](id: str, request: Call[Result]) -> Result:
    with _probes.use(id) as connection:
        return connection.ask(request)
