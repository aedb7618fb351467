"""The configuration to enter on each collector product."""

import json
import zlib
from typing import Any, Final

from gateway.common.base.stamp import ISO8601, OFF, PAYLOAD, PROPERTY
from gateway.common.messages import Message, message
from gateway.common.settings.groups.collector import is_sparkplug
from gateway.common.settings.kinds import quoted
from gateway.common.settings.products import PRODUCTS
from gateway.connectors.presets.collector_presets import CollectorSpec
from gateway.connectors.presets.collector_time import javascript, starlark

PAYLOADS: Final = ("json", "number", "text")
CA_COMMAND: Final = "forebay cert ca ca.crt"
NEEDS_CA: Final = "needs_ca"  # the code of the line that tells how to get the CA certificate
_SYSTEM_TOPICS: Final = ("$SYS/", "$share/")
_NO_SPARKPLUG_IN: Final = (
    "The sparkplug in node cannot use this login: it always has a will and a clean session.",
    "To get Sparkplug with metric names in an mqtt in node, add the collector with --values.",
)
_FACTRY_GENERIC: Final = "generic collector (mqtt-generic)"


def client_config(wanted: CollectorSpec, password: str) -> list[str]:
    """Return the lines to enter on the collector. For Telegraf and Redpanda Connect they are a valid file."""
    lines = _LINES[wanted.product](wanted, password)
    at = -3 if wanted.product == "node-red" else len(lines)  # it ends with the nodes to import
    notes = [*_time(wanted), *_failover(wanted)]
    return [*lines[:at], *(_comments(notes) if wanted.product in ("telegraf", "redpanda") else notes), *lines[at:]]


def _for_telegraf(text: str) -> str:
    """Quote text for Telegraf, which replaces $NAME and ${NAME} by variables, and $$ by $."""
    prefix = "$" if text.startswith(_SYSTEM_TOPICS) else ""  # left as it is, since Telegraf before 1.27 knows no $$
    return quoted(prefix + text.removeprefix(prefix).replace("$", "$$"))


def _for_redpanda(text: str) -> str:
    """Quote text for Redpanda Connect, which replaces ${NAME} by a variable before it parses its YAML."""
    return quoted(text).replace("${", "\\u0024{")


def _time(wanted: CollectorSpec) -> list[str]:
    stamp = wanted.stamp
    if wanted.values is not None:
        if PRODUCTS[wanted.product].takes_points:
            return []
        return [
            'Plain payloads are JSON with a list "metrics": name, value, timestamp (UTC ms), quality and unit.',
            "A message that cannot be read as values stays as it is.",
        ]
    if stamp.place == PROPERTY:
        return ["Connect with MQTT 5. The user property forebay-received has each message's arrival time in UTC ms."]
    if stamp.place == PAYLOAD:
        form = "ISO 8601" if stamp.format == ISO8601 else "UTC ms"
        return [
            f'Payloads are JSON with their arrival time in {quoted(stamp.field)} ({form}); a bare value is in "value".',
            "A device's own field of that name stays. If that is no Unix time or ISO 8601 time with a zone, choose",
            _advice("another ", "name with --timestamp-field.", "Time field."),
        ]
    if not wanted.plain_topics:
        return []
    return [
        "Note: after an outage, queued values are dated by their delivery, unless the payload has its own time.",
        _advice(
            "To keep the time at which they arrived, ",
            "add the collector with --timestamp, or with --values.",
            "change the collector's Payloads.",
        ),
    ]


def _failover(wanted: CollectorSpec) -> list[str]:
    if not wanted.failover_client_id:
        return []
    return [
        f"The failover collector takes the same settings, with the client id {wanted.failover_client_id}.",
        "They share one queue, and the one that connects disconnects the other. Let both run for under two minutes.",
    ]


def _trust(wanted: CollectorSpec) -> list[str]:
    if not wanted.tls:
        return []
    if not wanted.ca_pem:
        return ["Connect with TLS, and trust the CA that issued the gateway's certificate."]
    return [
        _advice(
            "Connect with TLS. To get the CA certificate for another machine: ",
            CA_COMMAND,
            "download it on the System page",
            NEEDS_CA,
        )
    ]


def _comments(lines: list[str]) -> list[str]:
    return [
        Message(line.parts._replace(text=f"# {line.parts.text}")) if isinstance(line, Message) else f"# {line}"
        for line in lines
    ]


def _advice(start: str, command_line: str, browser: str, code: str = "advice") -> Message:
    """Return a line that ends differently on the command line and in the browser."""
    return message(
        code,
        "{start}",
        advice="{command_line}",
        form_advice="{browser}",
        start=start,
        command_line=command_line,
        browser=browser,
    )


def _factry(wanted: CollectorSpec, password: str) -> list[str]:
    """Only some of Factry's setting names are in its public documentation; the others are marked."""
    decodes = wanted.values is None and all(map(is_sparkplug, wanted.topics))
    kind = "Sparkplug B collector (mqtt-sparkplugb)" if decodes else _FACTRY_GENERIC
    return [
        f"Factry MQTT {kind}, settings of the collector:",
        "  QoS                1",
        "  persistentSession  true",
        "  keepAliveSecs      30",
        "  BufferMaxBatches   1",
        "Unverified: Factry's names and formats for these settings may differ.",
        f"  broker             {wanted.url}",
        f"  user               {wanted.name}",
        f"  password           {password}",
        f"  topics             {', '.join(wanted.topics)}",
        "The gateway knows it by its login, so its client id does not matter."
        if (wanted.keys or {}).get("by_login", True)
        else f"Its client id is derived from its UUID and must match {wanted.client_id}.",
        *_trust(wanted),
        "Warning: the collector buffers in memory while its Historian is away, and a crash loses that buffer.",
        "BufferMaxBatches 1 limits the loss to 5,000 values, from 100,000 by default.",
        _advice(
            "After a crash of the collector, resend from before the Historian's outage",
            f": forebay resend {wanted.name} --since TIME",
            ", on this destination's page.",
        ),
    ]


def _telegraf(wanted: CollectorSpec, password: str) -> list[str]:
    """Build the Telegraf configuration."""
    return [
        "# For telegraf.conf, beside your outputs:",
        *_comments(_trust(wanted)),
        "[[inputs.mqtt_consumer]]",
        f"  servers = [{_for_telegraf(wanted.url)}]",
        *([f"  tls_ca = {_for_telegraf(wanted.ca_file)}"] if wanted.tls else []),
        f"  topics = [{', '.join(_for_telegraf(topic) for topic in wanted.topics)}]",
        f"  username = {_for_telegraf(wanted.name)}",
        f"  password = {_for_telegraf(password)}",
        "  qos = 1",
        "  persistent_session = true",
        f"  client_id = {_for_telegraf(wanted.client_id)}",
        f"  max_undelivered_messages = {wanted.window}",
        '  keepalive = "30s"',
        "  # A new host name would double resent points. Omit this line if your stored points already have that tag.",
        '  tagexclude = ["host"]',
        *(_telegraf_text(wanted) if wanted.values is None else _telegraf_values(wanted)),
        "",
        "# Prefer outputs.influxdb_v2 or _v3, which retry after a wrong password. outputs.influxdb discards points",
        "# then, and on a type conflict; outputs.postgresql discards them on a permanent error. Both acknowledge",
        "# what they discard, so only a resend brings it back.",
        "# Use Telegraf 1.38 or later: 1.32 to 1.37 stop collecting after an outage of the gateway.",
        _advice(
            "# To change the topics, edit them here and ",
            f"run: forebay collector set {wanted.name} --topic FILTER",
            "in the gateway.",
        ),
    ]


def _telegraf_values(wanted: CollectorSpec) -> list[str]:
    """The measurement has a name of its own, because earlier settings may have given its fields other types."""
    return [
        f"  name_override = {_for_telegraf(wanted.name + '_values')}",
        "  # The gateway sends line protocol: a point for each value, with the tags topic and metric.",
        "  # Numbers are in the field value, text in value_string, and true or false in value_bool.",
        '  data_format = "influx"',
        '  topic_tag = ""',
    ]


def _telegraf_text(wanted: CollectorSpec) -> list[str]:
    """Telegraf discards what an input cannot parse, so the input reads text and a processor parses that."""
    binary = any(map(is_sparkplug, wanted.topics))
    return [
        f"  name_override = {_for_telegraf(wanted.name)}",
        "  # Keep this data format: Telegraf acknowledges and discards a message that the input cannot parse.",
        '  data_format = "value"',
        f'  data_type = "{"base64" if binary else "string"}"',
        '  value_field_name = "payload"',
        *(
            ["  # Payloads are not parsed, so points get the time of delivery."]
            if binary
            else _telegraf_parsers(wanted)
        ),
    ]


def _telegraf_parsers(wanted: CollectorSpec) -> list[str]:
    start = ["[[processors.parser]]", f"  namepass = [{_for_telegraf(wanted.name)}]", '  parse_fields = ["payload"]']
    as_json = ['  data_format = "json"', '  json_string_fields = ["*"]']
    decoded = f"{{ topic = [{_for_telegraf(wanted.decoded_prefix + '/*')}] }}"
    lines = []
    stamped = wanted.stamp.place == PAYLOAD  # then every payload is JSON
    not_decoded = [f"  tagdrop = {decoded}"] if wanted.decoded_prefix else []
    if wanted.plain_topics and (stamped or wanted.payload != "text"):
        lines += [
            "",
            "# Adds the parsed fields. Each message also stays whole in the field payload.",
            *start,
            *not_decoded,
            '  merge = "override"',
            *(as_json if stamped or wanted.payload == "json" else ['  data_format = "value"', '  data_type = "float"']),
        ]
    if wanted.plain_topics and stamped:
        lines += [
            "",
            "# Dates each point by the time in its payload. A point without a usable one keeps the time of delivery.",
            "[[processors.starlark]]",
            f"  namepass = [{_for_telegraf(wanted.name)}]",
            *not_decoded,
            "  source = '''",
            *starlark(wanted.stamp),
            "'''",
        ]
    if wanted.decoded_prefix:
        lines += [
            "",
            "# Sparkplug values: one measurement for each metric name, with the device's timestamp.",
            *start,
            f"  tagpass = {decoded}",
            '  merge = "override-with-timestamp"',
            *as_json,
            '  json_name_key = "name"',
            '  json_time_key = "timestamp"',
            '  json_time_format = "unix_ms"',
        ]
    return lines


def _ignition(wanted: CollectorSpec, password: str) -> list[str]:
    server = f"  server             {wanted.url}, user {wanted.name}, password {password}"
    custom = [topic for topic in wanted.topics if not (wanted.host_id and is_sparkplug(topic))]
    lines = ["Ignition, MQTT Engine:", server]
    if custom:
        lines += [
            '  custom property    {"allowCustomNamespacesQos1":true}',
            f"  custom namespace   subscriptions {', '.join(custom)}; QoS1 ticked; Clean Session unticked",
            f"  Client ID          {wanted.client_id}",
        ]
    if wanted.host_id:
        lines += [
            f"  Primary Host ID    {wanted.host_id}, with Primary Host Enabled ticked",
            "  Sparkplug B        namespace enabled; Store Historical Events ticked",
            "The gateway queues Sparkplug data while this host is offline, and then sends it as historical values.",
        ]
    else:
        lines.append(
            _advice(
                "For outage data in MQTT Engine's Sparkplug namespace, add it with ",
                "--topic 'spBv1.0/#'.",
                "the topic filter spBv1.0/#.",
            )
        )
    return [*lines, *_trust(wanted), *(_acknowledges_early("A custom namespace", wanted) if custom else [])]


def _acknowledges_early(title: str, wanted: CollectorSpec) -> list[str]:
    lines = [f"Warning: {title} acknowledges a message before it is stored, so a crash loses what it holds in memory."]
    if wanted.drain_rate is None and PRODUCTS[wanted.product].needs_pace:
        return [*lines, "To keep that small, it catches up only a little faster than its live messages arrive."]
    if not wanted.drain_rate:
        return [
            *lines,
            _advice(
                "While it catches up, that can be most of the backlog. Limit this with ",
                "--drain-rate.",
                "the collector's Catch-up rate.",
            ),
        ]
    return [
        *lines,
        _advice(
            f"To keep that small, it catches up at {wanted.drain_rate} messages/s: ",
            "change that with forebay collector set --drain-rate.",
            "the collector's Catch-up rate.",
        ),
        "Keep this rate above that of your traffic, and below the rate at which the collector stores.",
    ]


def _node_red(wanted: CollectorSpec, password: str) -> list[str]:
    return [
        "Node-RED, mqtt-broker node:",
        f"  Server             {wanted.host}, port {wanted.port}{', Use TLS ticked' if wanted.tls else ''}",
        f"  Client ID          {wanted.client_id}",
        f'  Use clean session  unticked (5.0: "Use clean start" unticked, session expiry {wanted.session_expiry_s})',
        "  Keep Alive         30",
        f"  Security           user {wanted.name}, password {password}",
        "  Auto-unsubscribe   unticked: a redeploy would unsubscribe and drop queued messages",
        f"mqtt in nodes: topics {', '.join(wanted.topics)}; QoS 1",
        *([] if wanted.stamp.place == OFF else ["The function node below puts each value's time into msg.timestamp."]),
        *(_NO_SPARKPLUG_IN if any(map(is_sparkplug, wanted.topics)) and wanted.values is None else ()),
        *_trust(wanted),
        *_acknowledges_early("Node-RED", wanted),
        "",
        "Or paste these nodes into Import. Wire them to your storage before you deploy, because the queue drains then.",
        json.dumps(_node_red_nodes(wanted, password), ensure_ascii=False, separators=(",", ":")),
    ]


def _node_red_nodes(wanted: CollectorSpec, password: str) -> list[dict[str, Any]]:
    stem = f"forebay{zlib.crc32(f'{wanted.url} {wanted.name}'.encode()):08x}"
    broker = {
        "id": f"{stem}broker",
        "type": "mqtt-broker",
        "name": wanted.name,
        "broker": wanted.host,
        "port": str(wanted.port),
        "clientid": wanted.client_id,
        "usetls": wanted.tls,
        "tls": f"{stem}tls" if wanted.tls else "",
        "protocolVersion": "4",
        "keepalive": "30",
        "autoConnect": True,
        "cleansession": False,
        "autoUnsubscribe": False,
        "credentials": {"user": wanted.name, "password": password},
    }
    tls = {
        "id": f"{stem}tls",
        "type": "tls-config",
        "name": wanted.name,
        "cert": "",
        "key": "",
        "ca": "",
        "caname": "ca.crt" if wanted.ca_pem else "",
        "verifyservercert": True,
        "credentials": {"cadata": wanted.ca_pem},
    }
    if wanted.stamp.place == PROPERTY:
        broker |= {"protocolVersion": "5", "sessionExpiry": str(wanted.session_expiry_s)}
    dating = {
        "id": f"{stem}time",
        "type": "function",
        "name": "arrival time",
        "func": javascript(wanted.stamp),
        "outputs": 1,
        "x": 400,
        "y": 80,
        "wires": [[]],
    }
    functions = [] if wanted.stamp.place == OFF else [dating]
    inputs = [
        {
            "id": f"{stem}in{number}",
            "type": "mqtt in",
            "name": "",
            "topic": topic,
            "qos": "1",
            "datatype": "auto-detect",
            "broker": broker["id"],
            "inputs": 0,
            "x": 160,
            "y": 80 + 60 * number,
            "wires": [[function["id"] for function in functions]],
        }
        for number, topic in enumerate(wanted.topics)
    ]
    return [*inputs, *functions, broker, *([tls] if wanted.tls else [])]


def _redpanda(wanted: CollectorSpec, password: str) -> list[str]:
    return [
        "# Redpanda Connect:",
        *_comments(_trust(wanted)),
        "input:",
        "  mqtt:",
        f"    urls: [ {_for_redpanda(wanted.url)} ]",
        *([f"    tls: {{ enabled: true, root_cas_file: {_for_redpanda(wanted.ca_file)} }}"] if wanted.tls else []),
        f"    topics: [ {', '.join(_for_redpanda(topic) for topic in wanted.topics)} ]",
        f"    client_id: {_for_redpanda(wanted.client_id)}",
        "    clean_session: false",
        "    qos: 1",
        "    keepalive: 30",
        f"    user: {_for_redpanda(wanted.name)}",
        f"    password: {_for_redpanda(password)}",
        *_comments(_acknowledges_early("Redpanda Connect", wanted)),
    ]


def _other(wanted: CollectorSpec, password: str) -> list[str]:
    return [
        f"  address            {wanted.host}, port {wanted.port}",
        f"  client id          {wanted.client_id} (must be unique)",
        f"  clean session      false (5.0: clean start = 0 and session expiry interval = {wanted.session_expiry_s})",
        f"  subscriptions      {', '.join(wanted.topics)} at QoS 1",
        "  keep alive         30",
        f"  user               {wanted.name}",
        f"  password           {password}",
        "Acknowledge each message only after it is stored.",
        *_trust(wanted),
    ]


_LINES: Final = {
    "factry": _factry,
    "telegraf": _telegraf,
    "ignition": _ignition,
    "node-red": _node_red,
    "redpanda": _redpanda,
    "other": _other,
}
assert set(_LINES) == set(PRODUCTS)
