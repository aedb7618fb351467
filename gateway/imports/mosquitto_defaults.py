"""List Forebay's defaults that are stricter than mosquitto's. mosquitto.conf has no line to attach these remarks to."""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from gateway.imports.mosquitto_access import Listener
from gateway.settings.table import TABLE

# setting -> what it refuses, and the value that comes closest to mosquitto
_DEFAULTS: Final = {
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


def stricter_defaults(listeners: Sequence[Listener], imported: Collection[str]) -> Iterator[str]:
    """Yield a remark for each default that is stricter than mosquitto's. ``imported`` has the settings that the file
    set.
    """
    has_passwords = any("password_file" in one.given for one in listeners)
    applies = {
        "auth.failures_per_minute": has_passwords,
        "websocket.origins": any(one.word("protocol") == "websockets" for one in listeners),
        "tls.ciphers": any(one.has_tls for one in listeners),
    }
    for name, (effect, value) in _DEFAULTS.items():
        if name not in imported and applies.get(name, True):
            yield f"{effect.format(TABLE[name].default)}: set {name} = {value} to behave as mosquitto does"
    if any("acl_file" in one.given for one in listeners):
        yield from _WITH_ACL
    if has_passwords or any(one.names_by_certificate for one in listeners):
        yield _WITH_USERS
