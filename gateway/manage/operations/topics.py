"""The topic browser and the test publish. Both are MQTT clients with the caller's user name, so its ACL applies."""

from contextlib import suppress
from typing import Annotated, Any, Final, NotRequired, TypedDict

from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.net.small_client import FAILURE, describe
from gateway.common.auth.tokens import OPERATOR
from gateway.common.base.stamp import (
    ISO8601,
    JSON_VALUES,
    LINE_VALUES,
    NO_STAMP,
    OFF,
    PAYLOAD,
    PROPERTY,
    UNIX_MS,
    Stamp,
    is_sparkplug,
)
from gateway.common.base.topics import check_filter, matches
from gateway.common.base.value_options import DEFAULTS
from gateway.common.errors import RefusedError, UsageError
from gateway.common.settings.entry import RowError
from gateway.common.settings.groups.values import VALUES
from gateway.common.system.clock import read_clocks
from gateway.manage.gateway import Gateway
from gateway.manage.held import Held
from gateway.manage.live_values.monitor import ANSWER_S, Monitor, client_of
from gateway.manage.live_values.sparkplug_preview import PAYLOAD_BYTES_MAX, preview
from gateway.manage.operation import Range, operation
from gateway.manage.value_review.review import explain
from gateway.mqtt.encode import encode_publish
from gateway.mqtt.packets import V5, Ack, Publish
from gateway.values.recent import MESSAGES_MAX, Message, Recent
from sparkplug.topic import CERTIFICATES
lazy from gateway.connectors.collect.value_table import Entry, ValueTable  # protobuf takes several megabytes
lazy from gateway.manage.live_values.outgoing import outgoing

TOPICS_MAX: Final = 500
PREVIEW_BYTES: Final = 1024
OUTGOING_BYTES: Final = 4096
_FORMS: Final = (OFF, PROPERTY, PAYLOAD, JSON_VALUES, LINE_VALUES)
_FURTHER_S: Final = 1.2  # to wait for more messages of a sample's topic; many devices send one a second
_TOPIC_BYTES_MAX: Final = 65_535
_watches: Final[Held[Monitor]] = Held("topic browser", 16, 15.0)


class TopicRow(TypedDict):
    topic: str
    bytes: int
    binary: bool
    payload: str
    messages: int
    retained: bool | None
    sparkplug: NotRequired[str | None]


class Outgoing(TypedDict):
    bytes: int
    binary: bool
    payload: str  # cut at OUTGOING_BYTES; a binary one is hexadecimal


class TopicSample(TypedDict):
    topic: str
    payload: str
    metrics: list[dict[str, Any]]  # as on decoded topics
    notes: list[str]  # why it was not read, or why its times were not used
    doubts: list[dict[str, Any]]  # each has a code, a text, the fields, and the options that settle it
    outgoing: NotRequired[Outgoing | None]


class Topics(TypedDict):
    topics: list[TopicRow]
    more: bool


@operation("POST", "/topics/watch", OPERATOR, audited=False)
def watch(gateway: Gateway, filter: str = "#") -> dict[str, str]:
    """Subscribe to a topic filter, and return the `id` for reading. It ends after 15 s without a request."""
    require_filter(filter)
    return {"id": _watches.open(client_of(gateway, filter))}


@operation("GET", "/topics/watch", OPERATOR, slow=True)
def read(gateway: Gateway, id: str, seconds: Annotated[float, Range(0.1, 5)] = 1) -> Topics:
    """Wait, and return the last message of up to 500 topics since the previous request, retained ones included.

    Payloads are cut at 1 KiB; binary ones are hexadecimal. `retained` is null if no retained message was seen.
    `sparkplug` has a Sparkplug message's metrics as text, and is null for other messages.
    """
    rows: dict[bytes, TopicRow] = {}
    last: dict[bytes, Unnamed] = {}
    more = False
    with _watches.use(id) as monitor:
        for packet in monitor.packets(seconds):
            if not isinstance(packet, Publish):
                continue
            name = packet.topic.decode(errors="replace")
            message = monitor.names.follow(name, packet.payload)
            if name.startswith(CERTIFICATES) and not matches(monitor.filter, name):
                continue
            if packet.topic in rows or len(rows) < TOPICS_MAX:
                rows[packet.topic] = _row(packet, rows.get(packet.topic))
                message.payload = packet.payload[: PAYLOAD_BYTES_MAX + 1]
                last[packet.topic] = message
            else:
                more = True
        for topic, row in rows.items():
            row["sparkplug"] = preview(monitor.names, last[topic], PREVIEW_BYTES)
    return {"topics": [rows[topic] for topic in sorted(rows)], "more": more}


@operation("DELETE", "/topics/watch", OPERATOR, audited=False)
def unwatch(gateway: Gateway, id: str) -> None:
    """End a subscription."""
    _watches.close(id)


@operation("POST", "/topics/sample", OPERATOR, audited=False, slow=True)
def sample(
    gateway: Gateway,
    filters: list[str],
    seconds: Annotated[float, Range(0.1, 10)] = 5,
    value_options: dict[str, object] | None = None,
    payload: str | None = None,
    form: str = OFF,
    timestamp_field: str = NO_STAMP.field,
    timestamp_format: str = NO_STAMP.format,
) -> TopicSample | None:
    """Wait for a message that matches a filter, and return it with the values that are read from it; null if none
    arrives. With `payload`, read that instead, and take the first filter for its topic.

    `outgoing` is the payload that a destination gets in this `form`: off, property, payload, json values or line
    values. It is null for Sparkplug as values.
    """
    if form not in _FORMS or timestamp_format not in (UNIX_MS, ISO8601):
        raise UsageError(f"expected a form of {', '.join(_FORMS)}, and a timestamp_format of {UNIX_MS} or {ISO8601}")
    try:
        own = VALUES.parse(value_options or True) or DEFAULTS
    except RowError as error:
        raise UsageError(str(error.inside("values"))) from None
    for filter in filters or [""]:
        require_filter(filter)
    recent = Recent()
    if payload is None:
        found = _next_message(gateway, filters, seconds, recent)
    else:
        found = Unnamed(filters[0], payload.encode())
    if found is None:
        return None
    topic, data, now = found.topic, found.payload, read_clocks().wall_ms
    found.received = now
    sources = gateway.settings.source_options
    table = ValueTable(own, sources)
    rows = table.values(Entry(topic, data, now, now, "synchronised", stored=found))
    doubts = []
    if not is_sparkplug(topic.encode()):
        others = recent.of(topic)
        arrived = others[0].arrived if others else now
        doubts = list(explain(topic, data, arrived, True, sources.for_topic(topic, own), others).doubts.values())
    notes = [doubt.note() for doubt in doubts] or list(dict.fromkeys(row["note"] for row in rows if row.get("note")))
    options = sources.for_topic(topic, own) if form in (JSON_VALUES, LINE_VALUES) else None
    sent = outgoing(topic, data, Stamp(form, timestamp_field, timestamp_format, options), now)
    return {
        "topic": topic,
        "outgoing": None if sent is None else _shown(sent, OUTGOING_BYTES),
        "payload": data.decode(errors="replace"),
        "metrics": [row for row in rows if "name" in row][:TOPICS_MAX],
        "notes": notes,
        "doubts": [doubt.as_record() for doubt in doubts],
    }


def _next_message(gateway: Gateway, filters: list[str], seconds: float, recent: Recent) -> Unnamed | None:
    """Return the first message. Add it to ``recent``, with those that soon follow on its topic."""
    with client_of(gateway, *filters) as monitor:
        for packet in monitor.packets(seconds):
            if isinstance(packet, Publish) and 0 < len(packet.payload) <= PAYLOAD_BYTES_MAX:
                name = packet.topic.decode(errors="replace")
                message = monitor.names.follow(name, packet.payload)
                if any(matches(filter, name) for filter in filters):
                    if not is_sparkplug(packet.topic):
                        recent.add(name, Message(packet.payload, read_clocks().wall_ms, True))
                        _add_further(monitor, name, min(seconds, _FURTHER_S), recent)
                    message.topic = name  # also of a birth certificate
                    return message
    return None


def _add_further(monitor: Monitor, topic: str, seconds: float, recent: Recent) -> None:
    with suppress(RefusedError):  # the first message is enough for a preview
        for packet in monitor.packets(seconds):
            if isinstance(packet, Publish) and packet.topic == topic.encode():
                recent.add(topic, Message(packet.payload, read_clocks().wall_ms, True))
                if len(recent.of(topic)) == MESSAGES_MAX:
                    return


@operation("POST", "/topics", OPERATOR, slow=True)
def publish(gateway: Gateway, topic: str, payload: str = "", retain: bool = False) -> dict[str, str | bool]:
    """Publish one text message at QoS 1."""
    if not _fits(topic) or "+" in topic or "#" in topic:
        raise UsageError(f"{topic}: expected a topic without wildcards")
    with client_of(gateway) as monitor:
        monitor.client.write(encode_publish(V5, topic.encode(), payload.encode(), 1, retain, False, 1, b""))
        answer = next((packet for packet in monitor.packets(ANSWER_S) if isinstance(packet, Ack)), None)
    if answer is None:
        raise RefusedError(f"{topic}: not acknowledged within {ANSWER_S:g} s")
    if answer.reason >= FAILURE:
        raise RefusedError(f"{topic}: {describe(answer.reason)}")
    return {"topic": topic, "published": True}


def require_filter(filter: str) -> None:
    if not _fits(filter) or not check_filter(filter, 0) or filter.startswith("$share/"):
        raise UsageError(f"{filter}: expected a topic filter such as line/#")


def _fits(topic: str) -> bool:
    return 0 < len(topic.encode()) <= _TOPIC_BYTES_MAX and "\0" not in topic


def _shown(payload: bytes, bytes_max: int) -> Outgoing:
    start = payload[:bytes_max]
    text = start.decode(errors="replace")
    if len(start) < len(payload):
        text = text.removesuffix("\ufffd")  # the cut may split a character
    is_text = "\ufffd" not in text and "".join(text.split()).isprintable()
    return {"bytes": len(payload), "binary": not is_text, "payload": text if is_text else start.hex()}


def _row(packet: Publish, earlier: TopicRow | None) -> TopicRow:
    shown = _shown(packet.payload, PREVIEW_BYTES)
    was_retained = earlier["retained"] if earlier else None
    return {
        "topic": packet.topic.decode(errors="replace"),
        "bytes": shown["bytes"],
        "binary": shown["binary"],
        "payload": shown["payload"],
        "messages": 1 + (earlier["messages"] if earlier else 0),
        "retained": bool(packet.payload) if packet.retain else was_retained,
    }
