"""mosquitto.conf: listeners, who may come in and what they may do, limits and bridges, as settings of ours."""

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, final

from gateway.imports.convert import Imported, Taken
from gateway.imports.mosquitto_bridge import Bridge, flag, number
from gateway.imports.mosquitto_file import Line, read, read_acl, text_of, users_of
from gateway.imports.table import ImportFileError
from gateway.settings.kinds import EntryError, quoted
from gateway.settings.table import TABLE

_SPANS: Final = {"h": "h", "d": "d", "w": "w", "m": 30, "y": 365}  # a month of mosquitto's is 30 days


def _limit(none: object) -> Callable[[Line], object]:
    return lambda line: none if number(line) <= 0 else number(line)


def _span(line: Line) -> object:
    match = re.fullmatch(r"([0-9]{1,6})([hdwmy])", line.value)
    if match is None:
        raise ImportFileError(f"{line.where}: {line.key} {line.value}: expected a number and h, d, w, m or y")
    unit = _SPANS[match[2]]
    return f"{int(match[1]) * unit}d" if isinstance(unit, int) else f"{match[1]}{unit}"


# their key -> ours, how the value is read, and what differs
_SAME: Final[Mapping[str, tuple[tuple[str, ...], Callable[[Line], object], str]]] = {
    "max_inflight_messages": (("mqtt.max_inflight",), _limit(65535), ""),
    "max_queued_messages": (
        ("mqtt.max_mqueue_len",), _limit("unlimited"),
        "applies only to non-persistent sessions; persistent ones queue on disk, bounded by store.max_bytes",
    ),
    "max_queued_bytes": (("mqtt.max_mqueue_bytes",), _limit("unlimited"), "non-persistent sessions only"),
    "max_packet_size": (("mqtt.max_packet_size",), _limit("256MiB"), ""),
    "message_size_limit": (("mqtt.max_packet_size",), _limit("256MiB"), "it bounds the whole packet"),
    "persistent_client_expiration": (
        ("mqtt.session_expiry_interval", "mqtt.max_session_expiry_interval"), _span, "",
    ),
    "queue_qos0_messages": (("mqtt.mqueue_store_qos0_persistent",), flag, ""),
    "upgrade_outgoing_qos": (("mqtt.upgrade_qos",), flag, ""),
    "sys_interval": (("sys_interval",), lambda line: max(number(line), 0), ""),
    "max_topic_alias": (("mqtt.max_topic_alias",), number, ""),
    "tls_version": (("tls.min_version",), lambda line: "1.3" if line.value == "tlsv1.3" else "1.2", ""),
}  # fmt: skip
_NOTHING: Final = "not configurable"
_WHY: Final = {
    "persistence": "acknowledged messages are always persisted; see durability",
    "persistence_location": "the database is in data_dir; mosquitto's database is not imported",
    "persistence_file": "the database has a fixed name in data_dir",
    "autosave_interval": "every commit is saved before it is acknowledged",
    "autosave_on_changes": "every commit is saved before it is acknowledged",
    "memory_limit": "queues have their own limits: see mqtt.max_waiting_bytes",
    "max_inflight_bytes": "the inflight window counts messages, not bytes",
    "max_keepalive": "there is no upper bound; mqtt.server_keepalive forces one value on all 5.0 clients",
    "max_qos": "every QoS is always available",
    "allow_duplicate_messages": "each overlapping subscription gets a delivery with its identifier",
    "retain_available": "retained messages are always enabled; an ACL rule can deny a topic",
    "retain_expiry_interval": "each message's own expiry applies",
    "allow_zero_length_clientid": "clients with an empty client id are assigned one, as the standard specifies",
    "auto_id_prefix": "assigned client ids have a fixed prefix",
    "set_tcp_nodelay": "always enabled",
    "per_listener_settings": "settings apply to all listeners",
    "max_connections": "mqtt.max_connections applies to all listeners together",
    "mount_point": "all listeners share one topic namespace",
    "bind_interface": "listen on an address of that interface instead",
    "socket_domain": "the listener address determines the IP version",
    "use_username_as_clientid": "client ids are never replaced",
    "use_subject_as_username": "the user name is the certificate's common name or its first alternative name",
    "capath": "put the certificates in one file and set tls.client_ca",
    "ciphers": "the TLS library's defaults apply",
    "ciphers_tls1.3": "the TLS library's defaults apply",
    "dhparamfile": "the TLS library's defaults apply",
    "tls_engine": "only key files are supported",
    "tls_keyform": "only key files are supported",
    "tls_engine_kpass_sha1": "only key files are supported",
    "psk_hint": "pre-shared keys (PSK) are not supported",
    "psk_file": "pre-shared keys (PSK) are not supported",
    "http_dir": "no files are served; see http.listen for the web UI",
    "websockets_headers_size": _NOTHING,
    "websockets_log_level": "log.level",
    "log_dest": "logs go to stderr, which systemd collects",
    "log_facility": "logs go to stderr, which systemd collects",
    "log_timestamp": _NOTHING,
    "log_timestamp_format": _NOTHING,
    "connection_messages": "connections are not logged one by one; forebay sessions shows them",
    "pid_file": "systemd tracks the process id",
    "user": "systemd starts the gateway as its own user",
    "plugin": "plugins are not supported",
    "auth_plugin": "plugins are not supported",
    "global_plugin": "plugins are not supported",
    "auth_plugin_deny_special_chars": "plugins are not supported",
    "check_retain_source": "a retained message is delivered to any client that may read its topic",
    "clientid_prefixes": "use an ACL rule that matches client ids",
}
_PER_LISTENER: Final = frozenset({
    "protocol", "cafile", "certfile", "keyfile", "crlfile", "require_certificate", "use_identity_as_username",
    "websockets_origin",
})  # fmt: skip


@final
class Listener:
    """What stands below ``listener``, or before the first of them."""

    def __init__(self, line: Line | None, addresses: list[str], path: str = "") -> None:
        self.line = line
        self.addresses = addresses
        self.path = path
        self.given: dict[str, Line] = {}

    def value(self, key: str) -> str:
        return self.given[key].value if key in self.given else ""

    @property
    def setting(self) -> str:
        """Ours for its kind."""
        tls = "certfile" in self.given
        if self.value("protocol") == "websockets":
            return "listeners.wss" if tls else "listeners.ws"
        if not tls:
            return "listen"
        return "listeners.mtls" if self.value("require_certificate") == "true" else "listeners.tls"


@final
class Conversion:
    """Gathers what the lines say, section by section."""

    def __init__(self, folder: Path) -> None:
        self.result = Imported()
        self._folder = folder
        self._first = Listener(None, [])
        self._listeners = [self._first]
        self._bridges: list[Bridge] = []
        self._anonymous: list[Line] = []
        self._rules: list[dict[str, str]] = []
        self._port, self._bound = "", ""

    def take(self, line: Line) -> None:
        """One setting, in its place. Raises ImportFileError."""
        key = line.key
        if key == "connection":
            self._bridges.append(Bridge(line))
        elif self._bridges and self._bridges[-1].take(line):
            return
        elif key == "listener":
            self._listen(line)
        elif key in ("port", "bind_address"):
            self._port = line.value if key == "port" else self._port
            self._bound = line.value if key == "bind_address" else self._bound
            self._first.line = self._first.line or line
        elif key in _PER_LISTENER:
            self._listeners[-1].given[key] = line
        elif key == "allow_anonymous":
            flag(line)
            self._anonymous.append(line)
        elif key == "password_file":
            self._users(line)
        elif key == "acl_file":
            self._acl(line)
        elif key == "log_type":
            if line.value in ("all", "debug"):
                self.set("log.level", "debug", line)
        elif key in _SAME:
            targets, reading, differs = _SAME[key]
            for target in targets:
                self.set(target, reading(line), line)
            if differs:
                self.remark(line, f"{targets[0]} differs: {differs}")
        elif key == "max_connections" and len(self._listeners) <= 2:
            self.set("mqtt.max_connections", "unlimited" if number(line) < 0 else number(line), line)
        else:
            why = _WHY.get(key, "unknown mosquitto setting")
            self.remark(line, f"no counterpart: {why}")

    def finish(self) -> Imported:
        """Listeners, anonymous clients and bridges, which need the whole file. Raises ImportFileError."""
        if self._port or self._bound:
            self._first.addresses = _addresses(self._bound, self._port or "1883")
        listeners = [one for one in self._listeners if one.addresses or one.path]
        by_setting: dict[str, list[str]] = {}
        for listener in listeners:
            self._add(listener, by_setting)
        for setting, addresses in by_setting.items():
            self.set(setting, addresses, Line("listeners", "listener", ", ".join(addresses)))
        if listeners and "listen" not in by_setting:
            self.set("listen", [], Line("listeners", "listener", "no plain TCP listener"))
        self._who(bool(listeners))
        if self._rules:
            self.set("acl", self._rules, Line("acl_file", "acl_file", ""))
        if self._bridges:
            rows = [bridge.row() for bridge in self._bridges]
            names = ", ".join(bridge.line.value for bridge in self._bridges)
            self.set("uplink", rows, Line("connections", "connection", names))
            for bridge in self._bridges:
                self.result.remarks += bridge.remarks
        return self.result

    def set(self, target: str, value: object, line: Line) -> None:
        """One of our settings. A value that ours does not take is a remark."""
        entry = TABLE[target]
        try:
            self.result.taken[target] = Taken(entry.kind.parse(value), line.source)
        except ValueError as error:
            said = f"{error.key} = {quoted(str(error.value))}" if isinstance(error, EntryError) else quoted(line.value)
            self.remark(line, f"no counterpart for {said}: {target} is {entry.kind.allowed} and keeps its default")

    def remark(self, line: Line, text: str) -> None:
        self.result.remarks.append(f"{line.where}: {line.key}: {text}")

    def _listen(self, line: Line) -> None:
        """listener PORT [ADDRESS], with port 0 listener 0 PATH."""
        port, _, host = line.value.partition(" ")
        if not port.isdigit() or int(port) > 65535 or (port == "0" and not host):
            raise ImportFileError(f"{line.where}: listener {line.value}: expected a port and an optional address")
        if port == "0":
            self._listeners.append(Listener(line, [], host.strip()))
        else:
            self._listeners.append(Listener(line, _addresses(host.strip(), port)))

    def _add(self, listener: Listener, by_setting: dict[str, list[str]]) -> None:
        if listener.path:
            assert listener.line is not None
            self.set("listeners.unix", listener.path, listener.line)
            return
        setting = listener.setting
        by_setting.setdefault(setting, []).extend(listener.addresses)
        files = {"certfile": "tls.cert", "keyfile": "tls.key", "cafile": "tls.client_ca", "crlfile": "tls.crl"}
        for key, target in files.items():
            line = listener.given.get(key)
            if line is None:
                continue
            before = self.result.taken.get(target)
            if before is not None and str(before.value) != line.value:
                self.remark(line, f"no counterpart: all listeners share {target}, which is already {before.value}")
            elif setting in ("listeners.tls", "listeners.mtls", "listeners.wss"):
                self.set(target, line.value, line)
        if "require_certificate" in listener.given and listener.value("use_identity_as_username") != "true":
            self.set("tls.certificate_user", "off", listener.given["require_certificate"])
        if origin := listener.given.get("websockets_origin"):
            self.set("websocket.origins", [origin.value], origin)

    def _who(self, listens: bool) -> None:
        """Whether clients without a name come in; with a listener of its own mosquitto lets none in unless told to."""
        said = {line.value for line in self._anonymous}
        if len(said) > 1:
            self.remark(
                self._anonymous[-1],
                "no counterpart: it differs by listener; anonymous clients are refused on all listeners",
            )
        if said:
            self.set("allow_anonymous", "false" if "false" in said else "true", self._anonymous[0])
        elif listens:
            self.set("allow_anonymous", "false", Line("default", "allow_anonymous", "false"))

    def _users(self, line: Line) -> None:
        names = users_of(text_of(self._folder / line.value, line)) if (self._folder / line.value).exists() else []
        who = (
            f"{len(names)} users ({', '.join(names[:5])}{', ...' if len(names) > 5 else ''})" if names else "its users"
        )
        self.remark(line, f"no counterpart: the password hashes are incompatible: run forebay user add NAME for {who}")

    def _acl(self, line: Line) -> None:
        path = self._folder / line.value
        if not path.exists():
            self.remark(line, f"not imported: there is no {path}")
            return
        for rule in read_acl(text_of(path, line), path.name):
            row = {"deny": "readwrite"} if rule.access == "deny" else {"allow": rule.access}
            row["topic"] = rule.topic
            if rule.user is not None:
                row["username"] = rule.user
            elif not rule.pattern:
                self.result.remarks.append(
                    f"{rule.where}: topic: differs: applies to all clients; in mosquitto only to anonymous ones"
                )
            self._rules.append(row)


def _addresses(host: str, port: str) -> list[str]:
    if not host:
        return [f"0.0.0.0:{port}", f"[::]:{port}"]
    return [f"[{host}]:{port}" if ":" in host else f"{host}:{port}"]


def convert(text: str, folder: Path) -> Imported:
    """The settings of a mosquitto.conf that lies in ``folder``. Raises ImportFileError."""
    conversion = Conversion(folder)
    for line in read(text, folder):
        conversion.take(line)
    return conversion.finish()


def known() -> set[str]:
    """The keys of mosquitto.conf that are known here, with a counterpart or with a reason."""
    own = {"connection", "listener", "port", "bind_address", "allow_anonymous", "password_file", "acl_file", "log_type"}
    return own | set(_PER_LISTENER) | set(_SAME) | set(_WHY)
