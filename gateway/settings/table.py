"""Every setting of Forebay, declared once.

The file, the environment, ``--set``, ``config show``, docs/reference/settings.md and the core's limits all come from
the fields of ``Settings``. Later sources win: default, the board's, file, environment, ``--set``, options such as
``--listen``.
"""

import dataclasses
import difflib
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, final

from gateway.core.base.acl import Acl
from gateway.core.base.limits import (
    DROP_NEWEST,
    DROP_OLDEST,
    HASH_TOPIC,
    LEAST_INFLIGHT,
    NEVER,
    PUSH_BACK,
    ROUND_ROBIN,
    STICKY,
    ClientRule,
    Limits,
)
from gateway.core.base.uplink_config import SESSION_PREFIX
from gateway.settings.board import board_of, defaults_of
from gateway.settings.bridge import state_topics
from gateway.settings.client_types import ClientTypes
from gateway.settings.collector import CollectorSettings
from gateway.settings.entry import PREFIX, Entry, RowError, setting, shown
from gateway.settings.kinds import (
    Address,
    Addresses,
    AmbiguousError,
    Boolean,
    Choice,
    Duration,
    EntryError,
    Expiries,
    FilePath,
    Integer,
    Ratio,
    Size,
    quoted,
)
from gateway.settings.realm_kinds import UNIX_SOCKET, stray_listener
from gateway.settings.replay import NODE_TOPICS
from gateway.settings.sources import SettingsError as SettingsError
from gateway.settings.sources import Sources as Sources
from gateway.settings.sources import read
from gateway.settings.uplink import inbound_only
from gateway.system.boards import NONE
from gateway.system.partition_quota import appliance_quota

POLICIES = {"drop_oldest": DROP_OLDEST, "drop_newest": DROP_NEWEST, "push_back": PUSH_BACK}
STRATEGIES = {
    "round_robin": ROUND_ROBIN,
    "least_inflight": LEAST_INFLIGHT,
    "hash_topic": HASH_TOPIC,
    "sticky": STICKY,
}
STARTS = {"end": 0, "earliest": 1}
_CODES: dict[str, dict[str, int]] = {  # limit -> word -> value
    "mqueue_policy": POLICIES,
    "shared_strategy": STRATEGIES,
    "app_start": STARTS,
}
_UNLIMITED = {"unlimited": 0}
_FOREVER = {"never": NEVER}
_OF_COMMANDS = ("FOREBAY_CONFIG", "FOREBAY_PASSWORD", "FOREBAY_ROOT_SOCKET")  # variables that are no settings


@final
# Its base classes generate no methods: for so many inherited fields, that would slow down every command.
@dataclasses.dataclass(kw_only=True, slots=True)
class Settings(CollectorSettings):
    """The effective values; a field is its dotted name with dots and hyphens as underscores."""

    listen: list[Address] = setting("listen", Addresses(), ["127.0.0.1:1883"], "Plain TCP listeners.")
    listeners_tls: list[Address] = setting(
        "listeners.tls", Addresses(8883), [], "TLS listeners; they need tls.cert and tls.key."
    )
    tls_cert: Path | None = setting(
        "tls.cert", FilePath(), "", "Certificate chain of the TLS listeners: PEM, DER, PKCS#7 or PKCS#12."
    )
    tls_key: Path | None = setting(
        "tls.key", FilePath(), "", "Private key of tls.cert, without a passphrase. It may be the same file."
    )
    tls_min_version: str = setting("tls.min_version", Choice("1.2", "1.3"), "1.2", "Oldest TLS version accepted.")
    data_dir: Path = setting(
        "data_dir", FilePath(required=True), "var", "Folder of the database, the password file and the control socket."
    )
    durability: str = setting(
        "durability",
        Choice("fsync", "os"),
        "fsync",
        'Durability of acknowledged messages: "fsync" survives a power cut, "os" only a broker crash.',
    )
    allow_anonymous: str = setting(
        "allow_anonymous",
        Choice("auto", "true", "false"),
        "auto",
        'Accept clients without a user name; "auto" = on loopback listeners only.',
    )
    password_file: Path | None = setting(
        "password_file", FilePath(), "", "Users and password hashes; empty = passwd in data_dir."
    )

    import_mosquitto_db: Path | None = setting(
        "import.mosquitto_db",
        FilePath(),
        "",
        "A mosquitto.db whose sessions, queues and retained messages the next start imports, once per data_dir.",
    )

    mqtt_max_inflight: int = setting(
        "mqtt.max_inflight",
        Integer(1, 65535),
        32,
        "Maximum unacknowledged outgoing QoS 1 and 2 messages per client. The client's Receive Maximum can lower it.",
        "max_inflight",
    )
    mqtt_receive_maximum: int = setting(
        "mqtt.receive_maximum",
        Integer(1, 65535),
        1000,
        "Maximum unacknowledged incoming QoS 1 and 2 messages per client.",
        "receive_maximum",
    )
    mqtt_max_packet_size: int = setting(
        "mqtt.max_packet_size",
        Size(128, 268_435_460),
        "1MiB",
        "Largest packet that a client may send.",
        "max_packet_bytes",
    )
    mqtt_max_topic_levels: int = setting(
        "mqtt.max_topic_levels", Integer(1, 65535), 128, "Maximum levels in a topic or filter.", "max_topic_levels"
    )
    mqtt_max_clientid_len: int = setting(
        "mqtt.max_clientid_len",
        Integer(23, 65535),
        65535,
        "Maximum length of a client id, in characters.",
        "max_clientid_chars",
    )
    mqtt_max_topic_alias: int = setting(
        "mqtt.max_topic_alias",
        Integer(0, 65535),
        10,
        "Topic aliases that a client may set, 0 = none.",
        "max_topic_alias",
    )
    mqtt_max_mqueue_len: int = setting(
        "mqtt.max_mqueue_len",
        Integer(0, 2**31, _UNLIMITED),
        1000,
        "Maximum messages queued for a non-persistent session. Persistent sessions queue on disk.",
        "max_mqueue_len",
    )
    mqtt_max_mqueue_bytes: int = setting(
        "mqtt.max_mqueue_bytes",
        Size(words=_UNLIMITED),
        "64MiB",
        "Maximum bytes queued for a non-persistent session.",
        "max_mqueue_bytes",
    )
    mqtt_mqueue_store_qos0: bool = setting(
        "mqtt.mqueue_store_qos0",
        Boolean(),
        True,
        "Queue QoS 0 messages for slow clients with non-persistent sessions.",
        "mqueue_store_qos0",
    )
    mqtt_mqueue_store_qos0_persistent: bool = setting(
        "mqtt.mqueue_store_qos0_persistent",
        Boolean(),
        False,
        "Queue QoS 0 messages for persistent sessions too.",
        "mqueue_store_qos0_persistent",
    )
    mqtt_mqueue_policy: str = setting(
        "mqtt.mqueue_policy",
        Choice(*POLICIES),
        "drop_oldest",
        'Policy for a full queue: "drop_oldest" (QoS 0 first), "drop_newest" or "push_back" (backpressure).',
        "mqueue_policy",
    )
    mqtt_upgrade_qos: bool = setting(
        "mqtt.upgrade_qos",
        Boolean(),
        False,
        "Deliver at the higher of publish and subscription QoS instead of the lower.",
        "upgrade_qos",
    )
    mqtt_session_expiry_interval: int = setting(
        "mqtt.session_expiry_interval",
        Duration(1, words=_FOREVER),
        "never",
        "Session expiry interval for persistent sessions of 3.1 and 3.1.1 clients.",
        "session_expiry_s",
    )
    mqtt_max_session_expiry_interval: int = setting(
        "mqtt.max_session_expiry_interval",
        Duration(1, words=_FOREVER),
        "never",
        "Maximum session expiry interval granted to 5.0 clients.",
        "max_session_expiry_s",
    )
    mqtt_message_expiry_interval: int = setting(
        "mqtt.message_expiry_interval",
        Duration(words={"never": 0}),
        "never",
        "Default expiry for messages without their own.",
        "message_expiry_s",
    )
    mqtt_server_keepalive: int = setting(
        "mqtt.server_keepalive",
        Duration(0, 65535),
        0,
        "Keep alive forced on 5.0 clients; 0 = the client's own.",
        "server_keep_alive_s",
    )
    mqtt_max_keepalive: int = setting(
        "mqtt.max_keepalive",
        Duration(1, 65535, _UNLIMITED),
        "unlimited",
        "Longest keep alive. A 5.0 client that asks for more, or for none, gets this value; older clients are refused.",
        "max_keep_alive_s",
    )
    mqtt_keepalive_multiplier: int = setting(
        "mqtt.keepalive_multiplier",
        Ratio(1, 10),
        1.5,
        "Close a connection after this many keep alive intervals without a packet.",
        "keepalive_percent",
    )
    mqtt_connect_timeout: int = setting(
        "mqtt.connect_timeout",
        Duration(0.1, 3600, ms=True),
        "10s",
        "Time allowed for a new connection to send CONNECT. The TLS and WebSocket handshakes each get as long, and at "
        "least 10 s.",
        "connect_timeout_ms",
    )
    mqtt_max_connections: int = setting(
        "mqtt.max_connections",
        Integer(0, 2**31, _UNLIMITED),
        "unlimited",
        "Maximum concurrent connections.",
        "max_connections",
    )
    min_session_expiry: list[tuple[str, int]] = setting(
        "min_session_expiry",
        Expiries(),
        [],
        "Minimum session expiry by client id pattern, for collectors that cannot request one. The first match applies.",
        "min_session_expiry",
    )

    mqtt_shared_subscription_strategy: str = setting(
        "mqtt.shared_subscription_strategy",
        Choice(*STRATEGIES),
        "round_robin",
        "How a shared subscription picks a member: in turn, fewest inflight messages, by topic hash, or the same one "
        "while it is connected.",
        "shared_strategy",
    )

    client_type: list[ClientRule] = setting(
        "client_type",
        ClientTypes(),
        [],
        "Rules that assign clients the type APPLICATION or DEVICE (default). The first match applies "
        "(docs/reference/delivery.md).",
        "client_types",
    )
    store_max_bytes: int = setting(
        "store.max_bytes",
        Size(1_048_576),
        "1GiB",
        "Disk quota of the message store, in compressed bytes. On an appliance the default is sized from the data "
        "partition.",
        "store_bytes_max",
    )
    store_format: str = setting(
        "store.format",
        Choice("auto", "compatible", "compressed"),
        "auto",
        'When a store switches to the newest format, which 0.1.0 and 0.2.0 cannot open. "auto": a new store at once, '
        'an existing one when the update is confirmed or, without an appliance, after 10 minutes; "compressed" does '
        'not wait those minutes; "compatible": never. A store never switches back.',
    )
    store_when_full: str = setting(
        "store.when_full",
        Choice("drop_oldest", "block"),
        "drop_oldest",
        'At the quota: "drop_oldest" applies backpressure for store.push_back_s, then evicts the oldest messages of '
        'the largest queues; "block" keeps applying backpressure and never evicts.',
        "when_full",
    )
    store_min_free_bytes: int = setting(
        "store.min_free_bytes", Size(), "64MiB", "Minimum free space to leave on the file system."
    )
    store_commit_window_ms: int = setting(
        "store.commit_window_ms",
        Integer(0, 1000),
        20,
        "How long a write is deferred, in ms. It is skipped if all subscribers acknowledge in time; 0 = always write.",
        "commit_window_ms",
    )
    store_retained_interval: int = setting(
        "store.retained_interval",
        Duration(0, 3600, ms=True),
        "0s",
        "Save retained values at this interval, to reduce flash wear; a crash then brings back values up to this "
        "old. Queues stay durable. 0 = save before each PUBACK.",
        "retained_interval_ms",
    )
    store_error_hold_s: int = setting(
        "store.error_hold_s",
        Duration(0, 86400, ms=True),
        "30s",
        "How long a publish waits for a failing disk before it is refused.",
        "error_hold_ms",
    )
    store_push_back_s: int = setting(
        "store.push_back_s",
        Duration(0, 86400, ms=True),
        "30s",
        "How long a full store applies backpressure, once, before it starts to evict (see store.when_full).",
        "push_back_ms",
    )
    sys_interval: int = setting(
        "sys_interval",
        Duration(0, 86400, ms=True),
        "10s",
        "Time between $SYS publications; 0 = none.",
        "sys_interval_ms",
    )
    log_level: str = setting("log.level", Choice("debug", "info", "warning", "error"), "info", "Minimum log level.")
    log_format: str = setting(
        "log.format",
        Choice("console", "json"),
        "console",
        "Log format: human-readable lines, or one JSON object per line.",
    )

    sources: Sources = dataclasses.field(default_factory=Sources)
    on_board: str = NONE  # the board whose defaults count
    fixed_commit_interval: bool = False  # the owner has set it, which replaces pacing by wear
    notes: list[str] = dataclasses.field(default_factory=list)  # one line each: what looks wrong but stops nothing

    @property
    def passwords(self) -> Path:
        return self.password_file or self.data_dir / "passwd"

    @property
    def access_file(self) -> Path:
        """Roles, rules and bans of single users and clients."""
        return self.data_dir / "access.toml"

    @property
    def control_socket(self) -> Path:
        return self.data_dir / "control.sock"

    def limits(self) -> Limits:
        limits = Limits()
        for entry in TABLE.values():
            if entry.limit:
                value = getattr(self, entry.field)
                codes = _CODES.get(entry.limit)
                setattr(limits, entry.limit, value if codes is None else codes[value])
        limits.acl = Acl(self.acl, [], {}) if self.acl else None
        limits.bridge_elide = self.bridge_elide is True
        limits.bridge_elide_single = self.bridge_elide is not False
        limits.own_topics = state_topics(self.bridge_host_id)
        limits.host_topics = state_topics(self.primary_host_id)
        limits.decoded_prefix = self.decoded_prefix if self.decoded_enabled else ""
        limits.stands_in = self.primary_host_stand_in
        for row, sparkplug in self.sparkplug_uplinks:
            limits.withheld[SESSION_PREFIX + row.name] = [NODE_TOPICS, *state_topics(sparkplug.primary_host)]
        for row in self.uplink:
            if rules := inbound_only(row):
                limits.inbound_only[SESSION_PREFIX + row.name] = [rule.here for rule in rules]
        self.apply_collectors(limits)
        if limits.waiting_bytes_max:  # a commit exists in several copies on its way to the disk
            limits.pending_bytes_max = min(limits.pending_bytes_max, max(limits.waiting_bytes_max // 32, 1 << 20))
        return limits

    def reload(self) -> "Settings":
        """Read the same sources again. Raises SettingsError and leaves these as they are."""
        return load(self.sources)


_INHERITED = {field.name for field in dataclasses.fields(CollectorSettings)}
TABLE: dict[str, Entry] = {
    field.metadata["entry"].name: field.metadata["entry"]
    for field in sorted(dataclasses.fields(Settings), key=lambda field: field.name in _INHERITED)
    if "entry" in field.metadata
}


def load(sources: Sources, environ: Mapping[str, str] | None = None) -> Settings:
    """The settings from all sources. Raises SettingsError."""
    settings = Settings(sources=sources)
    given = list(_given(sources, os.environ if environ is None else environ, settings.notes))
    board = board_of(given)
    for where, name, value in [*defaults_of(board), *given]:
        entry = TABLE[name]
        try:
            setattr(settings, entry.field, entry.kind.parse(value))
        except EntryError as error:
            wrong = f"{name}.{quoted(error.key)} = {shown(error.value)}"
            raise SettingsError(f"{where}: {wrong}: expected {entry.kind.allowed}") from None
        except AmbiguousError as error:
            raise SettingsError(f"{where}: {name} = {shown(value)}: {error}") from None
        except RowError as error:
            raise SettingsError(f"{where}: {name}{error}") from None
        except ValueError:
            raise SettingsError(f"{where}: {name} = {shown(value)}: expected {entry.kind.allowed}") from None
    if sources.folder is not None:
        _resolve_paths(settings, sources.folder)
    settings.on_board = board
    settings.fixed_commit_interval = any(name == "store.commit_interval_ms" for _, name, _ in given)
    if all(name != "store.max_bytes" for _, name, _ in given):
        settings.store_max_bytes = max(settings.store_max_bytes, appliance_quota(settings.data_dir))
    _check_together(settings)
    _check_realms(settings, [value for _, name, value in given if name == "listen"])
    _check_replay(settings)
    return settings


def _resolve_paths(settings: Settings, folder: Path) -> None:
    """Make relative paths start in ``folder``, also in the rows of tables."""

    def resolved(row: Any, names: Iterable[str]) -> dict[str, Any]:
        return {name: folder / path for name in names if isinstance(path := getattr(row, name), Path)}

    for name, path in resolved(settings, (entry.field for entry in TABLE.values())).items():
        setattr(settings, name, path)
    for name in ("realm", "uplink"):
        rows = getattr(settings, name)
        setattr(settings, name, [dataclasses.replace(row, **resolved(row, row.__dataclass_fields__)) for row in rows])


def _given(sources: Sources, environ: Mapping[str, str], notes: list[str]) -> Iterator[tuple[str, str, object]]:
    """Yield (source, dotted name, TOML value), lowest precedence first."""
    if sources.config is not None:
        for name, value in _flat(read(sources.config), str(sources.config)):
            yield str(sources.config), name, value
    for entry in TABLE.values():
        if entry.foreign_env in environ:
            yield entry.foreign_env, entry.name, entry.kind.from_text(environ[entry.foreign_env])
    by_env = {entry.env: entry for entry in TABLE.values()}
    for variable, text in environ.items():
        if variable in by_env:
            yield variable, by_env[variable].name, by_env[variable].kind.from_text(text)
        elif variable in _OF_COMMANDS or not variable.startswith(PREFIX):
            continue
        elif near := difflib.get_close_matches(variable, by_env, 1, 0.85):
            notes.append(f"{variable} is not a setting and has no effect; did you mean {near[0]}?")
    for item in sources.sets:
        name, equals, text = item.partition("=")
        name = name.strip()
        if not equals:
            raise SettingsError(f'--set: "{item}": expected key=value')
        yield "--set", name, _known(name, text, "--set").kind.from_text(text.strip())
    for name, value in sources.options:
        yield "--" + name.replace("_", "-"), name, value


def _flat(table: dict[str, Any], where: str, above: str = "") -> Iterator[tuple[str, object]]:
    """Flatten nested tables to dotted names and values."""
    for key, value in table.items():
        name = above + key
        if isinstance(value, dict) and any(known.startswith(name + ".") for known in TABLE):
            yield from _flat(value, where, name + ".")
        else:
            _known(name, value, where)
            yield name, value


def _known(name: str, value: object, where: str) -> Entry:
    if name in TABLE:
        return TABLE[name]
    groups = {known.partition(".")[0]: known for known in TABLE if "." in known}
    if name in groups:
        raise SettingsError(f"{where}: {name} = {shown(value)}: expected a table with keys such as {groups[name]}")
    near = difflib.get_close_matches(name.lower(), TABLE, 1, 0.5) or [k for k in TABLE if k.endswith("." + name)]
    hint = f"did you mean {near[0]}?" if near else "forebay config show lists the settings"
    said = "***" if re.search(r"passw|secret|token", name.lower()) else shown(value)  # meant for another place
    raise SettingsError(f"{where}: {name} = {said}: unknown key; {hint}")


def _check_together(settings: Settings) -> None:
    """Validate constraints between settings."""
    with_tls = {
        "listeners.tls": settings.listeners_tls,
        "listeners.mtls": settings.listeners_mtls,
        "listeners.wss": settings.listeners_wss,
    }
    if not (settings.listen or any(with_tls.values()) or settings.listeners_ws or settings.listeners_unix):
        raise SettingsError('listen = []: expected at least one "HOST:PORT" here or a listener of another kind')
    with_tls["http.listen_tls"] = settings.http_listen_tls
    needed = {"tls.cert": settings.tls_cert, "tls.key": settings.tls_key}
    if settings.listeners_mtls:
        needed["tls.client_ca"] = settings.tls_client_ca
    for listeners, addresses in with_tls.items():
        for name, path in needed.items() if addresses else ():
            if path is None:
                raise SettingsError(f'{name} = "": expected a PEM file, since {listeners} is set')
            note = f'{name} = "{path}": expected a PEM file, but there is none: TLS listeners wait for it'
            if not path.is_file() and note not in settings.notes:
                settings.notes.append(note)
    if settings.tls_crl is not None and settings.tls_client_ca is None:
        raise SettingsError(f'tls.crl = "{settings.tls_crl}": expected tls.client_ca as well')


def _check_realms(settings: Settings, plain: list[object]) -> None:
    """``plain`` holds each value given for ``listen``, since --listen may have replaced a realm's listener."""
    known = [*settings.listen, *settings.listeners_tls, *settings.listeners_mtls]
    known += [*settings.listeners_ws, *settings.listeners_wss, *[UNIX_SOCKET] * bool(settings.listeners_unix)]
    known += [address for value in plain for address in Addresses().parse(value)]
    if stray := stray_listener(settings.realm, known):
        raise SettingsError(stray)


def _check_replay(settings: Settings) -> None:
    """Validate the Sparkplug replay: it needs the bridge, and each host's STATE must have one origin."""
    local, uplinks = settings.primary_host_id, settings.sparkplug_uplinks
    if (local or uplinks) and not settings.bridge_enabled:
        raise SettingsError("bridge.enabled = false: expected true, since primary_host.id or uplink.sparkplug is set")
    if settings.primary_host_stand_in and not local:
        raise SettingsError('primary_host.id = "": expected a host id, since primary_host.stand_in is set')
    remote = {sparkplug.primary_host for _, sparkplug in uplinks}
    if local and local in remote:
        raise SettingsError(f"primary_host.id = {shown(local)}: expected another id than an uplink's primary host")
    if settings.bridge_host_id and settings.bridge_host_id in {local, *remote}:
        own = shown(settings.bridge_host_id)
        raise SettingsError(f"bridge.host_id = {own}: expected another id than a primary host's; see stand_in")


def as_toml(settings: Settings, names: Sequence[str] = ()) -> Iterator[str]:
    """Yield a ``name = value`` line for each effective setting."""
    for entry in TABLE.values():
        if not names or entry.name in names:
            yield f"{entry.name} = {entry.kind.show(getattr(settings, entry.field))}"
