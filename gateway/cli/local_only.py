"""Decide which commands work on a remote gateway: all except those listed as local-only."""

from collections.abc import Sequence
from typing import Any, Final

from gateway.cli.common.remote import Remote
from gateway.cli.common.terminal import print_error
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
lazy from gateway.manage.operations import login

LOCAL: Final = {
    "demo": "starts its own gateway on this machine",
    "init": "sets up this machine",
    "run": "starts a broker on this machine",
    "web": "starts a web server on this machine",
    "consume": "runs an application on this machine, which names its own broker",
    "service": "manages this machine's systemd service",
    "appliance": "runs on the gateway itself; to reset one, press f on its console or put factory-reset on its card",
    "update confirm": "is run by the gateway itself at every boot",
    "update unlock": "needs root on the gateway itself; or write lock_publishers = false in its setup file, and boot",
    "update backend": "is run by RAUC",
    "image": "works on files and disks of this machine",
    "config init": "only writes a file on this machine",
    "profile check": "only reads files on this machine",
    "sparkplug decode": "only reads a file on this machine",
    "login": "manages the logins saved on this machine",
    "logout": "manages the logins saved on this machine",
    "gateways": "manages the logins saved on this machine",
}
MQTT_CLIENTS: Final = (
    "pub",
    "sub",
    "values",
    "collect",
    "queue replay",
    "sparkplug watch",
    "sparkplug simulate",
    "sparkplug check",
    "sparkplug republish",
)


def check_remote(words: Sequence[str], by_url: bool) -> None:
    """Raise UsageError if a local-only command is run against a remote gateway."""
    command = " ".join(words)
    why = LOCAL.get(command) or LOCAL.get(words[0])
    if why:
        raise UsageError(f"forebay {command} only works locally: it {why}")
    if by_url and command in MQTT_CLIENTS:
        raise UsageError(f"forebay {command} is an MQTT client: expected --gateway or --host instead of --url")


def mqtt_defaults(remote: Remote) -> dict[str, Any]:
    """Point the MQTT client commands at the gateway's TLS listener, as a ``default_map`` of the root command.

    The port is looked up only when such a command runs without ``--port``.
    """
    defaults: dict[str, Any] = {}
    for command in MQTT_CLIENTS:
        group, _, name = command.rpartition(" ")
        table = defaults.setdefault(group, {}) if group else defaults
        table[name] = {"host": remote.host, "port": lambda: _mqtt_port(remote), "tls_ca": remote.ca}
    return defaults


def _mqtt_port(remote: Remote) -> int:
    """Ask the gateway for its MQTT port, which may have changed since the login. Raises UsageError if it has none."""
    try:
        port: int | None = remote.call(login.whoami)["mqtt_tls_port"]
    except (NoBrokerError, RefusedError) as error:  # MQTT can work without the management API
        print_error(f"{error}; using the MQTT port of the saved login, {remote.mqtt_port}")
        return remote.mqtt_port
    if port is None:
        raise UsageError(f"{remote.name} has no MQTT TLS listener: set listeners.tls and restart it, or give --port")
    return port
