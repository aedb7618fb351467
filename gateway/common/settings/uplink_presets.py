"""The limits of known remote brokers, each with its source.

An entry that names a key of ``[[uplink]]`` becomes that key's default. Limits that an operator of the remote broker can
change, or that its CONNACK announces, are listed but not enforced.
"""

from typing import Final, NamedTuple


class Fact(NamedTuple):
    subject: str
    text: str
    source: str
    key: str = ""
    value: object = None


class Preset(NamedTuple):
    facts: tuple[Fact, ...]
    reserved: str = ""  # prefix of the topics that the broker rejects
    open: tuple[str, ...] = ()  # exceptions to that
    uncounted: tuple[str, ...] = ()  # prefixes that, with the next level, do not count against the topic limits
    alpn_443: tuple[str, ...] = ()  # for mqtts:// on port 443
    publish_prefix: str = ""  # of the only topics that take telemetry, with {client_id}
    fixed_client_id: bool = False  # the credentials allow one client id or one session only
    user: str = ""  # the user name unless one is set, with {host} and {client_id}

    @property
    def has_rules(self) -> bool:
        """Whether the broker itself passes messages on, so that "no matching subscribers" means no loss."""
        return "subscriber_wait" in self.defaults()

    def defaults(self) -> dict[str, object]:
        return {fact.key: fact.value for fact in self.facts if fact.key}


_MOSQUITTO: Final = "https://mosquitto.org/man/mosquitto-conf-5.html"
_EMQX: Final = "https://docs.emqx.com/en/emqx/latest/configuration/mqtt.html"
_EMQX_SYS: Final = "https://docs.emqx.com/en/emqx/latest/observability/mqtt-system-topics.html"
_EMQX_RULES: Final = "https://github.com/emqx/emqx (puback_reason_code in emqx_channel.erl)"
_HIVEMQ: Final = "https://github.com/hivemq/hivemq-community-edition (PluginAuthorizerServiceImpl.java)"
_AWS: Final = "https://docs.aws.amazon.com/general/latest/gr/iot-core.html#message-broker-limits"
_AWS_MQTT: Final = "https://docs.aws.amazon.com/iot/latest/developerguide/mqtt.html"
_AWS_PORTS: Final = "https://docs.aws.amazon.com/iot/latest/developerguide/protocols.html"
_GRID: Final = "https://learn.microsoft.com/azure/event-grid/quotas-limits"
_GRID_MQTT: Final = "https://learn.microsoft.com/azure/event-grid/mqtt-support"
_HUB: Final = "https://learn.microsoft.com/azure/iot-hub/iot-hub-devguide-quotas-throttling"
_HUB_MQTT: Final = "https://learn.microsoft.com/azure/iot/iot-mqtt-connect-to-iot-hub"

# Rates stay a fifth below the limit, since the network bunches packets.
PRESETS: Final[dict[str, Preset]] = {
    "mosquitto": Preset(
        (
            Fact("size", "no limit unless max_packet_size or message_size_limit is set", _MOSQUITTO),
            Fact("inflight", "20 open QoS 2 messages", _MOSQUITTO, "max_inflight", 20),
            Fact(
                "queue",
                "silently drops beyond 1000 messages for a late subscriber: raise max_queued_messages, or set it to 0",
                _MOSQUITTO,
            ),
            Fact("bridge", "understands try_private", _MOSQUITTO, "try_private", True),
        )
    ),
    "emqx": Preset(
        (
            Fact("size", "packets of 1 MB by default", _EMQX),
            Fact("topic depth", "128 levels by default", _EMQX),
            Fact("reserved topics", "$SYS/ is the broker's own", _EMQX_SYS, "status_topics", "local"),
            Fact("subscribers", "rules take messages without a subscriber", _EMQX_RULES, "subscriber_wait", "off"),
        ),
        reserved="$SYS/",
    ),
    "hivemq": Preset(
        (
            Fact("reserved topics", "a publish to a $ topic ends the connection", _HIVEMQ, "status_topics", "local"),
            Fact("bridge", "only standard protocol levels are assumed", _HIVEMQ, "try_private", False),
        ),
        reserved="$",
    ),
    "aws-iot": Preset(
        (
            Fact("size", "payloads of 128 KiB", _AWS, "max_payload", "128KiB"),
            Fact("rate", "100 publishes/s per connection; more are discarded", _AWS, "max_rate", 80),
            Fact("bandwidth", "512 KiB/s per connection; more is delayed", _AWS, "max_bytes_per_s", "512KiB"),
            Fact("inflight", "100 unacknowledged publishes", _AWS, "max_inflight", 100),
            Fact("QoS", "0 and 1", _AWS_MQTT, "max_qos", 1),
            Fact("retain", "needs iot:RetainPublish, and takes one message/s per topic", _AWS, "retain", False),
            Fact("topic depth", "7 slashes", _AWS, "max_topic_levels", 8),
            Fact("topic size", "256 bytes", _AWS, "max_topic_size", 256),
            Fact("filters per SUBSCRIBE", "8", _AWS),
            Fact("reserved topics", "all that start with $, except $aws/", _AWS, "status_topics", "local"),
            Fact("heartbeat", "every topic needs a policy", _AWS_MQTT, "heartbeat", 0),
            Fact("subscribers", "rules take messages without a subscriber", _AWS_MQTT, "subscriber_wait", "off"),
            Fact("ALPN", "x-amzn-mqtt-ca on port 443", _AWS_PORTS),
            Fact("bridge", "only standard protocol levels are assumed", _AWS_MQTT, "try_private", False),
        ),
        reserved="$",
        open=("$aws/",),
        uncounted=("$aws/rules/",),
        alpn_443=("x-amzn-mqtt-ca",),
    ),
    "azure-event-grid": Preset(
        (
            Fact(
                "size", "512 KiB, or 1 MiB in newer quotas; announced with MQTT 5", _GRID_MQTT, "max_payload", "512KiB"
            ),
            Fact("rate", "1,000 publishes/s per session", _GRID, "max_rate", 800),
            Fact("bandwidth", "1 MB/s per session", _GRID, "max_bytes_per_s", 800_000),
            Fact("QoS", "0 and 1", _GRID_MQTT, "max_qos", 1),
            Fact("retain", "older service versions close the connection", _GRID_MQTT, "retain", False),
            Fact("topic depth", "15 levels", _GRID, "max_topic_levels", 15),
            Fact("topic size", "256 bytes", _GRID, "max_topic_size", 256),
            Fact("filters per SUBSCRIBE", "10", _GRID),
            Fact("reserved topics", "only those of a topic space are allowed", _GRID_MQTT, "status_topics", "local"),
            Fact("heartbeat", "every topic needs a topic space", _GRID_MQTT, "heartbeat", 0),
            Fact("subscribers", "routing takes messages without a subscriber", _GRID_MQTT, "subscriber_wait", "off"),
            Fact("CONNECT", "fails with user properties", _GRID_MQTT, "origin_property", False),
            Fact("bridge", "only standard protocol levels are assumed", _GRID_MQTT, "try_private", False),
            Fact("sessions", "one per authentication name by default, including offline ones", _GRID_MQTT),
        ),
        fixed_client_id=True,
    ),
    "azure-iot-hub": Preset(
        (
            Fact("version", "MQTT 3.1.1", _HUB_MQTT, "version", "3.1.1"),
            Fact("size", "messages of 256 KiB", _HUB, "max_payload", "256KiB"),
            Fact("rate", "100 messages/s per hub on the smallest tiers", _HUB, "max_rate", 80),
            Fact("daily quota", "400,000 messages per S1 unit; then the hub is blocked until midnight UTC", _HUB),
            Fact("topic", "is sent as the URL-encoded property topic", _HUB_MQTT),
            Fact("QoS", "QoS 2 closes the connection", _HUB_MQTT, "max_qos", 1),
            Fact("retain", "not stored", _HUB_MQTT, "retain", False),
            Fact("reserved topics", "only the device's own are allowed", _HUB_MQTT, "status_topics", "local"),
            Fact("heartbeat", "messages are not routed back to a device", _HUB_MQTT, "heartbeat", 0),
            Fact("bridge", "only standard protocol levels are assumed", _HUB_MQTT, "try_private", False),
            Fact("subscribers", "the hub itself takes the messages", _HUB_MQTT, "subscriber_wait", "off"),
            Fact("user name", "HOST/DEVICE/?api-version=2021-04-12, with certificates too", _HUB_MQTT),
        ),
        reserved="$",
        open=("$iothub/",),
        publish_prefix="devices/{client_id}/messages/events/",
        fixed_client_id=True,
        user="{host}/{client_id}/?api-version=2021-04-12",
    ),
}
NO_PRESET: Final = Preset(())


def publish_prefix(preset: str, client_id: str) -> str:
    """Return the prefix that all outgoing topics need, "" if there is none. A module's client id is DEVICE/MODULE."""
    return PRESETS.get(preset, NO_PRESET).publish_prefix.format(client_id=client_id.replace("/", "/modules/", 1))
