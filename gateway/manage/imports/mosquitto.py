"""Convert mosquitto.conf to settings. Refuse a conversion that would grant more access, drop encryption or lose a
bridge.
"""

import dataclasses
import math
import os
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple, final

import tomlkit

from gateway.broker.imports import mosquitto_db
from gateway.broker.imports.table import ImportFileError
from gateway.common.settings.entry import RowError
from gateway.common.settings.kinds import EntryError, quoted
from gateway.common.settings.table import TABLE
from gateway.manage.imports.convert import ConvertedSetting, Imported
from gateway.manage.imports.mosquitto_access import OF_LISTENER, SECURITY, AccessConversion, Listener, refuse
from gateway.manage.imports.mosquitto_bridge import Bridge
from gateway.manage.imports.mosquitto_file import Line, flag, located, number, read
from gateway.manage.imports.mosquitto_users import STAYS_IN_USE, UserConversion

_STOP_FIRST: Final = "stop mosquitto before the gateway's first start"
LOCAL_REMARKS: Final = (STAYS_IN_USE, _STOP_FIRST)  # these do not apply when the files are uploaded
_SPANS: Final = {"h": "h", "d": "d", "w": "w", "m": 30, "y": 365}  # a month of mosquitto's is 30 days


def _limit(none: object) -> Callable[[Line], object]:
    return lambda line: none if number(line) <= 0 else number(line)


def _span(line: Line) -> object:
    match = re.fullmatch(r"([0-9]{1,6})([hdwmy])", line.word)
    if match is None:
        raise ImportFileError(f"{line.where}: {line.key} {line.value}: expected a number and h, d, w, m or y")
    count, letter = match.groups()
    unit = _SPANS[letter]  # our letter, or a number of days
    return f"{int(count) * unit}d" if isinstance(unit, int) else f"{count}{unit}"


class _Restriction(NamedTuple):
    """A setting that cannot be imported if its value restricts the clients."""

    restricts: Callable[[Line], bool]
    why: str


# their key -> ours, how the value is read, and what differs
_SAME: Final[Mapping[str, tuple[tuple[str, ...], Callable[[Line], object], str]]] = {
    "max_inflight_messages": (("mqtt.max_inflight",), _limit(65535), ""),
    "max_queued_messages": (
        ("mqtt.max_mqueue_len",),
        _limit("unlimited"),
        "applies only to non-persistent sessions; persistent ones queue on disk, bounded by store.max_bytes",
    ),
    "max_queued_bytes": (("mqtt.max_mqueue_bytes",), _limit("unlimited"), "non-persistent sessions only"),
    "max_packet_size": (("mqtt.max_packet_size",), _limit("256MiB"), ""),
    "message_size_limit": (("mqtt.max_packet_size",), _limit("256MiB"), "it bounds the whole packet"),
    "persistent_client_expiration": (
        ("mqtt.session_expiry_interval", "mqtt.max_session_expiry_interval"),
        _span,
        "",
    ),
    "queue_qos0_messages": (("mqtt.mqueue_store_qos0_persistent",), flag, ""),
    "upgrade_outgoing_qos": (("mqtt.upgrade_qos",), flag, ""),
    "sys_interval": (("sys_interval",), lambda line: max(number(line), 0), ""),
    "max_keepalive": (
        ("mqtt.max_keepalive",),
        lambda line: number(line) if 0 < number(line) < 65535 else "unlimited",
        "like current mosquitto, it refuses 3.1.1 clients with a longer Keep Alive or none; remove it to admit them",
    ),
    "max_topic_alias": (("mqtt.max_topic_alias",), number, ""),
}
_PACKET: Final = "mqtt.max_packet_size"
_NOTHING: Final = "not configurable"
# Keys without a counterpart, which get a remark.
_WHY: Final = {
    "autosave_interval": "every commit is saved before it is acknowledged",
    "autosave_on_changes": "every commit is saved before it is acknowledged",
    "memory_limit": "queues have their own limits: see mqtt.max_waiting_bytes",
    "max_inflight_bytes": "the inflight window counts messages, not bytes",
    "allow_duplicate_messages": "each overlapping subscription gets a delivery with its identifier",
    "retain_expiry_interval": "each message's own expiry applies",
    "auto_id_prefix": "assigned client ids have a fixed prefix",
    "set_tcp_nodelay": "always enabled",
    "ciphers_tls1.3": "the TLS library's defaults apply",
    "dhparamfile": "the TLS library's defaults apply",
    "tls_engine": "only key files are supported",
    "tls_keyform": "only key files are supported",
    "tls_engine_kpass_sha1": "only key files are supported",
    "http_dir": "no files are served; see http.listen for the web UI",
    "websockets_headers_size": _NOTHING,
    "websockets_log_level": "log.level",
    "log_dest": "logs go to stderr, which systemd collects",
    "log_facility": "logs go to stderr, which systemd collects",
    "log_timestamp": _NOTHING,
    "log_timestamp_format": _NOTHING,
    "connection_messages": "connections are logged at the level info: see log.level",
    "retry_interval": "mosquitto ignores it too",
    "pid_file": "systemd tracks the process id",
    "user": "systemd starts the gateway as its own user",
    "check_retain_source": "a retained message is delivered to any client that may read its topic",
}
_PSK: Final = "pre-shared keys (PSK) are not supported"
_PLUGINS: Final = "plugins are not supported, and this one may restrict access; remove the line to import the rest"
_UNSAFE: Final = {  # without a counterpart, the gateway would allow more or encrypt less
    "psk_hint": _PSK,
    "psk_file": _PSK,
    "plugin": _PLUGINS,
    "auth_plugin": _PLUGINS,
    "global_plugin": _PLUGINS,
    "mount_point": "all listeners share one topic namespace",
    "bind_interface": "give the listener an address of that interface instead",
    "clientid_prefixes": "use ACL rules that match client ids instead",
}
_QOS: Final = _Restriction(lambda line: number(line) < 2, "every QoS is available; remove the line to accept that")
_RESTRICTIONS: Final[Mapping[str, _Restriction]] = {
    "max_qos": _QOS,
    "maximum_qos": _QOS,
    "retain_available": _Restriction(
        lambda line: not flag(line), "messages can be retained; remove the line to accept that"
    ),
    "allow_zero_length_clientid": _Restriction(
        lambda line: not flag(line),
        "a client without an id is assigned one; remove the line to accept that",
    ),
    "use_subject_as_username": _Restriction(
        flag, "the user name is the certificate's common name: use use_identity_as_username"
    ),
}
_PERSISTENCE: Final = ("persistence", "retained_persistence", "persistence_location", "persistence_file")
# The other keys that are known, and so not refused.
_OWN: Final = frozenset(
    {
        "connection",
        "listener",
        "port",
        "bind_address",
        "per_listener_settings",
        "log_type",
        "auth_plugin_deny_special_chars",
        *_PERSISTENCE,
    }
)
# setting -> what it refuses, and the value that comes closest to mosquitto
_STRICTER: Final = {
    "mqtt.max_packet_size": ("packets above {} are refused", '"256MiB"'),
    "mqtt.max_topic_levels": ("topics with more than {} levels are refused", "201"),
    "mqtt.max_subscriptions": ("subscriptions beyond {} are refused", "2147483647"),
    "mqtt.max_retained_bytes": ("retained messages beyond {} or a share of the quota are refused", '"unlimited"'),
    "mqtt.connect_timeout": ("a client must send CONNECT within {}", '"90s"'),
    "address_pending_connections": ("an address may have {} connections that have not sent CONNECT", '"unlimited"'),
    "auth.failures_per_minute": ("an address is refused after {} wrong passwords in a minute", '"unlimited"'),
    "websocket.origins": ("web pages from other hosts cannot use WebSocket, nor libraries without a login", '["*"]'),
    "tls.ciphers": ("TLS 1.2 clients need a cipher suite with forward secrecy", '"DEFAULT"'),
}
_WITH_ACL: Final = (
    "a client whose will the ACL denies is refused at CONNECT: allow the will's topic in acl",
    "a shared subscription is refused unless acl allows its whole filter",
)
_WITH_USERS: Final = "a session belongs to its user: forebay sessions reassign gives it to another"


@final
class Conversion:
    """Collects the lines, section by section. Methods raise ImportFileError."""

    def __init__(self, folder: Path) -> None:
        self.result = Imported()
        self._folder = folder
        self._listeners = [Listener(None)]  # the first is mosquitto's default listener
        self._bridges: list[Bridge] = []
        self._per_listener = False  # per_listener_settings
        self._security: dict[str, Line] = {}  # of all listeners
        self._persistence: dict[str, Line] = {}
        self._sizes: dict[str, Line] = {}  # the two limits of the packet size

    def take(self, line: Line) -> None:
        key = line.key
        if key in ("bridge_cafile", "bridge_certfile", "bridge_keyfile"):
            line = line._replace(value=str(located(self._folder, line.value)))
        if key == "connection":
            self._bridges.append(Bridge(line._replace(value=line.word)))
        elif self._bridges and self._bridges[-1].take(line):
            return
        elif key in ("listener", "port", "bind_address"):
            self._listen(line)
        elif key in OF_LISTENER or key in SECURITY:
            self._of_listener(line)
        elif key == "per_listener_settings":
            self._per_listener = flag(line)
            if self._security or any(SECURITY & listener.given.keys() for listener in self._listeners):
                raise ImportFileError(f"{line.where}: {key}: expected it before any other security setting")
        elif key in _PERSISTENCE:
            self._persistence[key.removeprefix("retained_")] = line
        elif key in _UNSAFE:
            refuse(line, _UNSAFE[key])
        elif key in _RESTRICTIONS and _RESTRICTIONS[key].restricts(line):
            refuse(line, _RESTRICTIONS[key].why)
        elif key == "log_type" and line.word in ("all", "debug"):
            self.set("log.level", "debug", line)
        elif key in _SAME:
            self._limit(line)
        elif key in _WHY:
            self.remark(line, f"no counterpart: {_WHY[key]}")
        elif key not in _OWN and key not in _RESTRICTIONS:
            refuse(line, "unknown mosquitto setting; remove the line if it does not restrict access")

    def finish(self) -> Imported:
        """Convert the listeners and bridges, which need the whole file."""
        default, *listeners = self._listeners
        if default.line is not None:
            default.port = default.port or "1883"
            listeners.insert(0, default)
        elif not listeners:  # mosquitto then serves only this machine, and there admits anyone by default
            default.host, default.port, listeners = "127.0.0.1", "1883", [default]
            default.given.setdefault("allow_anonymous", Line("default", "allow_anonymous", "true"))
        elif default.given:
            refuse(next(iter(default.given.values())), "it belongs to no listener: move it below one")
        for listener in listeners:
            listener.given |= self._security
        AccessConversion(self._folder, listeners, self.require, self.result.remarks).convert()
        UserConversion(self._folder, listeners, self.require, self.result.remarks).convert()
        self._connections(listeners)
        if self._sizes:
            self._packet_size()
        if self._bridges:
            self._uplinks()
        if "persistence" in self._persistence:
            self._database(self._persistence["persistence"])
        self.result.stricter += _stricter_defaults(listeners, self.result.taken)
        return self.result

    def require(self, target: str, value: object, line: Line) -> None:
        """Set a setting whose default would not be safe."""
        try:
            self.result.taken[target] = ConvertedSetting(TABLE[target].kind.parse(value), line.source)
        except RowError as error:
            refuse(line, f"{target}{error}")
        except ValueError:
            refuse(line, f"{target} is {TABLE[target].kind.allowed}")

    def set(self, target: str, value: object, line: Line) -> None:
        """Set a setting. If the value is not allowed, keep the default and add a remark."""
        entry = TABLE[target]
        try:
            self.result.taken[target] = ConvertedSetting(entry.kind.parse(value), line.source)
        except ValueError as error:
            shown_value = (
                f"{error.key} = {quoted(str(error.value))}" if isinstance(error, EntryError) else quoted(line.value)
            )
            self.remark(
                line, f"no counterpart for {shown_value}: {target} is {entry.kind.allowed} and keeps its default"
            )

    def remark(self, line: Line, text: str) -> None:
        self.result.remarks.append(f"{line.where}: {line.key}: {text}")

    def _limit(self, line: Line) -> None:
        targets, reading, differs = _SAME[line.key]
        if targets == (_PACKET,):
            self._sizes[line.key] = line
        else:
            for target in targets:
                self.set(target, reading(line), line)
        if differs:
            self.remark(line, f"{targets[0]} differs: {differs}")

    def _packet_size(self) -> None:
        """Convert the packet size limit. Both of mosquitto's size limits apply, so the lower one counts."""
        line = min(self._sizes.values(), key=lambda directive: number(directive) if number(directive) > 0 else math.inf)
        self.require(_PACKET, "256MiB" if not 0 < number(line) < 256 << 20 else number(line), line)

    def _connections(self, listeners: list[Listener]) -> None:
        lines = [listener.given["max_connections"] for listener in listeners if "max_connections" in listener.given]
        for line in (line for line in lines if number(line) > 0):
            if len(listeners) > 1:
                refuse(line, "listeners have no limits of their own: remove the line, and set mqtt.max_connections")
            self.require("mqtt.max_connections", number(line), line)

    def _of_listener(self, line: Line) -> None:
        given = self._security if line.key in SECURITY and not self._per_listener else self._listeners[-1].given
        if line.key in ("allow_anonymous", "require_certificate", "use_identity_as_username"):
            flag(line)
        elif line.key == "use_username_as_clientid" and flag(line):
            self.remark(line, "no counterpart: client ids are never replaced")
        elif line.key.endswith("file") and line.key in given:
            raise ImportFileError(f"{line.where}: {line.key}: already set in {given[line.key].where}")
        given[line.key] = line

    def _listen(self, line: Line) -> None:
        """Convert a line: listener PORT [ADDRESS], listener 0 PATH, port PORT or bind_address ADDRESS."""
        default = self._listeners[0]
        if line.key == "bind_address":
            default.line, default.host = line, line.word
            return
        port, host, *_ = (*line.words, "", "")
        if not re.fullmatch("[0-9]{1,5}", port) or int(port) > 65535 or (not int(port) and not host):
            raise ImportFileError(f"{line.where}: {line.key} {line.value}: expected a port and an optional address")
        if line.key == "port":
            default.line, default.port = line, port
        else:
            self._listeners.append(Listener(line, host, str(int(port))))

    def _database(self, line: Line) -> None:
        """Validate mosquitto.db. The gateway reads it again when it starts, so mosquitto may still be running."""
        if not flag(line):
            self.remark(line, "no counterpart: acknowledged messages are always persisted; see durability")
            return
        given = {key: directive.value for key, directive in self._persistence.items()}
        name = os.path.join(given.get("persistence_location", ""), given.get("persistence_file", "mosquitto.db"))
        path = located(self._folder, name)
        if not os.path.exists(path) and os.path.exists(beside := located(self._folder.absolute().parent, name)):
            path = beside  # a container's config and data folders
        try:
            content = mosquitto_db.parse(path.read_bytes()).summary()
        except FileNotFoundError, NotADirectoryError, ValueError:
            self.remark(line, f"there is no {path}: if mosquitto is running, stop it and import again")
            self.result.missing_database = str(path)
            return
        except OSError as error:
            content = f"which cannot be read now: {error.strerror}"
        except ImportFileError as error:
            raise ImportFileError(f"{line.where}: {line.key}: {path}: {error}") from None
        self.require("import.mosquitto_db", str(path), line)
        self.remark(line, f"{_STOP_FIRST}, which imports {path} ({content})")

    def _uplinks(self) -> None:
        rows = [bridge.row() for bridge in self._bridges]
        self.require("uplink", rows, self._bridges[-1].line)
        if any("password" in row for row in rows):  # the setting's own text masks them
            tables = tomlkit.array()
            tables.extend(rows)
            self.result.taken["uplink"] = dataclasses.replace(self.result.taken["uplink"], secret=tables.as_string())
        for bridge in self._bridges:
            self.result.remarks += bridge.remarks


def convert(text: str, folder: Path) -> Imported:
    """Convert a mosquitto.conf that is in ``folder``. Raises ImportFileError."""
    conversion = Conversion(folder)
    for line in read(text, folder):
        conversion.take(line)
    return conversion.finish()


def _stricter_defaults(listeners: Sequence[Listener], imported: Collection[str]) -> Iterator[str]:
    """Yield a remark for each default that is stricter than mosquitto's. Skip those in ``imported``."""
    has_passwords = any("password_file" in listener.given for listener in listeners)
    applies = {
        "auth.failures_per_minute": has_passwords,
        "websocket.origins": any(listener.word("protocol") == "websockets" for listener in listeners),
        "tls.ciphers": any(listener.has_tls for listener in listeners),
    }
    for name, (effect, value) in _STRICTER.items():
        if name not in imported and applies.get(name, True):
            yield f"{effect.format(TABLE[name].default)}: set {name} = {value} to behave as mosquitto does"
    if any("acl_file" in listener.given for listener in listeners):
        yield from _WITH_ACL
    if has_passwords or any(listener.names_by_certificate for listener in listeners):
        yield _WITH_USERS
