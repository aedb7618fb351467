"""Limits that an outage would reach."""

import functools
from typing import Final

from gateway.common.problems.findings import AWAY_TOO_LONG
from gateway.common.problems.problem import Diagnosis
from gateway.common.problems.rows.parts import (
    CLIENT_CORRECTED,
    LENGTHEN_SESSION,
    SETTING_CHANGED,
    SHORT_OUTAGE,
    at_collector,
    surveyed,
    to_setting,
)

_SHORT_OUTAGES: Final = "the destinations are offline for less than {lasts}"
_EXPIRES: Final = "its queue is deleted {lasts} after it disconnects, before an outage of {outage} is over"
SESSION_EXPIRY: Final = surveyed(
    name="session_expiry",
    message="the queues of MQTT 3.1.1 clients such as {subject} expire too soon",
    step='mqtt.session_expiry_interval = "{wanted}"',
    general_step="run `forebay config set mqtt.session_expiry_interval=DURATION`, with more than the longest outage "
    "needs",
    begins="sessions of MQTT 3.1.1 clients would expire during an outage",
    ends=SETTING_CHANGED,
    link=to_setting("mqtt.session_expiry_interval"),
    diagnosis=Diagnosis(_EXPIRES, loses=(AWAY_TOO_LONG,), only_while=SHORT_OUTAGE),
    meaning="`mqtt.session_expiry_interval` or `mqtt.max_session_expiry_interval` would end MQTT 3.1.1 sessions "
    "during the outage.",
)
SESSION_EXPIRY_CAPPED: Final = surveyed(
    name="session_expiry_capped",
    message="{subject} requests a session expiry of {requested} and is granted {lasts}",
    step='mqtt.max_session_expiry_interval = "{wanted}"',
    general_step="run `forebay config set mqtt.max_session_expiry_interval=DURATION`, with more than the longest "
    "outage needs",
    begins="the gateway grants a client too short a session expiry",
    ends="when the setting is changed, and the client connects again",
    link=to_setting("mqtt.max_session_expiry_interval"),
    diagnosis=Diagnosis(_EXPIRES, loses=(AWAY_TOO_LONG,), only_while=SHORT_OUTAGE),
)
COLLECTOR_EXPIRY: Final = surveyed(
    name="collector_expiry",
    message="the queue of {subject} is kept for only {lasts}",
    step="{setting} = {outage_s} (s) or more",
    general_step=LENGTHEN_SESSION,
    begins="a collector's session would expire during an outage",
    ends=CLIENT_CORRECTED,
    diagnosis=at_collector(_EXPIRES, loses=(AWAY_TOO_LONG,), only_while=SHORT_OUTAGE),
)
MESSAGE_EXPIRY: Final = surveyed(
    name="message_expiry",
    message="messages expire after {lasts}",
    step='mqtt.message_expiry_interval = "{wanted}"',
    general_step="run `forebay config set mqtt.message_expiry_interval=DURATION`, with more than the longest outage "
    "needs",
    begins="messages would expire during an outage",
    ends=SETTING_CHANGED,
    link=to_setting("mqtt.message_expiry_interval"),
    diagnosis=Diagnosis("messages queued for longer are dropped", loses=(AWAY_TOO_LONG,), only_while=_SHORT_OUTAGES),
)
_QUEUE_LIMIT: Final = Diagnosis(
    "that covers {lasts} of traffic; then messages are dropped",
    loses=(AWAY_TOO_LONG,),
    only_while=SHORT_OUTAGE,
)
_DEVICE_QUEUE: Final = "mqtt.persistent-session.device.persisted-messages"
_queue_limit: Final = functools.partial(surveyed, ends=SETTING_CHANGED, diagnosis=_QUEUE_LIMIT)
RETENTION_AGE: Final = _queue_limit(
    name="retention_age",
    message="unread messages of {subject} are deleted after {lasts}",
    step='max_age = "{wanted}" {place}',
    general_step="raise `max_age` of the destination, of the `[[client_type]]` row or under `[application_log]`",
    begins="a queue's age limit would drop messages during an outage",
)
RETENTION_BYTES: Final = _queue_limit(
    name="retention_bytes",
    message="the queue of {subject} is limited to {limit}",
    step='max_bytes = "{wanted}" {place}',
    general_step="raise `max_bytes` of the destination, of the `[[client_type]]` row or under `[application_log]`",
    begins="a queue's size limit would drop messages during an outage",
)
DEVICE_TTL: Final = _queue_limit(
    name="device_ttl",
    message="messages for {subject} are dropped after {lasts}",
    step=_DEVICE_QUEUE + '.ttl = "{wanted}"',
    general_step="raise `mqtt.persistent-session.device.persisted-messages.ttl`",
    begins="messages for a client of the type DEVICE would expire during an outage",
)
DEVICE_LIMIT: Final = _queue_limit(
    name="device_limit",
    message="only the newest {limit} messages are queued for {subject}",
    step=_DEVICE_QUEUE + ".limit = {wanted}",
    general_step="raise `mqtt.persistent-session.device.persisted-messages.limit`",
    begins="the queue of a client of the type DEVICE is too short for an outage",
)
DISK_BUDGET: Final = surveyed(
    name="disk_budget",
    message="the disk limit of {limit} is too small for an outage of {outage}",
    general_step="run `forebay config set store.max_bytes=SIZE`, with more than the longest outage needs; if the disk "
    "lacks that room, free some space or use a larger disk",
    begins="the quota would be full before an outage is over, at the rate without the 15 busiest minutes"
    ", but at 20 messages/s or more only 20 minutes after a start",
    ends="when there is enough room, or the rate falls",
    link=to_setting("store.max_bytes"),
    diagnosis=Diagnosis(
        "{per_s} messages/s of {size:.0f} bytes reach the disk limit in {lasts}; then publishers are "
        "paused or the oldest messages are deleted (store.when_full). This is the rate of up to a day, "
        "whereas the status uses only the recent traffic{caveat}",
        loses=(AWAY_TOO_LONG,),
        only_while=_SHORT_OUTAGES,
    ),
    guide="what-happens.md#the-disk-is-full",
)
