"""The address at which a client reaches this gateway, and the CA that it must trust."""

import contextlib
import ipaddress
import socket
from typing import NamedTuple

from gateway.common.auth.ca import Authority, CertificateError
from gateway.common.errors import NoBrokerError, RefusedError, UsageError, reraised
from gateway.common.installation import pair
from gateway.common.messages import message
from gateway.common.settings.sources import SettingsError
from gateway.common.settings.table import Settings, load
from gateway.common.system.clock import read_clocks
from gateway.common.system.container import published_port
from gateway.manage.gateway import Caller, Gateway


class Endpoint(NamedTuple):
    host: str
    port: int
    tls: bool
    ca_file: str = "ca.crt"
    ca_pem: str = ""  # empty unless the gateway's own CA issued its certificate


def endpoint(gateway: Gateway, host: str, tls: bool | None, port: int | None = None) -> Endpoint:
    """Pick a listener, with TLS if there is one. Without ``host``, use the address by which a remote caller came, if
    the listener is there too, or else guess a name that the certificate covers. Without ``port``, use the
    listener's, as a container's host publishes it. A pair is named by its floating address.
    """
    settings = _with_running_overrides(gateway)
    tls = bool(settings.listeners_tls) if tls is None else tls
    listeners = settings.listeners_tls if tls else settings.listen
    if tls and not listeners:
        raise UsageError(
            message(
                "no_listener",
                "the gateway has no TLS listener; set listeners.tls, tls.cert and tls.key",
                about="tls",
                lead="--tls: ",
            )
        )
    if not listeners and settings.listeners_tls:
        raise UsageError(message("no_listener", "the gateway has only TLS listeners", about="tls", lead="--no-tls: "))
    bound, inner = min(
        listeners or [("0.0.0.0", 1883)], key=lambda listener: listener[0] in ("127.0.0.1", "::1", "localhost")
    )
    is_everywhere = bound in ("0.0.0.0", "::")
    if is_everywhere and not host:
        host = _floating_host(gateway.caller)
    host = host or (gateway.caller.host if is_everywhere or bound == gateway.caller.interface else "")
    guess = socket.gethostname() if is_everywhere else bound
    own = _own_certificate(gateway) if tls else None
    if own is None:
        return Endpoint(host or guess, port or port_at(host or guess, inner), tls)
    authority, names = own
    host = host or (guess if guess.lower() in names or not names else names[0])
    if host.lower().strip("[]") not in names:
        gateway.warn(f"the gateway's certificate is for {', '.join(names)}, so clients reject it at {host}")
    path = "ca.crt" if gateway.caller.address else str(authority.certificate)
    return Endpoint(host, port or port_at(host, inner), True, path, authority.certificate.read_text())


def _floating_host(caller: Caller) -> str:
    """Return the floating address of a pair that is nearest to the caller's network; "" on a single gateway.

    A name by which the caller came is not used: mDNS can resolve a box's own name to the floating address too.
    """
    status = pair.read_status()
    if status is None:
        return ""
    try:
        reached = int(ipaddress.ip_address(caller.interface))
    except ValueError:  # a local command
        return status["addresses"][0]

    def differing_bits(address: str) -> int:
        return int(ipaddress.ip_address(address)) ^ reached

    return min(status["addresses"], key=differing_bits)


def _with_running_overrides(gateway: Gateway) -> Settings:
    """The broker may have been started with other listeners than the file has."""
    with contextlib.suppress(NoBrokerError, RefusedError, SettingsError):
        sources = gateway.running_sources()
        has_overrides = sources != gateway.sources and (sources.sets or sources.options)
        if has_overrides:
            return load(sources)
    return gateway.settings


def port_at(host: str, inner: int) -> int:
    """Return a listener's port at ``host``. Other containers reach this one by its own name, without a forwarder."""
    with reraised(ValueError, as_=UsageError):
        return inner if host == socket.gethostname() else published_port(inner)


def _own_certificate(gateway: Gateway) -> tuple[Authority, list[str]] | None:
    """Return the gateway's CA and the names in ``tls.cert``, if that CA issued it."""
    cert, folder = gateway.settings.tls_cert, gateway.data_dir.resolve() / "ca"
    if cert is None or cert.resolve().parent != folder / "issued":
        return None
    try:
        authority = Authority(folder, read_clocks().wall_ms)
        issued = [issued for issued in authority.issued() if issued.name == cert.resolve().stem]
    except CertificateError:
        return None
    return (authority, [name.lower() for name in issued[-1].hosts or (issued[-1].name,)]) if issued else None
