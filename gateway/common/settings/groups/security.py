"""Authentication, ACL and rate limit settings (docs/reference/security.md).

The third argument of ``setting`` is the default. That of ``core_setting`` names the field of the core's ``Limits`` that
the setting fills and that has its default; a last argument in capitals is TBMQ's environment variable for it.
"""

from pathlib import Path

from gateway.common.base.acl import Rule
from gateway.common.settings.effects import Effect
from gateway.common.settings.entry import core_setting, group, setting
from gateway.common.settings.groups.bridge import AUTO, AutoBoolean
from gateway.common.settings.kinds import Boolean, Choice, Duration, FilePath, Integer
from gateway.common.settings.realm_kinds import RealmRow, Realms
from gateway.common.settings.rule_kinds import ORIGINS, AclRules, Rates

_UNLIMITED = {"unlimited": 0}


@group("Access control")
class SecuritySettings:
    allow_anonymous: str = setting(
        "allow_anonymous",
        Choice("auto", "true", "false"),
        "auto",
        'Accept clients without a user name; "auto" = on loopback listeners only. On any other listener, they get the '
        "rights of a device.",
        effect=Effect("Machines without a login can no longer send.", lambda edited: edited.after == "false"),
    )
    password_file: Path | None = setting(
        "password_file", FilePath(), "", "Users and password hashes; empty = passwd in data_dir.", restart=True
    )
    console_login: bool | str = setting(
        "console.login",
        AutoBoolean(),
        AUTO,
        "Require an admin's password for each action on the console of an appliance; auto = once an admin exists.",
    )
    websocket_origins: list[str] = setting(
        "websocket.origins",
        ORIGINS,
        [],
        "Origins allowed to open a WebSocket, in addition to the listener's own.",
    )
    acl: list[Rule] = setting(
        "acl",
        AclRules(),
        [],
        "Publish and subscribe permissions. If any rule is set, everything not allowed is denied "
        "(docs/reference/security.md).",
        effect=Effect("What these rules no longer allow is refused, and not stored."),
    )
    acl_wide_subscriptions: bool = core_setting(
        "acl_wide_subscriptions",
        Boolean(),
        "acl_wide_subscriptions",
        "Grant subscriptions that are wider than the ACL, as mosquitto does, and deliver only the allowed topics.",
    )
    realm: list[RealmRow] = setting(
        "realm",
        Realms(),
        [],
        "Listeners with their own password file or ACL rules (docs/reference/security.md).",
        restart=True,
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
    mqtt_rate_limits_total_enabled: bool = core_setting(
        "mqtt.rate-limits.total.enabled",
        Boolean(),
        "total_rate_on",
        "Enable the broker-wide publish rate limit, mqtt.rate-limits.total.config.",
        "MQTT_TOTAL_RATE_LIMITS_ENABLED",
    )
    mqtt_rate_limits_total_config: list[tuple[int, int]] = core_setting(
        "mqtt.rate-limits.total.config",
        Rates(),
        "total_rate",
        "Publish rate limits for all clients together.",
        "MQTT_TOTAL_RATE_LIMITS_CONFIG",
    )
    mqtt_rate_limits_incoming_publish_enabled: bool = core_setting(
        "mqtt.rate-limits.incoming-publish.enabled",
        Boolean(),
        "client_rate_on",
        "Enable the per-client publish rate limit, mqtt.rate-limits.incoming-publish.client-config.",
        "MQTT_INCOMING_RATE_LIMITS_ENABLED",
    )
    mqtt_rate_limits_incoming_publish_client_config: list[tuple[int, int]] = core_setting(
        "mqtt.rate-limits.incoming-publish.client-config",
        Rates(),
        "client_rate",
        "Publish rate limits per client, enforced by backpressure without dropping messages.",
        "MQTT_INCOMING_RATE_LIMITS_CLIENT_CONFIG",
    )
