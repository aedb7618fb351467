"""The uplink settings: one ``[[uplink]]`` table for each remote broker.

See docs/reference/uplinks.md.
"""

import dataclasses
import json
import re
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.core.base.limits import NEVER
from gateway.core.base.stamp import NO_STAMP, PROPERTY
from gateway.core.base.uplink_config import Rule, host_rules, looping
from gateway.settings.entry import RowError, group, setting
from gateway.settings.groups import timestamps
from gateway.settings.groups.replay import SparkplugRow, SparkplugTable
from gateway.settings.kinds import Boolean, Choice, Duration, FilePath, Integer, Kind, Size
from gateway.settings.uplink_kinds import (
    VERSIONS,
    DeadLetters,
    Names,
    Proxy,
    Remote,
    Remotes,
    Rules,
    Text,
    Version,
    checked,
)
from gateway.settings.uplink_presets import NO_PRESET, PRESETS

_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,64}")
_UNLIMITED: Final = {"unlimited": 0}
_TOPIC: Final = Text(
    "a topic without wildcards and outside $share and $delayed, or empty", re.compile(r"(?!\$(share|delayed)/)[^+#]*")
)


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class UplinkRow:
    """One ``[[uplink]]``. Field names end in their unit; 0 = none or unlimited."""

    name: str
    addresses: tuple[Remote, ...]  # the first is the one to be on
    version: int
    client_id: str  # "" = made from this gateway's own id
    user: str
    password: str = dataclasses.field(repr=False)
    password_file: Path | None
    ca: Path | None
    cert: Path | None
    key: Path | None
    server_name: str
    alpn: tuple[str, ...]
    insecure: bool
    verify_name: bool
    tls_min_version: str
    keep_alive_s: int
    session_expiry_s: int
    rules: tuple[Rule, ...]
    max_rate: int
    max_bytes_per_s: int
    max_bytes: int
    when_full: str
    max_age_s: int
    max_inflight: int
    dead_letter: str | bool  # a topic prefix; True = the private queue, "" = none
    retain: bool
    heartbeat_ms: int
    heartbeat_topic: str
    status_topics: str
    status_topic: str
    hold_off_ms: int
    sparkplug: SparkplugRow | None = None
    preset: str = ""
    ack_timeout_ms: int = 0
    max_qos: int = 2
    max_payload: int = 0
    max_topic_levels: int = 0
    max_topic_size: int = 0
    origin_property: bool = True
    try_private: bool = True
    proxy: str = ""
    proxy_user: str = ""
    proxy_password_file: Path | None = None
    clean_session: bool = False
    connect_timeout_ms: int = 10_000
    connack_timeout_ms: int = 10_000
    timestamp: str = NO_STAMP.place
    timestamp_field: str = NO_STAMP.field
    timestamp_format: str = NO_STAMP.format
    trust_timestamp: bool = False


class Field(NamedTuple):
    """One key of ``[[uplink]]``; ``default`` is None where the key must be given."""

    name: str  # of the attribute of Uplink
    kind: Kind
    default: object
    help: str


FIELDS: Final[dict[str, Field]] = {
    "name": Field("name", Text("1 to 64 of A-Z a-z 0-9 . _ -", _NAME), None, "Name used in commands and topics."),
    "addresses": Field(
        "addresses", Remotes(), None, "Broker addresses in failover order. The uplink fails back to the first."
    ),
    "rules": Field("rules", Rules(), None, "Topics to forward, and their direction."),
    "preset": Field(
        "preset",
        Text(f"one of {', '.join(PRESETS)}, or empty", re.compile("|".join([*PRESETS, ""]))),
        "",
        "Kind of remote broker. Its limits replace the defaults of the keys that are not set.",
    ),
    "version": Field("version", Version(), "5", "MQTT protocol version."),
    "client_id": Field(
        "client_id",
        Text("a client identifier"),
        "",
        "Client id on the remote broker; empty = derived from the gateway id.",
    ),
    "user": Field("user", Text("a user name"), "", "User name on the remote broker; empty = none."),
    "password": Field("password", Text("a password"), "", "Password on the remote broker."),
    "password_file": Field(
        "password_file", FilePath(), "", "File with the password in its first line, read at each connection."
    ),
    "ca": Field("ca", FilePath(), "", "CA certificates used to verify the broker; empty = system CAs."),
    "cert": Field("cert", FilePath(), "", "Certificate chain of this gateway, read at each connection."),
    "key": Field("key", FilePath(), "", "Private key of cert, without a passphrase."),
    "server_name": Field(
        "server_name",
        Text("a host name"),
        "",
        "Name expected in the broker's certificate; empty = the host of the address.",
    ),
    "alpn": Field("alpn", Names(), [], "Protocols offered in the TLS handshake."),
    "insecure": Field("insecure", Boolean(), False, "Skip certificate verification. For tests only."),
    "verify_name": Field(
        "verify_name", Boolean(), True, "Check the host name in the broker's certificate, and not only its CA."
    ),
    "tls_min_version": Field("tls_min_version", Choice("1.2", "1.3"), "1.2", "Oldest TLS version to accept."),
    "proxy": Field("proxy", Proxy(), "", "HTTP proxy that is asked to CONNECT to the broker; empty = none."),
    "proxy_user": Field("proxy_user", Text("a user name", re.compile("[^:]*")), "", "User name at the proxy."),
    "proxy_password_file": Field("proxy_password_file", FilePath(), "", "File with that user's password."),
    "origin_property": Field(
        "origin_property", Boolean(), True, "Identify this gateway with a user property in CONNECT. MQTT 5 only."
    ),
    "try_private": Field(
        "try_private",
        Boolean(),
        True,
        "With in rules on 3.1.1, connect as a mosquitto bridge if the broker allows it, to receive retain flags.",
    ),
    "ack_timeout": Field(
        "ack_timeout_ms",
        Duration(1, 86400, ms=True, words={"never": 0}),
        "10s",
        "Reconnect when the remote broker has read a message but not acknowledged it for this long.",
    ),
    "max_qos": Field("max_qos", Integer(1, 2), 2, "Highest QoS that the remote broker supports."),
    "max_payload": Field(
        "max_payload", Size(words=_UNLIMITED), "unlimited", "Larger payloads are dead-lettered without being sent."
    ),
    "max_topic_levels": Field(
        "max_topic_levels", Integer(1, 65535, _UNLIMITED), "unlimited", "The same for remote topics with more levels."
    ),
    "max_topic_size": Field(
        "max_topic_size", Integer(1, 65535, _UNLIMITED), "unlimited", "The same for remote topics with more bytes."
    ),
    "keep_alive": Field("keep_alive_s", Duration(1, 65535), "30s", "MQTT keep alive of the uplink connection."),
    "session_expiry": Field(
        "session_expiry_s",
        Duration(0, words={"never": NEVER}),
        "7d",
        "Session expiry interval requested from the remote broker, for incoming messages. MQTT 5 only.",
    ),
    "clean_session": Field(
        "clean_session",
        Boolean(),
        False,
        "Ask for a remote session that ends with the connection, so that no incoming message waits there during an "
        "outage. Outgoing messages are still queued.",
    ),
    "connect_timeout": Field(
        "connect_timeout_ms",
        Duration(1, 3600, ms=True),
        "10s",
        "Time limit of each step of opening a connection: DNS, TCP, proxy, TLS and WebSocket.",
    ),
    "connack_timeout": Field(
        "connack_timeout_ms", Duration(1, 3600, ms=True), "10s", "Time limit for the remote broker's CONNACK."
    ),
    "max_rate": Field(
        "max_rate", Integer(0, 1_000_000, _UNLIMITED), "unlimited", "Maximum messages per second sent from the queue."
    ),
    "max_bytes_per_s": Field(
        "max_bytes_per_s", Size(words=_UNLIMITED), "unlimited", "Maximum bytes per second sent from the queue."
    ),
    "max_bytes": Field(
        "max_bytes", Size(words=_UNLIMITED), "unlimited", "Maximum size of this uplink's queue on disk."
    ),
    "when_full": Field(
        "when_full",
        Choice("drop_oldest", "drop_newest"),
        "drop_oldest",
        "Which messages to drop (and count) when max_bytes is reached.",
    ),
    "max_age": Field("max_age_s", Duration(words={"never": 0}), "never", "Maximum age of queued messages."),
    "max_inflight": Field(
        "max_inflight",
        Integer(1, 65535, {"as for clients": 0}),
        "as for clients",
        "Maximum unacknowledged messages. The remote broker's Receive Maximum can lower it.",
    ),
    "dead_letter": Field(
        "dead_letter",
        DeadLetters(_TOPIC),
        True,
        "Where rejected messages go: true = a private queue, or a local topic prefix; empty = count and drop them.",
    ),
    "retain": Field("retain", Boolean(), True, "Forward the retain flag."),
    "timestamp": Field(
        "timestamp",
        timestamps.PLACE,
        NO_STAMP.place,
        "Send each message's arrival time in its payload, or as the user property forebay-received.",
    ),
    "timestamp_field": Field("timestamp_field", timestamps.FIELD, NO_STAMP.field, "Name of that payload field."),
    "timestamp_format": Field("timestamp_format", timestamps.FORMAT, NO_STAMP.format, "Format of that payload field."),
    "trust_timestamp": Field(
        "trust_timestamp",
        Boolean(),
        False,
        "Ask the remote gateway for the arrival times of incoming messages, and keep them. MQTT 5 only.",
    ),
    "heartbeat": Field(
        "heartbeat_ms",
        Duration(0, 86400, ms=True),
        "30s",
        "Interval between round-trip messages that verify that the remote broker forwards; 0 = off.",
    ),
    "heartbeat_topic": Field(
        "heartbeat_topic", _TOPIC, "", "Heartbeat topic on the remote broker; empty = forebay/heartbeat/CLIENT_ID."
    ),
    "status_topics": Field(
        "status_topics",
        Choice("both", "local", "off"),
        "both",
        "Where to publish the connection state as a retained 1 or 0: locally, or also remotely with a Last Will.",
    ),
    "status_topic": Field(
        "status_topic",
        _TOPIC,
        "",
        "Topic of the connection state; empty = $SYS/broker/connection/ID/state, as in mosquitto.",
    ),
    "hold_off": Field(
        "hold_off_ms",
        Duration(1, 86400, ms=True),
        "60s",
        "Time on a fallback address before the first address is retried.",
    ),
    "sparkplug": Field(
        "sparkplug", SparkplugTable(), False, "Forward edge nodes as live Sparkplug nodes, with outage data as history."
    ),
}


@final
class Uplinks:
    """The list of ``[[uplink]]`` tables; as text the same list in JSON."""

    allowed = (
        "tables with name, addresses and rules, other keys in docs/reference/uplinks.md; as text a list of them in JSON"
    )

    def parse(self, value: object) -> list[UplinkRow]:
        if not isinstance(value, list):
            raise ValueError
        found: list[UplinkRow] = []
        for number, row in enumerate(value, 1):
            uplink = parsed(row, f"[{number}]")
            if any(uplink.name == other.name for other in found):
                raise RowError(f"[{number}].name", uplink.name, "a unique name")
            for other in found:
                _check_pair(other, uplink)
            found.append(uplink)
        return found

    def from_text(self, text: str) -> object:
        try:
            return json.loads(text or "[]")
        except (ValueError, RecursionError):
            return text

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        return "[" + ", ".join("{ " + ", ".join(pairs(uplink)) + " }" for uplink in value) + "]"


def parsed(row: object, at: str) -> UplinkRow:
    """Parse one table. ``at`` locates it in errors until its name is known. Raises RowError."""
    if not isinstance(row, dict):
        raise RowError(at, row, Uplinks.allowed)
    name = row.get("name")
    if isinstance(name, str) and _NAME.fullmatch(name):
        at = f".{name}"
    for key in row:
        if key not in FIELDS:
            raise RowError(f"{at}.{key}", "***", f"one of the keys {', '.join(FIELDS)}")
    values: dict[str, object] = {}
    defaults = PRESETS.get(str(row.get("preset")), NO_PRESET).defaults()
    for key, field in FIELDS.items():
        if key == "rules" and row.get("sparkplug", False) is not False and row.get(key, []) == []:
            values[field.name] = ()
            continue
        given = row.get(key, defaults.get(key, field.default))
        try:
            values[field.name] = checked(f"{at}.{key}", field.kind, given)
        except RowError as error:
            raise (
                RowError(f"{at}.{key}", "***", field.kind.allowed) if key in ("password", "proxy") else error
            ) from None
    uplink = UplinkRow(**values)  # type: ignore[arg-type] # as the kinds make them
    _check_together(uplink, at)
    if uplink.sparkplug is not None and "max_rate" in row and not uplink.max_rate:
        return dataclasses.replace(uplink, sparkplug=dataclasses.replace(uplink.sparkplug, unlimited=True))
    return uplink


def _check_together(uplink: UplinkRow, at: str) -> None:
    """Validate constraints between settings."""
    if uplink.password and uplink.password_file is not None:
        raise RowError(f"{at}.password_file", str(uplink.password_file), "either password or password_file, not both")
    if (uplink.password or uplink.password_file is not None) and not uplink.user:
        raise RowError(f"{at}.user", uplink.user, "a user name, since there is a password")
    if uplink.proxy_password_file is not None and not uplink.proxy_user:
        raise RowError(f"{at}.proxy_user", "", "a user name, since there is a proxy_password_file")
    if uplink.proxy_user and (not uplink.proxy or uplink.proxy_password_file is None):
        raise RowError(f"{at}.proxy_user", uplink.proxy_user, "proxy and proxy_password_file as well")
    for key, there, path in (("cert", uplink.key, uplink.cert), ("key", uplink.cert, uplink.key)):
        if there is not None and path is None:
            raise RowError(f"{at}.{key}", "", "a PEM file, since cert and key belong together")
    if (uplink.ca or uplink.cert or uplink.insecure) and not any(remote.tls for remote in uplink.addresses):
        addresses = [str(remote) for remote in uplink.addresses]
        raise RowError(f"{at}.addresses", addresses, "mqtts:// or wss://, since TLS options are set")
    if uplink.version != VERSIONS["5"] and (uplink.timestamp == PROPERTY or uplink.trust_timestamp):
        raise RowError(f"{at}.version", "3.1.1", '"5", since the arrival time is to be a user property')
    if uplink.version != VERSIONS["5"] and (pair := looping(_ordinary_rules(uplink))):
        raise RowError(
            f"{at}.version",
            "3.1.1",
            f'"5", whose No Local option prevents a routing loop, or other rules: {pair}',
        )


def inbound_only(uplink: UplinkRow) -> list[Rule]:
    """Return the rules that only receive, because on MQTT 3.1.1 the remote broker would echo sent messages back."""
    return [] if uplink.version == VERSIONS["5"] else host_rules(list(uplink.rules))


def _ordinary_rules(uplink: UplinkRow) -> list[Rule]:
    exempt = inbound_only(uplink)
    return [rule for rule in uplink.rules if rule not in exempt]


def _loop_between(one: UplinkRow, other: UplinkRow) -> str:
    first, second = _ordinary_rules(one), _ordinary_rules(other)
    return looping(first + second) or looping(first + inbound_only(other)) or looping(second + inbound_only(one))


def _check_pair(one: UplinkRow, other: UplinkRow) -> None:
    """Reject duplicate client ids and routing loops between two uplinks to the same broker."""
    if not {(at.host, at.port) for at in one.addresses} & {(at.host, at.port) for at in other.addresses}:
        return
    if one.client_id and one.client_id == other.client_id:
        raise RowError(
            f".{other.name}.client_id",
            other.client_id,
            f"a different client id from {one.name}, which uses the same broker",
        )
    if VERSIONS["3.1.1"] in (one.version, other.version) and (pair := _loop_between(one, other)):
        allowed = f"rules that do not overlap those of {one.name}: both use the same broker, and one uses 3.1.1"
        raise RowError(f".{other.name}.rules", pair, allowed)


def pairs(uplink: UplinkRow) -> list[str]:
    """Return ``key = value`` for each key that differs from its default, except the password."""
    found: list[str] = []
    defaults = PRESETS.get(uplink.preset, NO_PRESET).defaults()
    for key, field in FIELDS.items():
        value = getattr(uplink, field.name)
        explicit = key == "max_rate" and uplink.sparkplug is not None and uplink.sparkplug.unlimited
        if explicit or field.default is None or value != field.kind.parse(defaults.get(key, field.default)):
            found.append(f"{key} = " + ('"***"' if key == "password" else field.kind.show(value)))
    return found


@group("Uplinks")
class UplinkSettings:
    uplink: list[UplinkRow] = setting("uplink", Uplinks(), [], "Uplinks (MQTT bridges) to other brokers.")

    @property
    def sparkplug_uplinks(self) -> list[tuple[UplinkRow, SparkplugRow]]:
        return [(row, row.sparkplug) for row in self.uplink if row.sparkplug is not None]
