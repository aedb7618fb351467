"""The programs that can be collectors, and how they differ. Other code reads these facts, and compares no names."""

from typing import Final, NamedTuple


class Product(NamedTuple):
    title: str
    config_ending: str = "txt"  # of the file with its configuration
    has_mqtt5: bool = True
    decodes_sparkplug: bool = True
    mixes_sparkplug: bool = True  # one collector can read both Sparkplug and plain payloads
    is_sparkplug_host: bool = False  # it reads Sparkplug with a clean session, on a connection of its own
    takes_points: bool = False  # it gets values by default, as line protocol and not as JSON
    needs_time_choice: bool = False  # it dates plain payloads by their delivery, which its owner must accept or avoid
    generates_id: bool = False  # its client id changes when it is installed again
    acknowledges_batches: bool = False
    widest_window: int = 0  # inflight messages; 0 = it has no limit of its own
    needs_pace: bool = False  # it would move a backlog into its memory
    stall_hint: str = ""  # a cause that only this product has


PRODUCTS: Final = {
    "factry": Product("Factry", mixes_sparkplug=False, needs_time_choice=True, generates_id=True),
    "telegraf": Product(
        "Telegraf",
        config_ending="conf",
        has_mqtt5=False,
        decodes_sparkplug=False,
        takes_points=True,
        acknowledges_batches=True,
        widest_window=10_000,  # its default metric_buffer_limit, above which it drops metrics
        stall_hint="it is a Telegraf, whose versions 1.32 to 1.37 need a restart after an outage",
    ),
    "ignition": Product("Ignition", has_mqtt5=False, is_sparkplug_host=True),
    "node-red": Product("Node-RED", decodes_sparkplug=False, needs_pace=True),
    "redpanda": Product(
        "Redpanda Connect", config_ending="yaml", has_mqtt5=False, decodes_sparkplug=False, acknowledges_batches=True
    ),
    "other": Product("MQTT client"),
}
