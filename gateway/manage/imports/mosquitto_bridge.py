"""Convert a mosquitto bridge to an uplink."""

import re
import socket
import time
from pathlib import Path
from typing import Any, Final, final

from gateway.broker.imports.table import ImportFileError
from gateway.common.auth.trust import lacks_root
from gateway.common.settings.entry import RowError
from gateway.common.settings.groups.uplink import parsed
from gateway.manage.imports.mosquitto_access import refuse
from gateway.manage.imports.mosquitto_file import Line, flag, number

_VERSIONS: Final = {"mqttv31": "3.1.1", "mqttv311": "3.1.1", "mqttv50": "5"}
_PLAIN: Final = {  # their keys whose value is ours as it stands
    "remote_clientid": "client_id",
    "clientid": "client_id",
    "remote_username": "user",
    "username": "user",
    "bridge_cafile": "ca",
    "bridge_certfile": "cert",
    "bridge_keyfile": "key",
    "notification_topic": "status_topic",
    "remote_password": "password",
    "password": "password",
}
_SWITCHES: Final = {
    "bridge_outgoing_retain": "retain",
    "try_private": "try_private",
    "cleansession": "clean_session",
}
_WHY: Final = {
    "local_cleansession": "outgoing messages are always queued on disk",
    "restart_timeout": "reconnects use exponential backoff from 100 ms to 30 s",
    "start_type": "an uplink always stays connected; forebay uplink pause stops it",
    "round_robin": "the first address is the primary, the others are fallbacks",
    "idle_timeout": "an uplink always stays connected",
    "threshold": "an uplink always stays connected",
    "bridge_attempt_unsubscribe": "an uplink leaves no subscriptions to remove",
    "bridge_max_packet_size": "the remote broker announces this in its CONNACK",
    "bridge_bind_address": "the operating system chooses",
    "local_clientid": "an uplink has a fixed session; messages queued in mosquitto.db under this id do not reach it",
    "local_username": "an uplink does not log in to the local broker: only its topic rules limit it",
    "local_password": "an uplink does not log in to the local broker",
}
_UNSAFE: Final = {
    "bridge_identity": "pre-shared keys (PSK) are not supported",
    "bridge_psk": "pre-shared keys (PSK) are not supported",
    "bridge_capath": "put the certificates in one bridge_cafile",
}
_SYSTEM_CAS: Final = "/etc/ssl/certs"
_NO_ROOT: Final = (
    "a certificate in it has no valid root CA there, so an uplink would trust brokers that mosquitto does not: "
    "remove that certificate, or add its chain"
)


@final
class Bridge:
    """A mosquitto bridge: the settings that follow ``connection NAME``."""

    def __init__(self, line: Line) -> None:
        self.line = line
        self.remarks: list[str] = []
        self._row: dict[str, str | int | list[str]] = {}
        self._addresses: list[str] = []
        self._rules: list[dict[str, str | int]] = []
        self._version = ""
        self._tls = False
        self._if_tls: dict[str, object] = {}  # keys that the row gets only with TLS
        self._notify = {"notifications": True, "notifications_local_only": False}

    def take(self, line: Line) -> bool:
        """Accept a setting if it belongs to a bridge, and return whether it does. Raises ImportFileError."""
        key, value = line.key, line.value
        if key in ("address", "addresses"):
            self._addresses += map(_address, line.words)
        elif key == "topic":
            self._topic(line)
        elif key in _PLAIN:
            self._row[_PLAIN[key]] = value
            if key == "bridge_cafile" and lacks_root(Path(value), time.time_ns() // 1_000_000_000):
                refuse(line, _NO_ROOT)
            self._tls = self._tls or key in ("bridge_cafile", "bridge_certfile")
        elif key in _SWITCHES:
            self._row[_SWITCHES[key]] = flag(line)
        elif key in self._notify:
            self._notify[key] = flag(line)
        elif key == "keepalive_interval":
            self._row["keep_alive"] = max(number(line), 1)
        elif key == "bridge_alpn":
            self._row["alpn"] = [value]
        elif key in ("bridge_protocol_version", "mqtt_version"):
            if line.word not in _VERSIONS:
                raise ImportFileError(f"{line.where}: {key} {value}: expected {', '.join(_VERSIONS)}")
            self._version = _VERSIONS[line.word]
        elif key in _WHY:
            self.remarks.append(f"{line.where}: {key}: no counterpart: {_WHY[key]}")
        else:
            return self._take_tls(line)
        return True

    def _take_tls(self, line: Line) -> bool:
        if line.key == "bridge_tls_use_os_certs":
            self._tls = flag(line) or self._tls
        elif line.key == "bridge_capath" and line.value.rstrip("/") == _SYSTEM_CAS:
            self._tls = True
        elif line.key == "bridge_insecure":  # mosquitto still verifies the chain
            self._if_tls["verify_name"] = not flag(line)
        elif line.key == "bridge_tls_version":
            self._if_tls["tls_min_version"] = "1.3" if line.word.lower() == "tlsv1.3" else "1.2"
        elif line.key == "bridge_require_ocsp":
            if flag(line):
                refuse(line, "OCSP is not supported")
        elif line.key in _UNSAFE:
            refuse(line, _UNSAFE[line.key])
        else:
            return False
        return True

    def row(self) -> dict[str, Any]:
        """Return the uplink's table. Raises ImportFileError if it has no address or no topic."""
        where = f"{self.line.where}: connection {self.line.value}"
        if not self._addresses:
            raise ImportFileError(f"{where}: expected an address")
        if not self._rules:
            raise ImportFileError(f"{where}: expected a topic")
        scheme = "mqtts" if self._tls else "mqtt"
        status = "local" if self._notify["notifications_local_only"] else "both"
        row = {
            "name": re.sub(r"[^A-Za-z0-9._-]", "-", self.line.value)[:64],
            "addresses": [f"{scheme}://{address}" for address in self._addresses],
            "rules": self._rules,
            "version": self._version or "3.1.1",
            "client_id": f"{socket.gethostname()}.{self.line.value}",  # its session at the remote broker has this id
            "heartbeat": 0,  # the remote broker may allow no other topics
            "status_topics": status if self._notify["notifications"] else "off",
            **self._row,
            **(self._if_tls if self._tls else {}),
        }
        try:
            try:
                parsed(row, "")
            except RowError:
                parsed(row | {"version": "5"}, "")
                row["version"] = "5"
                self.remarks.append(f"{where}: using MQTT 5, which topics that go both ways require")
        except RowError as error:
            refuse(self.line, f"uplink{error}")
        return row

    def _topic(self, line: Line) -> None:
        """Convert a line: topic PATTERN [[[out|in|both] QOS] LOCAL-PREFIX REMOTE-PREFIX]."""
        words = ["" if word == '""' else word for word in line.words]
        pattern, direction, qos, local, remote = [*words, *["", "out", "0", "", ""][len(words) :]][:5]
        direction = direction.lower()
        if not words or len(words) > 5 or direction not in ("out", "in", "both") or qos not in ("0", "1", "2"):
            raise ImportFileError(
                f"{line.where}: topic {line.value}: expected PATTERN, out, in or both, a QoS and two prefixes"
            )
        if not pattern:
            start, _, pattern = local.rpartition("/")
            there, _, last = remote.rpartition("/")
            if pattern != last or not pattern:
                refuse(line, "a topic cannot be mapped to an unrelated remote name")
            local, remote = f"{start}/" if start else "", f"{there}/" if there else ""
        # At QoS 0, which is mosquitto's default, nothing would be kept during an outage.
        rule: dict[str, str | int] = {"direction": direction, "filter": pattern, "qos": max(int(qos), 1)}
        if local:
            rule["local_prefix"] = local
        if remote:
            rule["remote_prefix"] = remote
        self._rules.append(rule)


def _address(word: str) -> str:
    """Parse an address. The port follows the last colon, also after an IPv6 address without brackets."""
    host, _, port = word.rpartition(":")
    return f"[{host}]:{port}" if ":" in host and "[" not in host else word
