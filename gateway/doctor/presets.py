"""Gateway settings and client configuration for each collector product."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, final

from gateway.settings.collector import PRODUCTS
from gateway.settings.kinds import quoted

KEPT_LEAST_S: Final = 7 * 86_400  # of a session that is granted: a weekend and a public holiday
WINDOW: Final = 1000  # messages that a collector may leave unacknowledged which acknowledges in batches
BATCHING: Final = ("telegraf", "redpanda")  # they need a large window
_ACKNOWLEDGES_EARLY: Final = (
    "acknowledges a message before it is stored, so a crash loses what it is processing. While it catches up, that "
    "can be most of the backlog: set application_log.drain_rate below the rate at which it stores."
)


@final
@dataclass(frozen=True, slots=True)
class Wanted:
    """A collector to set up. ``client_id`` is a pattern if the product generates its own."""

    product: str
    name: str
    client_id: str
    topics: tuple[str, ...]
    host: str
    port: int
    outage_s: int
    host_id: str = ""  # of a Sparkplug primary host
    tls: bool = False

    @property
    def url(self) -> str:
        return f"{'ssl' if self.tls else 'tcp'}://{self.host}:{self.port}"


def rows(wanted: Wanted) -> dict[str, list[Mapping[str, Any]]]:
    """The rows of the settings file, by table."""
    kept = max(KEPT_LEAST_S, wanted.outage_s)
    return {
        "collector": [
            {
                "name": wanted.name,
                "client_id": wanted.client_id,
                "product": wanted.product,
                "topics": list(wanted.topics),
            }
        ],
        "client_type": [{"username": wanted.name, "type": "application"}],
        "min_session_expiry": [{"client_id": wanted.client_id, "seconds": kept}],
    }


def is_ours(name: str, client_id: str) -> dict[str, Callable[[Mapping[str, Any]], bool]]:
    """Return a predicate per table that selects this collector's rows."""
    return {
        "collector": lambda row: row.get("name") == name,
        "client_type": lambda row: row.get("username") == name and "client_id" not in row,
        "min_session_expiry": lambda row: row.get("client_id") == client_id,
    }


def client_config(wanted: Wanted, password: str) -> list[str]:
    """Return the configuration to enter on the collector."""
    trust = ["# Connect with TLS, and trust the file from: forebay cert ca ca.crt"] if wanted.tls else []
    return [*_LINES[wanted.product](wanted, password), *trust]


def limits(product: str) -> dict[str, int]:
    """Return the minimum gateway settings for the product."""
    return {"mqtt.max_inflight": WINDOW} if product in BATCHING else {}


def _factry(wanted: Wanted, password: str) -> list[str]:
    return [
        "Factry MQTT collector, settings of the collector:",
        f"  broker             tcp://{wanted.host}:{wanted.port}",
        f"  user               {wanted.name}",
        f"  password           {password}",
        "  qosCollector       1",
        "  persistentSession  true",
        "  keepAliveSecs      30",
        f"  topics             {', '.join(wanted.topics)}",
        f"Its client id is derived from its UUID and must match {wanted.client_id}.",
    ]


def _telegraf(wanted: Wanted, password: str) -> list[str]:
    return [
        "telegraf.conf:",
        "[[inputs.mqtt_consumer]]",
        f'  servers = ["{wanted.url}"]',
        *(['  tls_ca = "ca.crt"'] if wanted.tls else []),
        f"  topics = [{', '.join(quoted(topic) for topic in wanted.topics)}]",
        f"  username = {quoted(wanted.name)}",
        f"  password = {quoted(password)}",
        "  qos = 1",
        "  persistent_session = true",
        f"  client_id = {quoted(wanted.client_id)}",
        f"  max_undelivered_messages = {WINDOW}",
        '  keepalive = "30s"',
        '  data_format = "value"',
        '  data_type = "string"',
        "# This keeps each payload as text. Telegraf acknowledges and discards what its data_format cannot parse,",
        '# so test another format, such as "json", before you use it. For Sparkplug, collect the decoded topics.',
        "# Removing a topic in Telegraf does not unsubscribe it. Resetting the session does, but deletes its queue: "
        "forebay sessions remove " + wanted.client_id,
    ]


def _ignition(wanted: Wanted, password: str) -> list[str]:
    server = f"  server             {wanted.url}, user {wanted.name}, password {password}"
    custom = [topic for topic in wanted.topics if not (wanted.host_id and is_sparkplug(topic))]
    lines = ["Ignition, MQTT Engine:", server]
    if custom:
        lines += [
            '  custom property    {"allowCustomNamespacesQos1":true}',
            f"  custom namespace   subscriptions {', '.join(custom)}; QoS1 ticked; Clean Session unticked",
            f"  Client ID          {wanted.client_id}",
        ]
    if not wanted.host_id:
        return [*lines, "For outage data in MQTT Engine's Sparkplug namespace, add it with --topic 'spBv1.0/#'."]
    return [
        *lines,
        f"  Primary Host ID    {wanted.host_id}, with Primary Host Enabled ticked",
        "  Sparkplug B        namespace enabled; Store Historical Events ticked",
        "The gateway queues Sparkplug data while this host is offline, and then sends it as historical values.",
    ]


def is_sparkplug(topic: str) -> bool:
    return topic.startswith("spBv1.0/")


def _node_red(wanted: Wanted, password: str) -> list[str]:
    return [
        "Node-RED, mqtt-broker node:",
        f"  Server             {wanted.host}, port {wanted.port}",
        f"  Client ID          {wanted.client_id}",
        '  Use clean session  unticked (5.0: "Use clean start" unticked, '
        f"session expiry {max(KEPT_LEAST_S, wanted.outage_s)})",
        "  Keep Alive         30",
        f"  Security           user {wanted.name}, password {password}",
        "  Auto-unsubscribe   unticked: a redeploy would unsubscribe and drop queued messages",
        f"mqtt in nodes: topics {', '.join(wanted.topics)}; QoS 1",
        f"Node-RED {_ACKNOWLEDGES_EARLY}",
    ]


def _redpanda(wanted: Wanted, password: str) -> list[str]:
    return [
        "Redpanda Connect:",
        "input:",
        "  mqtt:",
        f"    urls: [ {wanted.url} ]",
        *(["    tls: { enabled: true, root_cas_file: ca.crt }"] if wanted.tls else []),
        f"    topics: [ {', '.join(quoted(topic) for topic in wanted.topics)} ]",
        f"    client_id: {quoted(wanted.client_id)}",
        "    clean_session: false",
        "    qos: 1",
        "    keepalive: 30",
        f"    user: {quoted(wanted.name)}",
        f"    password: {quoted(password)}",
        f"# Redpanda Connect {_ACKNOWLEDGES_EARLY}",
    ]


def _other(wanted: Wanted, password: str) -> list[str]:
    return [
        f"  address            {wanted.host}, port {wanted.port}",
        f"  client id          {wanted.client_id} (must be unique)",
        "  clean session      false (5.0: clean start = 0 and session expiry interval = "
        f"{max(KEPT_LEAST_S, wanted.outage_s)})",
        f"  subscriptions      {', '.join(wanted.topics)} at QoS 1",
        "  keep alive         30",
        f"  user               {wanted.name}",
        f"  password           {password}",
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
