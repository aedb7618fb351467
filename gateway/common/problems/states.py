"""The word that a problem gives to its source or destination as its state.

A source or destination with several problems has the state that stands first here. Its cause and next step are those of
the same problem. Without a problem, its state only says what it is doing, such as "sending" or "connected".
"""

from collections.abc import Mapping
from typing import Final

REFUSED: Final = "refused"
OFFLINE: Final = "offline"
UNCOLLECTED: Final = "not collected"
SILENT: Final = "silent"
PAUSED: Final = "paused"
AT_RISK: Final = "at risk"  # for any other problem of a destination, which would cost values in an outage

# By the name of the alarm
OF_SOURCES: Final[Mapping[str, str]] = {
    "publish_denied": REFUSED,
    "publisher_stuck": REFUSED,
    "input_offline": OFFLINE,
    "source_uncollected": UNCOLLECTED,
    "source_silent": SILENT,
    "input_tags_failing": "tags failing",
    "input_shortfall": "values missing",
    "payload_unreadable": "unreadable",
    "payload_lost": "unreadable",
    "number_became_text": "unreadable",
    "values_uncertain": "wrong values",
    "table_covers_other": "wrong values",
    "count_restarted": "wrong values",
    "named_field_stopped": "values missing",
    "topic_uncollected": "partly collected",
    "input_clock": "wrong clock",
    "device_clock": "wrong clock",
    "device_clock_stopped": "wrong clock",
    "input_certificate_expiring": AT_RISK,
}

# By the name of the problem
OF_DESTINATIONS: Final[Mapping[str, str]] = {
    "output_paused": PAUSED,
    "uplink_paused": PAUSED,
    "uplink_orphaned": "orphaned",
    "login_refused": REFUSED,
    "uplink_rejected": REFUSED,
    "output_failing": "failing",
    "collector_missing": "never connected",
    "collector_undrained": "not fetching",
    "collector_offline": OFFLINE,
    "uplink_taken_over": "taken over",
    "uplink_offline": OFFLINE,
    "uplink_heartbeat": "stalled",
    "collector_poisoned": "stalled",
    "replay_stalled": "stalled",
    "sparkplug_topic_renamed": "stalled",
    "host_state_ignored": OFFLINE,
    "collector_stalled": "stalled",
    "messages_waiting": "not subscribed",
    "engine_awaits_subscription": "not subscribed",
    "subscription_missing": "not subscribed",
    "subscription_refused": "not subscribed",
    "collector_behind": "falling behind",
    "collector_skips": "refuses values",
    "dead_letters": "refuses values",
    "gap": "has a gap",
    "gap_resendable": "has a gap",
    "gap_undeclared": "has a gap",
    "gap_undeclared_uncertain": "may have a gap",
    "gap_uncertain": "may have a gap",
    "gap_restore": "may have a gap",
    "gap_no_subscriber": "has a gap",
    "gap_table_lost": "has a gap",
    "misdated": "has wrong times",
    "misdated_resendable": "has wrong times",
}
