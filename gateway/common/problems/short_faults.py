"""The few words with which a line names a problem; see ``lines``. Any other problem is named by its headline."""

from collections.abc import Mapping
from typing import Final, NamedTuple


class Fault(NamedTuple):
    of_one: str  # it follows the name of a machine or a group
    of_several: str
    is_outage: bool = False  # nothing arrives, so machines that have it together probably share its cause


_SILENT: Final = Fault("is silent", "are silent", True)
_UNCOLLECTED: Final = Fault("reaches no destination", "reach no destination")
_UNREADABLE: Final = Fault("sends unreadable messages", "send unreadable messages")
_WRONG_CLOCK: Final = Fault("has a wrong clock", "have a wrong clock")
_QOS0: Final = Fault("publishes at QoS 0", "publish at QoS 0")
_EXPIRING: Final = Fault("has a certificate that expires soon", "have a certificate that expires soon")

# By the name of the problem. Within a level, their lines have this order.
OF_MACHINES: Final[Mapping[str, Fault]] = {
    "source_uncollected": _UNCOLLECTED,
    "input_uncollected": _UNCOLLECTED,
    "device_uncollected": _UNCOLLECTED,
    "device_moved": Fault("has moved to a topic that is not collected", "have moved to topics that are not collected"),
    "publisher_stuck": Fault("keeps being disconnected", "keep being disconnected"),
    "source_silent": _SILENT,
    "input_silent": _SILENT,
    "input_offline": Fault("is offline", "are offline", True),
    "input_halted": Fault("is not read, for a fault on the gateway", "are not read, for a fault on the gateway"),
    "login_refused": Fault("is refused", "are refused"),
    "publish_denied": Fault("may not publish on its topics", "may not publish on their topics"),
    "input_tags_failing": Fault("has tags that cannot be read", "have tags that cannot be read"),
    "input_shortfall": Fault("delivers too few values", "deliver too few values"),
    "payload_unreadable": _UNREADABLE,
    "never_readable": _UNREADABLE,
    "payload_lost": Fault("has sent an unreadable message", "have sent an unreadable message"),
    "number_became_text": Fault("sends text in place of a number", "send text in place of a number"),
    "named_field_stopped": Fault("no longer sends some values", "no longer send some values"),
    "values_uncertain": Fault("has values that stay uncertain", "have values that stay uncertain"),
    "table_covers_other": Fault("has tags that apply to another machine", "have tags that apply to other machines"),
    "count_restarted": Fault("has a counter that ran backwards", "have counters that ran backwards"),
    "topic_uncollected": Fault("has topics that reach no destination", "have topics that reach no destination"),
    "node_without_birth": Fault("sends data without a birth", "send data without a birth"),
    "input_clock": _WRONG_CLOCK,
    "device_clock": _WRONG_CLOCK,
    "device_clock_stopped": Fault("has a stopped clock", "have a stopped clock"),
    "client_certificate_expired": Fault("has an expired certificate", "have an expired certificate"),
    "client_certificate_expiring": _EXPIRING,
    "input_certificate_expiring": _EXPIRING,
    "node_qos_lowered": Fault("no longer publishes at QoS 1", "no longer publish at QoS 1"),
    "publish_qos0": _QOS0,
    "publish_qos0_stored": _QOS0,
    "sparkplug_not_raised": Fault("publishes Sparkplug at QoS 0", "publish Sparkplug at QoS 0"),
    "publisher_message_expiry": Fault("sends messages that expire early", "send messages that expire early"),
}

# By the name of the problem: what follows the name of a destination
OF_DESTINATIONS: Final[Mapping[str, str]] = {
    "output_failing": "cannot store values",
    "output_paused": "is paused",
    "collector_offline": "is offline",
    "collector_undrained": "does not fetch its queue",
    "collector_stalled": "has acknowledged nothing",
    "collector_behind": "falls further and further behind",
    "collector_missing": "has never connected",
    "uplink_offline": "is offline",
    "uplink_paused": "is paused",
    "uplink_rejected": "accepts no messages",
    "host_state_ignored": "counts as offline",
}
