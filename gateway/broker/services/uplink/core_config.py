"""Convert an uplink's settings to the core's types."""

import re
from typing import Final

from gateway.broker.services.uplink.connect import read_password
from gateway.common.base.destinations import uplink_id
from gateway.common.base.stamp import Stamp, with_values
from gateway.common.base.uplink_config import HEARTBEAT_PREFIX, IN, OUT, Login, Rule, TopicLimits, Uplink
from gateway.common.settings.groups.uplink import PACED, UplinkRow
from gateway.common.settings.uplink_kinds import Remote
from gateway.common.settings.uplink_presets import NO_PRESET, PRESETS, publish_prefix
from gateway.common.status import failures
from gateway.mqtt.packets import V5, V311
from gateway.mqtt.reasons import (
    BANNED,
    CLIENT_IDENTIFIER_NOT_VALID,
    CONNECTION_RATE_EXCEEDED,
    QUOTA_EXCEEDED,
    SERVER_BUSY,
    SERVER_UNAVAILABLE,
    UNSUPPORTED_PROTOCOL_VERSION,
    reason_name,
)

# CONNACK codes that need a configuration change, so that an early retry is pointless
FOR_GOOD: Final = frozenset((0x81, 0x82, 0x84, 0x85, 0x86, 0x87, 0x8A, 0x8C, 0x90, 0x95, 0x99, 0x9A, 0x9B, 0x9C, 0x9D))
FOR_GOOD_V3: Final = frozenset((1, 2, 4, 5))
# advice, with the {name} of the uplink
NO_STATUS: Final = "keep the status local: forebay uplink set {name} --set status_topics=local"
NO_HEARTBEAT: Final = (
    "check that this login may publish there at all; then allow the heartbeat topic there, or set another "
    "heartbeat_topic, or run: forebay uplink set {name} --set heartbeat=0"
)
_WRONG_LOGIN: Final = (4, 5, 0x86, 0x87)  # many brokers answer a wrong password with "not authorized"
_CAUSES: Final = {  # by CONNACK code
    **dict.fromkeys(_WRONG_LOGIN, failures.WRONG_LOGIN),
    **dict.fromkeys((1, UNSUPPORTED_PROTOCOL_VERSION), failures.OTHER_VERSION),
    **dict.fromkeys((3, SERVER_UNAVAILABLE), failures.UNREACHABLE),
    **dict.fromkeys((SERVER_BUSY, QUOTA_EXCEEDED, CONNECTION_RATE_EXCEEDED), failures.TOO_MANY_CONNECTIONS),
    CLIENT_IDENTIFIER_NOT_VALID: failures.CLIENT_ID_REFUSED,
    BANNED: failures.LOGIN_DISABLED,
}
_WORDS_V3: Final = {
    1: "protocol version not accepted",
    2: "client identifier rejected",
    3: "server unavailable",
    4: "bad user name or password",
    5: "not authorized",
}


def refusal(code: int, version: int) -> tuple[str, bool]:
    """Describe a CONNACK code, and return whether it needs a configuration change."""
    hint = ": check the user name and password" if code in _WRONG_LOGIN else ""
    if code == UNSUPPORTED_PROTOCOL_VERSION:
        hint = ": the broker may speak only MQTT 3.1.1"
    if code == CLIENT_IDENTIFIER_NOT_VALID:
        hint = ": its session may belong to another login; on a Forebay, run forebay sessions reassign there"
    if version == V5:
        return f"{reason_name(code)} (0x{code:02x}){hint}", code in FOR_GOOD
    return f"{_WORDS_V3.get(code, 'unknown reason')} (return code {code}){hint}", code in FOR_GOOD_V3


def cause_of_connack(code: int) -> str:
    return _CAUSES.get(code, failures.UNKNOWN)


def falls_back(row: UplinkRow, code: int) -> bool:
    """Tell whether this CONNACK code makes the uplink connect again with MQTT 3.1.1."""
    return code == UNSUPPORTED_PROTOCOL_VERSION and row.may_fall_back


def use_v3(login: Login, row: UplinkRow) -> None:
    login.version = V311
    login.bridge = row.try_private and any(rule.direction != OUT for rule in row.rules)


def uplink_of(row: UplinkRow) -> Uplink:
    uplink = Uplink(row.name, [_as_property(rule, row) for rule in row.rules])
    uplink.max_bytes = row.max_bytes
    uplink.drop_newest = row.when_full == "drop_newest"
    uplink.max_age_s = row.max_age_s
    uplink.max_rate = row.max_rate
    uplink.max_bytes_s = row.max_bytes_per_s
    uplink.window = row.max_inflight
    uplink.is_paced = row.catch_up == PACED
    uplink.subscriber_wait_ms = row.subscriber_wait_ms
    uplink.dead_topic = row.dead_letter if isinstance(row.dead_letter, str) else ""
    uplink.dead_queue = row.dead_letter is True
    uplink.queue_qos0 = row.queue_qos0
    uplink.retain = row.retain
    uplink.ack_timeout_ms = row.ack_timeout_ms
    uplink.max_qos = row.max_qos
    uplink.max_payload = row.max_payload
    stamp = Stamp(row.timestamp, row.timestamp_field, row.timestamp_format)
    uplink.stamp = with_values(stamp, row.values, receiver=uplink_id(row.name))
    uplink.trusts_time = row.trust_timestamp
    preset = PRESETS.get(row.preset, NO_PRESET)
    uplink.needs_subscribers = not preset.has_rules
    uplink.paces_live = "max_rate" in preset.defaults()
    if row.max_topic_levels or row.max_topic_size or preset.reserved:
        limits = (row.max_topic_levels, row.max_topic_size, preset.reserved, preset.open, preset.uncounted)
        uplink.topic_limits = TopicLimits(*limits)
    return uplink


def _as_property(rule: Rule, row: UplinkRow) -> Rule:
    """What follows IoT Hub's prefix is a list of URL-encoded properties, so the local topic becomes one of them."""
    prefix = publish_prefix(row.preset, row.client_id)
    if not prefix or rule.direction != OUT or not rule.remote.startswith(prefix):
        return rule
    if rule.remote == prefix:
        return rule._replace(remote=prefix + "topic=", encodes=True)
    return rule._replace(encodes=rule.remote.endswith("="))


def rule_problem(row: UplinkRow) -> str:
    """Return why the remote broker is known to reject all messages of a rule, "" if it is not."""
    limits = uplink_of(row).topic_limits
    prefix = publish_prefix(row.preset, row.client_id)
    if prefix and not row.client_id:
        return f"{row.preset} needs the device id as client_id"
    for rule in row.rules:
        if rule.direction == IN:
            continue
        if limits is not None and (why := limits.violation(rule.there.removesuffix("/#"))):
            return f"{rule.there}: {why}"
        if not rule.there.startswith((prefix, *PRESETS.get(row.preset, NO_PRESET).open)):
            return f'{rule.there}: {row.preset} takes messages only with remote_prefix = "{prefix}"'
    return ""


def client_id_of(row: UplinkRow, gateway_id: str) -> str:
    """The id is there beside the name, because two gateways of one name would take over each other's session."""
    name = "-".join(re.findall(r"[A-Za-z0-9._]+", row.taken_name))
    return row.client_id or "-".join(filter(None, ("forebay", name, gateway_id, row.name)))


def status_topic_of(row: UplinkRow, client_id: str) -> str:
    return row.status_topic or f"$SYS/broker/connection/{client_id}/state"


def login_of(row: UplinkRow, remote: Remote, client_id: str) -> Login:
    """Build the core's login from an uplink's settings. Raises DialError if the password cannot be read."""
    login = Login(row.name, f"{remote.host}:{remote.port}", client_id)
    login.keep_alive_s = row.keep_alive_s
    login.session_expiry_s = 0 if row.clean_session else row.session_expiry_s
    login.clean = row.clean_session
    login.records_first = not row.clean_session
    login.connack_timeout_ms = row.connack_timeout_ms
    login.announces = row.origin_property
    if row.version != V5:
        use_v3(login, row)
    if row.user:
        login.username = row.user
        login.password = password_of(row)
    elif user := PRESETS.get(row.preset, NO_PRESET).user:
        login.username = user.format(host=row.server_name or remote.host, client_id=row.client_id)
    if row.status_topics == "both":
        login.status_topic = status_topic_of(row, client_id)
    if row.heartbeat_ms:
        login.beat_topic = row.heartbeat_topic or HEARTBEAT_PREFIX + client_id
    return login


def password_of(row: UplinkRow) -> bytes | None:
    """Return the configured password, or the first line of the password file. Raises DialError."""
    if row.password_file is None:
        return row.password.encode() if row.password else None
    return read_password(row.password_file)
