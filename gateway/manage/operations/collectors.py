"""Collectors: subscribers that must not miss messages."""

from typing import Annotated, NotRequired, TypedDict, cast

from gateway.auth.passwords import AuthError, Passwords, check_user, generate
from gateway.auth.policy import Access
from gateway.auth.tokens import ADMIN, READ_ONLY
from gateway.commission.collector_config import PAYLOADS, WITHOUT_MQTT5, WITHOUT_SPARKPLUG, client_config
from gateway.commission.collector_presets import CollectorSpec, grant, is_ours, rows
from gateway.core.base.acl import READ, SPARKPLUG_HOST, WRITE, Rule
from gateway.core.base.decoded_topics import sources_of
from gateway.core.base.stamp import NO_STAMP, OFF, PROPERTY, Stamp
from gateway.core.base.topics import check_filter, split_share
from gateway.core.outbound.permissions import rule_of
from gateway.manage.endpoint import endpoint
from gateway.manage.errors import UsageError
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Range, operation
from gateway.manage.settings_edit import save_or_warn
from gateway.settings.entry import RowError
from gateway.settings.file import check, planned, read
from gateway.settings.groups.bridge import state_topics
from gateway.settings.groups.collector import PRODUCTS, is_sparkplug
from gateway.settings.groups.timestamps import KEYS, stamp_of
from gateway.settings.rows import with_rows, without_rows
from gateway.settings.table import Settings
from sparkplug.topic import TopicError, check_id


class CollectorRow(TypedDict):
    name: str
    product: str
    client_id: str
    topics: list[str]
    user: bool  # its user exists
    failover_client_id: NotRequired[str]
    timestamp: NotRequired[str]
    timestamp_field: NotRequired[str]
    timestamp_format: NotRequired[str]


class AddedCollector(TypedDict):
    name: str
    client_id: str
    password: str
    set: list[str]  # the lines of its own configuration
    file: str
    raised: dict[str, int]  # always empty; earlier releases read it
    changed: NotRequired[dict[str, object]]  # settings with their new TOML values
    running: NotRequired[bool]


@operation("GET", "/collectors", READ_ONLY)
def list_(gateway: Gateway) -> list[CollectorRow]:
    """List the collectors that the settings declare."""
    users = Passwords(gateway.settings.passwords).names()
    return [
        cast(CollectorRow, {
            "name": rule.name, "product": rule.product, "client_id": rule.client_id, "topics": list(rule.topics),
            "user": rule.name in users,
        } | rule.options())
        for rule in gateway.settings.collector
    ]  # fmt: skip


@operation("POST", "/collectors", ADMIN)
def add(
    gateway: Gateway, product: str, name: str, topics: list[str], client_id: str = "", host: str = "",
    outage_s: Annotated[int, Range(1, 0xFFFF_FFFE)] = 28_800, host_id: str = "", stand_in: bool = False,
    tls: bool | None = None, decoded: bool = False, payload: str = "json",
    max_inflight: Annotated[int, Range(1, 65_535)] | None = None,
    drain_rate: Annotated[int, Range(0, 1_000_000)] | None = None, failover_client_id: str = "",
    timestamp: str = OFF, timestamp_field: str = NO_STAMP.field, timestamp_format: str = NO_STAMP.format,
    port: Annotated[int, Range(1, 65_535)] | None = None,
) -> AddedCollector:  # fmt: skip
    """Create a collector's user, ACL rules, settings and session. Return its password, once, and its configuration.

    Ignition with a Sparkplug topic becomes the primary host, as does any collector with a `host_id`. With `decoded`,
    Sparkplug topics are collected as JSON. It uses TLS if the gateway has a TLS listener, unless `tls` is false.
    A client whose id matches `failover_client_id` takes turns with the main one on the same queue.
    `timestamp` is `off`, or where the collector gets each message's arrival time: `payload` or `property`.
    `host` and `port` are the gateway's address as the collector sees it, such as behind a forwarded port.
    """
    path, settings = gateway.settings_file, gateway.settings
    _validate(settings, product, name, topics, client_id)
    if payload not in PAYLOADS:
        raise UsageError(f"--payload {payload}: expected one of {', '.join(PAYLOADS)}")
    stamp = _stamp(product, dict(zip(KEYS, (timestamp, timestamp_field, timestamp_format), strict=True)))
    if not host_id and not decoded and product == "ignition" and any(map(is_sparkplug, topics)):
        host_id = name
    filters, decoding = _decoded_topics(gateway, topics) if decoded else (tuple(topics), {})
    prefix = settings.decoded_prefix if decoded or settings.decoded_enabled else ""
    reads_decoded = bool(prefix) and any(sources_of(prefix, split_share(one)[1]) for one in filters)
    end = endpoint(gateway, host, tls, port)
    wanted = CollectorSpec(
        product, name, client_id or name, filters, end.host, end.port, outage_s, host_id, end.tls, end.ca_file,
        end.ca_pem, payload, prefix if reads_decoded else "",
        max_inflight, drain_rate, failover_client_id, stamp,
    )  # fmt: skip
    changes = {**decoding, **_host_settings(gateway, wanted, stand_in)}
    text = with_rows(path, planned(path, changes) if changes else read(path), rows(wanted))
    check(path, text)
    passwords = Passwords(settings.passwords)
    if name in passwords.names() or name in Access(settings.access_file).admins:
        raise AuthError(f'{settings.passwords}: user "{name}" already exists')
    secret = generate()
    password = secret.decode()
    check_user(name, secret)
    grant(Access(settings.access_file), wanted)  # first: a user without rules could do more
    passwords.add(name, secret)
    try:
        saved = save_or_warn(gateway, text)
    except BaseException:
        passwords.remove(name)
        _forbid(settings, name)
        raise
    rule = rule_of(gateway.settings.limits(), wanted.client_id, name)
    if rule is not None and not rule.application:
        gateway.warn(f"an earlier [[client_type]] row makes {name} a device: move it down")
    elif rule is not None and rule.username != name:
        gateway.warn(f"an earlier [[client_type]] row sets the inflight window and drain rate of {name}: move it down")
    if product in WITHOUT_SPARKPLUG and any(map(is_sparkplug, filters)):
        gateway.warn(f"{product} gets Sparkplug as binary data without metric names; add it with --decoded for JSON")
    if product == "factry" and len({is_sparkplug(one) for one in filters}) > 1:
        gateway.warn("a Factry collector reads either Sparkplug or other topics: add one collector for each kind")
    return {
        "name": name, "client_id": wanted.client_id, "password": password, "set": client_config(wanted, password),
        "file": str(path), "raised": {}, "changed": changes, "running": saved["running"],
    }  # fmt: skip


@operation("DELETE", "/collectors", ADMIN)
def remove(gateway: Gateway, name: str) -> dict[str, str | bool]:
    """Remove a collector's user and settings. Its session and queue stay."""
    path, settings = gateway.settings_file, gateway.settings
    rule = next((rule for rule in settings.collector if rule.name == name), None)
    if rule is None:
        raise UsageError(f"{name}: no such collector; forebay collector list shows them")
    host = settings.primary_host_id
    was_host = (
        bool(host) and Rule(True, READ | WRITE, state_topics(host)[0], name) in Access(settings.access_file).rules
    )
    text = planned(path, {"primary_host.id": None, "primary_host.stand_in": None}) if was_host else read(path)
    save_or_warn(gateway, without_rows(path, text, is_ours(name, rule.client_id)))
    passwords = Passwords(settings.passwords)
    if name in Access(settings.access_file).admins:  # it may be the only one
        gateway.warn(f"the user {name} is an admin and stays; forebay user remove deletes it")
    else:
        if name in passwords.names():
            passwords.remove(name)
        _forbid(settings, name)
    gateway.reload_users()
    return {"name": name, "removed": True}


def _validate(settings: Settings, product: str, name: str, topics: list[str], client_id: str) -> None:
    if product not in PRODUCTS:
        raise UsageError(f"{product}: expected one of {', '.join(PRODUCTS)}")
    if any(rule.name == name for rule in settings.collector):
        raise UsageError(f"{name}: collector already exists; remove it with forebay collector remove {name}")
    if product == "factry" and not client_id:
        raise UsageError("a Factry collector derives its client id from its UUID: expected --client-id '*UUID*'")
    for topic in topics or [""]:
        if not _is_filter(topic):
            raise UsageError(f"--topic {topic}: expected a topic filter such as line/#")


def _stamp(product: str, keys: dict[str, str]) -> Stamp:
    try:
        stamp = stamp_of(keys)
    except RowError as error:
        raise UsageError(str(error).lstrip(".")) from None
    if stamp.place == PROPERTY and product in WITHOUT_MQTT5:
        raise UsageError(f"--timestamp-property: {product} uses MQTT 3.1.1, which has no properties: use --timestamp")
    return stamp


def _decoded_topics(gateway: Gateway, topics: list[str]) -> tuple[tuple[str, ...], dict[str, object]]:
    """Replace the Sparkplug topic filters with filters for the decoded JSON topics. Also return the settings that
    decoding needs.
    """
    settings = gateway.settings
    prefix = settings.decoded_prefix
    if not any(is_sparkplug(topic) or topic.startswith(f"{prefix}/") for topic in topics):
        raise UsageError("--decoded: expected a Sparkplug topic too, such as --topic 'spBv1.0/#'")
    filters = []
    for topic in topics:
        levels = topic.split("/")
        source = [level for level in (*levels[1:2], *levels[3:5]) if level != "#"]  # group, node, device
        filters.append("/".join([prefix, *source, "#"]) if is_sparkplug(topic) else topic)
    if settings.decoded_enabled:
        return tuple(dict.fromkeys(filters)), {}
    gateway.warn(f"{prefix}/# now carries decoded Sparkplug values: clients can no longer publish there")
    return tuple(dict.fromkeys(filters)), {"decoded.enabled": True}


def _host_settings(gateway: Gateway, wanted: CollectorSpec, stand_in: bool) -> dict[str, object]:
    """Return the settings that give a primary host the data it has missed."""
    settings = gateway.settings
    if not wanted.host_id:
        if stand_in:
            raise UsageError("--stand-in: expected a primary host: ignition with a Sparkplug topic, or --host-id")
        return {}
    try:
        check_id("the host id", wanted.host_id)
    except TopicError as error:
        raise UsageError(f"{error}: expected --host-id with text without + / #") from None
    if not any(map(is_sparkplug, wanted.topics)):
        raise UsageError("--host-id: expected a Sparkplug topic too, such as --topic 'spBv1.0/#'")
    if not settings.bridge_enabled:
        gateway.warn(f"{wanted.name} gets no outage data, because bridge.enabled = false")
    elif settings.primary_host_id not in ("", wanted.host_id):
        gateway.warn(f"{wanted.name} gets no outage data, because the primary host is {settings.primary_host_id}")
    else:
        return {"primary_host.id": wanted.host_id, **({"primary_host.stand_in": True} if stand_in else {})}
    return {}


def _forbid(settings: Settings, name: str) -> None:
    access = Access(settings.access_file)
    with access.change():
        if any(rule.username == name for rule in access.rules):
            access.removed.add(name)  # without its rules, its session or certificate would be unrestricted
        access.rules = [rule for rule in access.rules if rule.username != name]
        if access.roles.get(name) == SPARKPLUG_HOST:
            del access.roles[name]


def _is_filter(topic: str) -> bool:
    try:
        return check_filter(split_share(topic)[1], 0)
    except ValueError:
        return False
