"""Listener, authentication, ACL and rate limit settings (docs/reference/security.md)."""

import dataclasses
from pathlib import Path

from gateway.core.base.acl import Rule
from gateway.settings.board import BoardSettings
from gateway.settings.entry import setting
from gateway.settings.kinds import Address, Addresses, Boolean, Choice, Duration, FilePath, Integer
from gateway.settings.realm_kinds import CERTIFICATE_USER, RealmRow, Realms
from gateway.settings.rule_kinds import AclRules, Origins, Rates
from gateway.settings.uplink_kinds import Text

_UNLIMITED = {"unlimited": 0}


@dataclasses.dataclass(kw_only=True, slots=True, init=False, repr=False, eq=False)
class SecuritySettings(BoardSettings):
    listeners_mtls: list[Address] = setting(
        "listeners.mtls",
        Addresses(8883),
        [],
        "Mutual TLS listeners, which require a client certificate; they also need tls.client_ca.",
    )
    listeners_ws: list[Address] = setting("listeners.ws", Addresses(8083), [], "WebSocket listeners.")
    listeners_wss: list[Address] = setting(
        "listeners.wss", Addresses(8084), [], "WebSocket listeners over TLS; they need tls.cert and tls.key."
    )
    listeners_unix: Path | None = setting(
        "listeners.unix", FilePath(), "", "Path of a Unix socket for clients on this machine; empty = none."
    )
    listeners_unix_mode: str = setting(
        "listeners.unix_mode",
        Choice("600", "660", "666"),
        "660",
        "Permissions of the Unix socket: owner, owner and group, or everyone.",
    )
    listeners_anonymous: list[Address] = setting(
        "listeners.anonymous",
        Addresses(),
        [],
        "Listeners, by IP address and port, that admit anonymous clients even if allow_anonymous does not.",
    )
    tls_ciphers: str = setting(
        "tls.ciphers",
        Text("an OpenSSL cipher list"),
        "",
        "Cipher suites of the MQTT listeners for TLS 1.2, as an OpenSSL list; empty = forward-secret defaults.",
    )
    tls_optional_client_certificate: bool = setting(
        "tls.optional_client_certificate",
        Boolean(),
        True,
        "With tls.client_ca, listeners.tls and listeners.wss also accept client certificates; false = only "
        "listeners.mtls does.",
    )
    tls_client_ca: Path | None = setting(
        "tls.client_ca",
        FilePath(),
        "",
        "CA certificates used to verify clients. When set, TLS listeners request a client certificate.",
    )
    tls_crl: Path | None = setting(
        "tls.crl", FilePath(), "", "Certificate revocation lists of tls.client_ca; empty = no revocation check."
    )
    tls_certificate_user: str = setting(
        "tls.certificate_user",
        CERTIFICATE_USER,
        "cn",
        'User name of a client with a certificate: the common name, the first subject alternative name, or "off" for '
        "password authentication.",
    )
    websocket_origins: list[str] = setting(
        "websocket.origins",
        Origins(),
        [],
        "Origins allowed to open a WebSocket, in addition to the listener's own.",
    )
    acl: list[Rule] = setting(
        "acl",
        AclRules(),
        [],
        "Publish and subscribe permissions. If any rule is set, everything not allowed is denied "
        "(docs/reference/security.md).",
    )
    acl_wide_subscriptions: bool = setting(
        "acl_wide_subscriptions",
        Boolean(),
        False,
        "Grant subscriptions that are wider than the ACL, as mosquitto does, and deliver only the allowed topics.",
        "acl_wide_subscriptions",
    )
    realm: list[RealmRow] = setting(
        "realm",
        Realms(),
        [],
        "Listeners with their own password file or ACL rules (docs/reference/security.md).",
    )
    auth_failures_per_minute: int = setting(
        "auth.failures_per_minute",
        Integer(1, 1_000_000, _UNLIMITED),
        30,
        "Failed logins allowed per user and address, and five times as many per address. Further logins are refused "
        "without a password check.",
    )
    connection_rate: int = setting(
        "connection_rate",
        Integer(1, 1_000_000, _UNLIMITED),
        "unlimited",
        "Maximum new connections per second per listener. Further ones wait.",
    )
    address_connection_rate: int = setting(
        "address_connection_rate",
        Integer(1, 1_000_000, _UNLIMITED),
        "unlimited",
        "Maximum new connections per second per address. Further ones are closed.",
    )
    address_pending_connections: int = setting(
        "address_pending_connections",
        Integer(1, 1_000_000, _UNLIMITED),
        1024,
        "Maximum connections per address that have not sent CONNECT yet. Further ones are closed.",
    )
    flapping_detect_enable: bool = setting(
        "flapping_detect.enable",
        Boolean(),
        False,
        "Temporarily ban client ids that reconnect too often. The flapping_detect names match EMQX's.",
    )
    flapping_detect_max_count: int = setting(
        "flapping_detect.max_count", Integer(1, 10_000), 15, "Maximum connections per client id within the window."
    )
    flapping_detect_window_time: int = setting(
        "flapping_detect.window_time", Duration(0.1, 86_400, ms=True), "1m", "Time window for counting connections."
    )
    flapping_detect_ban_time: int = setting(
        "flapping_detect.ban_time",
        Duration(0.1, ms=True),
        "5m",
        "Duration of a flapping ban. A broker restart also ends it.",
    )
    mqtt_rate_limits_total_enabled: bool = setting(
        "mqtt.rate-limits.total.enabled",
        Boolean(),
        False,
        "Enable the broker-wide publish rate limit, mqtt.rate-limits.total.config.",
        "total_rate_on",
        "MQTT_TOTAL_RATE_LIMITS_ENABLED",
    )
    mqtt_rate_limits_total_config: list[tuple[int, int]] = setting(
        "mqtt.rate-limits.total.config",
        Rates(),
        "1000:1,50000:60",
        "Publish rate limits for all clients together.",
        "total_rate",
        "MQTT_TOTAL_RATE_LIMITS_CONFIG",
    )
    mqtt_rate_limits_incoming_publish_enabled: bool = setting(
        "mqtt.rate-limits.incoming-publish.enabled",
        Boolean(),
        False,
        "Enable the per-client publish rate limit, mqtt.rate-limits.incoming-publish.client-config.",
        "client_rate_on",
        "MQTT_INCOMING_RATE_LIMITS_ENABLED",
    )
    mqtt_rate_limits_incoming_publish_client_config: list[tuple[int, int]] = setting(
        "mqtt.rate-limits.incoming-publish.client-config",
        Rates(),
        "10:1,300:60",
        "Publish rate limits per client, enforced by backpressure without dropping messages.",
        "client_rate",
        "MQTT_INCOMING_RATE_LIMITS_CLIENT_CONFIG",
    )
