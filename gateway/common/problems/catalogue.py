"""Every problem that the gateway knows, one row each. ``problem.py`` explains the fields.

Three rules hold for every row, and tests/unit/gateway/manage/doctor/test_catalogue.py checks them:

1. If it makes the health other than ``ok``, an alarm follows after its delay, and a notice is sent.
2. It ends by itself when its cause has ended, or by the step that it names.
3. That step works as typed, also with ``--gateway``. It proposes to delete data only on evidence against that data.

A message says what has happened to the data, and why. It calls a machine a source, and whatever takes its values a
destination. A step in the web UI names a button or a page, and no command.

Codes, alarm names and row names are published or stored, so they never change.
"""

import functools
from collections.abc import Mapping
from typing import Any, Final

from gateway.common.base import destinations
from gateway.common.problems.findings import (
    ALWAYS,
    AWAY_TOO_LONG,
    COLLECTOR,
    COLLECTOR_AWAY,
    DEAD_LINK,
    GATEWAY_DOWN,
    GATEWAY_KILLED,
    PUBLISHER,
    WARNING,
)
from gateway.common.problems.problem import EXPLAIN, OFFLINE_AFTER, Diagnosis, Found, Link, Problem
from gateway.common.status.health import FAILING, OK

SETTLE_S: Final = 300  # time to finish setting something up, or for a fault to pass

_surveyed: Final = functools.partial(Problem, surveyed=True, delay_s=SETTLE_S)


def _destinations(text: str) -> Link:
    return Link("Show the destinations", "/destinations", text)


def _destination(text: str) -> Link:
    return Link("Show the destination", "/destination?name={subject}", text)


def _setting(name: str, text: str = "") -> Link:
    return Link("Change the setting", f"/settings#set.{name}", text)


def _explained(text: str) -> Link:
    return Link("Explain", "/flows", text)


_WHILE_AWAY: Final = (COLLECTOR_AWAY, GATEWAY_KILLED)
_SHORT_OUTAGE: Final = "the destination is offline for less than {lasts}"
_SHORT_OUTAGES: Final = "the destinations are offline for less than {lasts}"
_SETTING_CHANGED: Final = "when the setting is changed"
_CLIENT_CORRECTED: Final = "when the client connects with the corrected setting"
_USE_QOS1: Final = "let it publish at QoS 1, or queue QoS 0 too: `forebay config set mqtt.upgrade_qos=true`"
_LENGTHEN_SESSION: Final = "in the client, set a session expiry interval that is longer than the longest outage"
_SET_ANY_CLOCK: Final = (
    "set the device's clock and time zone, or the gateway's; or date its values by arrival: `forebay source set NAME "
    "--arrival-time`"
)
_RENEW_FILE: Final = (
    "upload a new file with `forebay cert upload FILE`, or run `forebay cert renew NAME` if this gateway has issued "
    "it; and check the clock"
)
_REPLACE_TRUST_FILE: Final = (
    "get a current file from the CA, upload it with `forebay cert upload FILE`, and run `forebay config check`"
)
# Said wherever values wait
NOTHING_LOST: Final = "(nothing is lost until the queue is full; a separate alarm comes before that)"


# Missing data

_GAP_MESSAGE: Final = "{amount} missing{whose}{since}: {why} ({causes}){outlook}"
_ACKNOWLEDGE: Final = "accept the loss: `forebay report --acknowledge YOUR_COMMENT --gap {kind}`"
_gap: Final = functools.partial(
    Problem,
    surveyed=True,
    delay_s=60,
    health_code="gap",
    message=_GAP_MESSAGE,
    recovery="the gaps of {subject} are filled, acknowledged or older than seven days",
)

GAP: Final = _gap(
    name="gap",
    level=FAILING,
    step="read the gaps in `forebay report`; once their cause has ended, " + _ACKNOWLEDGE,
    begins="the [report](report.md) of the last seven days has an open gap of known size",
    ends="when it is acknowledged, or seven days old",
    link=Link("Show the gaps", "/report#gaps", "Read the cause. Once it has ended, acknowledge the gap."),
)
GAP_RESENDABLE: Final = _gap(
    name="gap_resendable",
    level=FAILING,
    step="read the gaps in `forebay report`; send refused messages again from their list, and others from the history: "
    "`forebay resend --since {start} --until {end} {arg}`; or " + _ACKNOWLEDGE,
    begins="the same, while there is a history",
    ends="when it is filled or acknowledged, or seven days old",
    link=Link(
        "Show the gaps",
        "/report#gaps",
        "Resend the period: that brings back the messages that the history still has. Or acknowledge the gap.",
    ),
)
GAP_UNDECLARED: Final = _gap(
    name="gap_undeclared",
    level=FAILING,
    step="if nobody needs that subscriber: `forebay sessions ignore {arg}`; otherwise read the gaps in "
    "`forebay report`, and resend the messages or " + _ACKNOWLEDGE,
    begins="the same, for a session that was not added as a destination",
    ends="when the session is ignored, or as any other gap",
    link=Link(
        "Show the gaps",
        "/report#gaps",
        "If Destinations lists that subscriber and nobody needs it, delete its queue. Then acknowledge the gap.",
    ),
)
GAP_UNDECLARED_UNCERTAIN: Final = _gap(
    name="gap_undeclared_uncertain",
    step="if nobody needs that subscriber: `forebay sessions ignore {arg}`; otherwise read the gaps in "
    "`forebay report`, and " + _ACKNOWLEDGE,
    begins="an open gap of such a session has an unknown size",
    ends="when the session is ignored, or as any other gap",
    link=Link(
        "Show the gaps",
        "/report#gaps",
        "If Destinations lists that subscriber and nobody needs it, delete its queue. Then acknowledge the gap.",
    ),
)
GAP_UNCERTAIN: Final = _gap(
    name="gap_uncertain",
    step="read the gaps in `forebay report`; once their cause has ended, " + _ACKNOWLEDGE,
    begins="an open gap has an unknown size, as after a power cut",
    ends="when it is acknowledged, or seven days old",
    link=Link("Show the gaps", "/report#gaps", "Read the cause. Once it has ended, acknowledge the gap."),
)
GAP_RESTORE: Final = _gap(
    name="gap_restore",
    step="if the old card or data folder is readable, fill the gaps from it: `forebay resend --from-folder FOLDER`; "
    "otherwise read them in `forebay report`, and " + _ACKNOWLEDGE,
    begins="the gateway was restored from a backup, which lacks the later messages",
    ends="when it is filled or acknowledged, or seven days old",
    link=Link("Show the gaps", "/report#gaps", "Resend from the old card if it is readable, or acknowledge the gap."),
)
GAP_NO_SUBSCRIBER: Final = _gap(
    name="gap_no_subscriber",
    step="start the programs that subscribe at that broker, and once they are connected, run "
    "`forebay resend {period} {arg}`. Then, or if nobody needs the messages, close the gap: "
    "`forebay report --acknowledge YOUR_COMMENT --gap {kind}`",
    general_step="start the programs that subscribe at that broker. Once they get messages, run `forebay resend "
    "--since START --until END NAME` as `forebay status` then shows it. Then, or if nobody needs the messages, close "
    "the gap: `forebay report --acknowledge YOUR_COMMENT --gap KIND`",
    begins="an uplink's backlog has found no subscriber at the remote broker, and there is a history",
    ends="when it is acknowledged, or seven days old",
    link=Link(
        "Show the gaps",
        "/report#gaps",
        "Once the subscribers of that broker are back, resend the period. Then acknowledge the gap.",
    ),
)
GAP_TABLE_LOST: Final = _gap(
    name="gap_table_lost",
    step="wait while `forebay output list` shows that the rows are being written again. What that leaves is not in "
    "the history, so no resend brings it back. Only if the repair has failed or auto_resend is off, use "
    "`forebay resend --since {start} --until {end} {arg}`. Then close the gap: "
    "`forebay report --acknowledge YOUR_COMMENT --gap {kind}`",
    begins="an output's database has lost rows, and there is a history",
    ends="when the gateway has written them again, or it is acknowledged, or seven days old",
    link=Link(
        "Show the gaps",
        "/report#gaps",
        "Resend only if the automatic repair is off or has failed. Then acknowledge the gap.",
    ),
)
_misdated: Final = functools.partial(
    _gap,
    health_code="clock_was_wrong",
    message="the gateway's clock was wrong: values{whose} from {start} to {end} are dated {error}",
    recovery="the misdated periods are acknowledged or older than seven days",
    ends="when its gap is acknowledged, or seven days old",
)
MISDATED: Final = _misdated(
    name="misdated",
    step="correct the times of these rows in the database, or accept them: `forebay report --acknowledge "
    "YOUR_COMMENT --gap {kind}`",
    begins="the clock is set by 2 s or more after it has [dated delivered values](values.md#a-wrong-clock)",
    link=Link("Show the gaps", "/report#gaps", "Correct these rows in the database. Then acknowledge the gap."),
)
MISDATED_RESENDABLE: Final = _misdated(
    name="misdated_resendable",
    step="delete these rows, and write them again with `forebay resend --correct-times --since {earliest} {arg}`; "
    "then, or to keep them as they are: `forebay report --acknowledge YOUR_COMMENT --gap {kind}`",
    begins="the same, if the history can correct them",
    link=Link(
        "Show the gaps",
        "/report#gaps",
        "Delete these rows, and resend the period with corrected times. Then acknowledge the gap.",
    ),
)

# These announce a loss at once, and outlast it. The health counts its gap instead, since that can be closed.
MESSAGES_DROPPED: Final = Problem(
    name="messages_dropped",
    level=OK,
    quiet_s=300,
    message="messages were dropped: {dropped}{period}",
    step="read the gaps in `forebay report`, remove their cause, and resend the period",
    ends="by itself; the recovery names the period of all drops",
    begins="a message is [dropped](../design/guarantees.md), except as `qos0_offline`, `congested`, `acl`, "
    "`loop`, `backpressure`, `discarded` or `session_end`",
    recovery="no more messages are being dropped",
    link=Link("Show the gaps", "/report#gaps", "Read the gaps."),
)
_not_queued: Final = functools.partial(
    Problem,
    health_code="messages_not_queued",
    level=OK,
    quiet_s=300,
    ends="when no more are lost",
    recovery="no more messages for {subject} are being lost",
    link=_destinations("Change the destination, so that its messages are queued."),
)
SUBSCRIBER_LOSES_QOS0: Final = _not_queued(
    name="subscriber_loses_qos0",
    message="{names} lost QoS 0 messages; to queue them: forebay config set mqtt.upgrade_qos=true",
    step="`forebay config set mqtt.upgrade_qos=true`",
    begins="a persistent subscriber that is no added destination, and has a QoS 1 or 2 subscription, "
    "loses QoS 0 messages",
)
SUBSCRIBER_DISCARDS_QUEUE: Final = _not_queued(
    name="subscriber_discards_queue",
    message="{names} discarded {count} queued messages with a clean start; turn that off in the client, or keep "
    "its queue by adding it as a destination: forebay collector add",
    step="turn clean start off in the client, or keep its queue by adding it as a destination: "
    "`forebay collector add PRODUCT NAME --topic FILTER`",
    begins="a subscriber that is no added destination discards its backlog with a clean start",
)
DEAD_LETTERS: Final = Problem(
    name="dead_letters",
    message="{subject} has refused {amount}, which the gateway keeps",
    step="read the reasons with `forebay queue peek --refused {arg}`. Correct the cause, and send them again with "
    "`forebay queue requeue {arg}`; or delete them with `forebay queue drop --refused {arg}`",
    ends="when they are requeued, read or dropped",
    begins="the dead-letter queue of a collector, an uplink, a Sparkplug host, the decoded topics or the mappings "
    "has messages",
    recovery="no more refused messages wait in {subject}",
    link=Link(
        "Show the refused messages",
        "/dead-letters?id={subject}",
        "Read why they were refused. Correct that, and then resend them.",
    ),
)
FOREIGN_SENDER: Final = Problem(
    name="foreign_sender",
    message="{subject} publishes on the topics of {other} ({topic}); its messages are refused and kept ({messages})",
    step="if it is a hub or a replacement, deliver them with `forebay source allow {arg}`. Otherwise correct its "
    "topics, and delete them with `forebay queue drop --refused {arg}`",
    ends="when the sender is allowed, or its refused messages are dropped",
    begins="a device publishes on [the topics of another machine](security.md#a-device-cannot-act-as-another-machine)",
    recovery="no more refused messages of {subject} are kept",
    link=Link(
        "Allow the sender",
        "/sources/allow?name={subject}",
        "If it is a hub or a replacement, allow it. Otherwise correct its topics, and delete the refused messages.",
        True,
    ),
)

# Buffers

_buffer: Final = functools.partial(
    Problem,
    health_code="buffer_filling",
    message="the queue of {subject} is {percent}% full (its limit is {limit}); when it is full, messages are lost",
    step="bring back the destination with the longest queue (`forebay sessions list`), or raise the limit",
    ends="below 85% of that level",
    recovery="the queue of {subject} has room again",
)
_RAISE_LIMIT: Final = "Bring back the destination with the longest queue, or raise the limit."
STORE_BUFFER_FILLING: Final = _buffer(
    name="store_buffer_filling",
    begins="the store is `alarms.buffer_percent` (80%) full",
    link=Link("Raise the limit", "/settings/storage", _RAISE_LIMIT),
)
UPLINK_BUFFER_FILLING: Final = _buffer(
    name="uplink_buffer_filling",
    begins="an uplink's `max_bytes` is that full",
    link=Link("Raise the limit", "/uplinks/edit?name={name}", _RAISE_LIMIT),
)
COLLECTOR_BUFFER_FILLING: Final = _buffer(
    name="collector_buffer_filling",
    begins="a collector's [`max_bytes`](delivery.md) is that full",
    link=Link("Raise the limit", "/settings#set.application_log.max_bytes", _RAISE_LIMIT),
)
STORE_FULL: Final = _surveyed(
    name="store_full",
    level=FAILING,
    message="the queues have reached the disk limit: {outcome}",
    step="connect {queues}, free some disk space, or raise store.max_bytes",
    general_step="connect the destination with the longest queue (`forebay sessions list`), free some disk space, "
    "or raise `store.max_bytes`",
    begins="the store is full, so publishers are paused or the oldest messages are evicted",
    ends="when the queues drain, or the limit rises",
    link=Link("Raise the limit", "/settings/storage", _RAISE_LIMIT),
    diagnosis=Diagnosis('store.when_full is "{when_full}"'),
)
STORE_SHARE: Final = _surveyed(
    name="store_share",
    level=FAILING,
    message="{subject} take {used} of their limit of {limit}",
    step="{fix}",
    general_step="delete those that nobody needs, or raise `store.max_bytes`; for retained messages in RAM, raise "
    "`mqtt.max_retained_bytes`",
    begins="retained or delayed messages, sessions, births or wills take 90% of their limit",
    ends="below 90% of the limit",
    link=_setting("{setting}"),
    diagnosis=Diagnosis("new ones are refused at the limit"),
)

# Sources and inputs

SOURCE_SILENT: Final = Problem(
    name="source_silent",
    message="the source {subject} has sent nothing for more than {silence}, since {since}",
    step="check the device and its connection; if it is gone: `forebay source retire {arg}`",
    ends="at its next message, with its working hours, or with a pause",
    begins="an [expected source](monitoring.md#expected-sources) has sent nothing for longer than its `silence`, or "
    "all machines of a [group](monitoring.md#groups) have lost their connections",
    recovery="the source {subject} is no longer silent, or no longer expected",
    link=Link(
        "Show the source",
        "/source?name={subject}",
        "Check the machine and its connection. If it is gone, remove the source. If it is off on purpose, pause it.",
    ),
)
LINE_SILENT: Final = Problem(
    name="line_silent",
    delay_s=OFFLINE_AFTER,
    message="the line gateway {subject} is {state}",
    step="check that gateway and the link to it; if it is gone: `forebay uplink dismiss {arg}`",
    ends="when it connects, is dismissed, or with a pause of the plant",
    begins="an [admitted line](../advanced/fleet.md#watch-the-lines) has no connection to this gateway",
    alarm_message="the line gateway {subject} has been silent for at least {lasted}",
    recovery="the line gateway {subject} is no longer silent, or no longer expected",
    link=_setting(
        "timestamp.trusted_users", "Check that gateway and the link to it. If it is gone, remove it from this setting."
    ),
)
INPUT_SILENT: Final = Problem(
    name="input_silent",
    health_code="source_silent",
    message="the source {subject} has sent nothing for more than {silence}, since {since}",
    step="check the PLC and its network; `forebay input test {name}` tries it again",
    ends="at its next message",
    begins="the same, for an input",
    recovery="the source {subject} is no longer silent, or no longer expected",
    link=Link(
        "Change the source", "/inputs/edit?name={name}", "Check the PLC and its network, or correct the source.", True
    ),
)
_HAS_DESTINATION: Final = (
    "the source {subject} no longer lacks a destination; if you need the messages that it sent meanwhile, resend that "
    "period, since they are not delivered otherwise"
)
_COLLECTED_OR_IGNORED: Final = (
    "the topics of the source {subject} are now collected or ignored; if you need the messages that it sent meanwhile, "
    "resend that period, since they are not delivered otherwise"
)
# It follows the step of TOPIC_UNCOLLECTED. Its subject is the login.
IGNORE_SHARED_LOGIN: Final = "; for all machines that share its login: `forebay source ignore {arg}`"
SOURCE_UNCOLLECTED: Final = Problem(
    name="source_uncollected",
    level=FAILING,
    message="no destination collects the source {subject} ({topic})",
    step="add its topics to a destination; if it is gone: `forebay source retire {arg}`",
    ends="when a destination takes the messages",
    begins="no destination collects an expected source",
    recovery=_HAS_DESTINATION,
    link=_destinations("Add its topics to a destination. If it is gone, remove the source."),
)
INPUT_UNCOLLECTED: Final = Problem(
    name="input_uncollected",
    health_code="source_uncollected",
    level=FAILING,
    message="no destination collects the source {subject} ({topic})",
    step="add its topic to a destination; if it is gone: `forebay source retire {name}`",
    ends="when a destination takes the messages",
    begins="no destination collects an input",
    recovery=_HAS_DESTINATION,
    link=_destinations("Add its topic to a destination. If it is gone, remove the source."),
)
DEVICE_UNCOLLECTED: Final = Problem(
    name="device_uncollected",
    health_code="source_uncollected",
    level=FAILING,
    message="no destination collects the source {subject} ({topic})",
    step="add that topic to a destination, then resend from {start}; if nobody needs it: `forebay source ignore {arg}`",
    general_step="add the device's topic to a destination, then resend the period; if nobody needs it: `forebay "
    "source ignore NAME`",
    ends="when a destination takes the messages, or the device has returned to its collected topics",
    begins="no destination takes [the data of a machine](monitoring.md#sources) that was added, or that keeps sending",
    recovery=_COLLECTED_OR_IGNORED,
    link=Link(
        "Show the source",
        "/source?name={subject}",
        "Add that topic to a destination, and then resend. If nobody needs it, say so on the source's page.",
    ),
)
TOPIC_UNCOLLECTED: Final = Problem(
    name="topic_uncollected",
    message="the source {subject} keeps sending numbers that no destination collects ({topic})",
    step=DEVICE_UNCOLLECTED.step,
    general_step="add those topics to a destination, then resend the period; if nobody needs them: `forebay source "
    "ignore NAME`. With a shared login as the name, that command ends the alarms of all its machines",
    ends="when a destination takes the messages, or they are ignored",
    begins="a machine keeps sending [numbers that no destination takes](monitoring.md#sources), beside its collected "
    "topics",
    recovery=_COLLECTED_OR_IGNORED,
    link=DEVICE_UNCOLLECTED.link,
)
DEVICE_MOVED: Final = Problem(
    name="device_moved",
    health_code="source_uncollected",
    level=FAILING,
    message="the source {subject} has moved to {topic}, which does not reach {destination}",
    step="add that topic there, then resend from {start}; if it is not needed there: `forebay source ignore {arg}`",
    general_step="add the new topic to that destination, then resend the period; if it is not needed there: `forebay "
    "source ignore NAME`",
    ends="when it takes the new topic or gives up the old one, or the device has returned",
    begins="a [device](monitoring.md#sources) has moved to a topic that one of its destinations does not take",
    recovery=_COLLECTED_OR_IGNORED,
    link=Link("Show the source", "/source?name={subject}", "Add that topic there. A resend then fills the gap."),
)
NOTHING_COLLECTED: Final = Problem(
    name="nothing_collected",
    level=FAILING,
    delay_s=OFFLINE_AFTER,
    message="messages arrive, such as those of {example}, but no destination takes any of them",
    step="find the topics that arrive with `forebay source list --suggest`; add them to a "
    "destination, or add one for them, as with "
    "`forebay collector add PRODUCT NAME --topic FILTER`",
    ends="when a destination takes the messages, or after 15 minutes without a message",
    begins="no [destination](report.md#destinations) takes any message of the last 15 minutes, nor the "
    "sources that have sent before",
    recovery="messages no longer arrive without any destination",
    link=Link(
        "Add a destination", "/destinations", "Add a destination for these topics, or correct the topics of one.", True
    ),
)
INPUT_OFFLINE: Final = Problem(
    name="input_offline",
    delay_s=OFFLINE_AFTER,
    message="the source {subject} is {state}, so no values are read: {cause}",
    step="check the PLC and its network; `forebay input test {arg}` tries it again",
    ends="when it is connected",
    begins="an [input](inputs.md) cannot read its PLC",
    recovery="the source {subject} is no longer offline, or no longer expected",
    link=Link(
        "Change the source",
        "/inputs/edit?name={subject}",
        "Check the PLC and its network, or correct its address.",
        True,
    ),
)
INPUT_HALTED: Final = Problem(
    name="input_halted",
    health_code="input_offline",
    delay_s=OFFLINE_AFTER,
    message=INPUT_OFFLINE.message,
    step="the fault is on the gateway, not at the PLC: read the gateway's log, and check its memory, disk and load",
    ends=INPUT_OFFLINE.ends,
    begins="an input's [process](inputs.md#processes) has ended, hangs or cannot start, or the broker does not take "
    "its messages",
    recovery=INPUT_OFFLINE.recovery,
    link=Link(
        "Show the diagnostics",
        "/diagnostics",
        "The fault is on the gateway, not at the PLC. Read the log, and check the memory, the disk and the load.",
    ),
)
INPUT_TAGS_FAILING: Final = Problem(
    name="input_tags_failing",
    quiet_s=10,
    message="the source {subject} cannot read {tags}",
    step="`forebay input test {arg}` shows each tag; check a device that is busy or does not answer, and "
    "correct wrong tags with `forebay input set --tags FILE {arg}`",
    ends="when it reads all of them",
    begins="a PLC keeps refusing some tags of an input, or their bytes are no value",
    recovery="the source {subject} has no more failing tags",
    link=Link(
        "Change the source",
        "/inputs/edit?name={subject}",
        "Check a device that is busy or does not answer. Correct or remove wrong tags.",
        True,
    ),
)
INPUT_SHORTFALL: Final = Problem(
    name="input_shortfall",
    quiet_s=10,
    message="the source {subject} delivers {percent}% of its values: {cause}",
    step="{remedy}; `forebay input show {arg}` has the figures",
    general_step="find the cause with `forebay input show NAME`; lengthen the interval if polls are slow, check the "
    "wiring after timeouts or damaged frames, start a stopped CPU, or disconnect a second master",
    ends="when it delivers them again, or with its working hours",
    begins="an input keeps [delivering](inputs.md#shortfalls) under 90% of its values with good quality",
    recovery="the source {subject} no longer delivers too few values",
    link=Link(
        "Change the source", "/inputs/edit?name={subject}", "Remove that cause, or adjust the source to it.", True
    ),
)
INPUT_CERTIFICATE_EXPIRING: Final = Problem(
    name="input_certificate_expiring",
    message="the PLC of the source {subject} has a certificate that expires in {left}",
    step="renew it on the PLC; `forebay input test {arg}` then shows the new fingerprint to trust",
    begins="the certificate of an input's PLC expires soon",
    ends="when it is renewed, or the input still works after that date",
    recovery="the PLC of the source {subject} has a new certificate, or works with its expired one",
    link=Link("Change the source", "/inputs/edit?name={subject}", "Renew it on the PLC, and trust the new one.", True),
)
INPUT_CLOCK: Final = Problem(
    name="input_clock",
    message="the times of the source {subject} are from a clock that is {difference} the gateway's",
    step="set the clock and the time zone of the PLC, or the gateway's clock if that is wrong",
    ends="when the wrong clock is set",
    begins="an OPC UA server's clock, which gives its values their times, differs from the gateway's by over 5 minutes",
    recovery="the clocks of the source {subject} and the gateway no longer differ",
    link=Link("Show the values", "/values"),
)

# Values

_of_values: Final = functools.partial(Problem, delay_s=60, quiet_s=60)
_READING: Final = (
    "correct the device; or give the source the reading options that `forebay doctor` suggests, "
    "and resend the period: `forebay resend DESTINATION --since TIME --reread SOURCE`"
)
_SHOW_VALUES: Final = Link("Show the values", "/values", "Correct the device, or the reading options of its source.")
_SET_CLOCK: Final = "set the device's clock and time zone, or the gateway's; or date its values by arrival: `{command}`"
_SHOW_TIMES: Final = Link(
    "Show the values", "/values", "Set the device's clock and time zone, or let its source ignore the device's clock."
)
PAYLOAD_UNREADABLE: Final = _of_values(
    name="payload_unreadable",
    message="the payloads of {subject} no longer give values: on {topic}, {cause}",
    step=_READING,
    ends="at a readable message, after an hour without messages, or after seven days",
    begins="three messages in a row are unreadable, on a topic that has given [values](values.md)",
    recovery="{subject} no longer sends unreadable payloads, or has done so for seven days",
    link=_SHOW_VALUES,
)
NEVER_READABLE: Final = _of_values(
    name="never_readable",
    health_code="payload_unreadable",
    message="the messages of {subject} on {topic} cannot be read, such as {example}: {cause}",
    step=_READING,
    ends="at a readable message, after an hour without messages, or after seven days",
    begins="a topic has only had unreadable messages, at least three. They begin like a JSON object, or no topic of "
    "their machine has given a number",
    recovery=PAYLOAD_UNREADABLE.recovery,
    link=_SHOW_VALUES,
)
PAYLOAD_LOST: Final = Problem(
    name="payload_lost",
    delay_s=SETTLE_S,
    message="a payload of {subject} gave no values: on {topic} at {time}, {cause}",
    step=_READING,
    ends="15 minutes after the last such message",
    begins="single messages are unreadable, on a topic that has given values; the health waits for the alarm",
    recovery="{subject} has sent no more unreadable payloads",
    link=_SHOW_VALUES,
)
NUMBER_BECAME_TEXT: Final = _of_values(
    name="number_became_text",
    message="{subject} sends text in place of a number, in the tag {name} on {topic}",
    step=_READING,
    ends="when it is a number again, after an hour without messages, or after seven days",
    begins="a value that was a number is text in three samples in a row",
    recovery="{subject} no longer sends text in place of a number, or has done so for seven days",
    link=_SHOW_VALUES,
)
VALUES_UNCERTAIN: Final = _of_values(
    name="values_uncertain",
    message="the values of {subject} on {topic} stay uncertain until you answer: {question}",
    step="run `{command}` with {answers}",
    general_step="give the source the reading option that answers the question",
    ends="at a message without that doubt, or after an hour without messages",
    begins="the gateway has [marked a topic's values as uncertain](values.md#what-the-gateway-decides) for 10 minutes",
    recovery="the values of {subject} are no longer in doubt",
    link=Link("Show the values", "/values", "Answer with a reading option of the source: {answers}."),
)
TABLE_COVERS_OTHER: Final = _surveyed(
    name="table_covers_other",
    message="the tags of {subject} also apply to {other}, which sends on {topic}",
    step="give each machine its own topics: `forebay source topics {machine}`; `forebay doctor` shows the rows",
    general_step="give each machine its own topics with `forebay source topics NAME`",
    ends="when the machine's topics no longer include the other's, or a day after the other's last message",
    begins="another login sends within [the topics of a machine](values.md#the-topics-of-a-machine) that has tags",
    recovery="the tags of {subject} no longer apply to another machine",
    link=Link("Change the topics", "/sources/topics?name={name}", "Give each machine its own topics.", True),
)
COUNT_RESTARTED: Final = _surveyed(
    name="count_restarted",
    message="{subject} counts {names} from a lower value, as a new meter does, so the series runs backwards",
    step="continue the count: `forebay source replace {arg} --counter {counter}`; "
    "its result gives the resend that corrects the rows since the swap",
    general_step="continue the count with `forebay source replace NAME --counter NAME`",
    ends="when the count is continued, or a day after the swap",
    begins="a [counter](../change/machines.md#continue-the-count-of-a-meter) falls to near zero, "
    "or a meter that was replaced before the swap has a successor with a lower count",
    recovery="the count of {subject} needs no further step",
    link=Link(
        "Continue the count",
        "/sources/replace?name={subject}&counters={name}",
        "Continue the count. The result then offers the resend that corrects the rows since the swap.",
        True,
    ),
)
NAMED_FIELD_STOPPED: Final = _surveyed(
    name="named_field_stopped",
    message="{subject} no longer sends {names}, whose last value still counts as good",
    step="if the device has renamed it, continue its series: `forebay source show {arg}` lists the new fields; "
    "if it is gone for good, stop storing it in the tags",
    general_step="continue its series with `forebay source replace NAME --field OLD=NEW`, or stop storing it",
    ends="when the field is sent again, another continues its series, or it is no longer stored",
    begins="a field with a row in a device's tags was in every message, and is in none of the last five",
    recovery="{subject} no longer lacks a named field",
    link=Link("Show the source", "/source?name={subject}", "Continue its series, or stop storing it in the tags."),
)
DEVICE_CLOCK: Final = _of_values(
    name="device_clock",
    message="the clock of {subject} is {difference} the gateway's, as on {topic}",
    step=_SET_CLOCK,
    general_step=_SET_ANY_CLOCK,
    ends="at a message with the right time or after that step, or after an hour without messages",
    begins="device times are over 5 minutes ahead, or steadily that far behind; an upload of history is neither",
    recovery="{subject} no longer sends wrong times",
    link=_SHOW_TIMES,
)
DEVICE_CLOCK_STOPPED: Final = _of_values(
    name="device_clock_stopped",
    message="the clock of {subject} has stopped at {time}, as on {topic}",
    step=_SET_CLOCK,
    general_step=_SET_ANY_CLOCK,
    ends="at a message with another time or after that step, or after an hour without messages",
    begins="values change under one device time for over 5 minutes",
    recovery="{subject} no longer repeats one time",
    link=_SHOW_TIMES,
)

# Publishers

PUBLISH_QOS0: Final = _surveyed(
    name="publish_qos0",
    message="{subject} publishes {topics} at QoS 0",
    step="{fix}",
    general_step=_USE_QOS1,
    begins="a client publishes at QoS 0, which is not queued for a collector",
    ends="when the gateway queues QoS 0 for every collector, or the publisher has reconnected and sent those "
    "topics at QoS 1",
    diagnosis=Diagnosis(
        "QoS 0 is neither retransmitted nor stored, regardless of the subscription's QoS; to deliver it at "
        "QoS 1 from this gateway: {cure}",
        where=PUBLISHER,
        loses=(COLLECTOR_AWAY, GATEWAY_KILLED, GATEWAY_DOWN, DEAD_LINK),
    ),
)
PUBLISH_QOS0_STORED: Final = _surveyed(
    name="publish_qos0_stored",
    health_code="publish_qos0",
    message="{subject} publishes {topics} at QoS 0",
    step="{fix}",
    general_step=_USE_QOS1,
    begins="a client publishes at QoS 0, which is queued but delivered without confirmation",
    ends="when the gateway queues QoS 0 at QoS 1, or the publisher has reconnected and sent those topics at QoS 1",
    diagnosis=Diagnosis(
        "QoS 0 is queued, but not retransmitted, regardless of the subscription's QoS; to deliver it at QoS 1"
        " from this gateway: {cure}",
        where=PUBLISHER,
        loses=(GATEWAY_DOWN, DEAD_LINK),
    ),
)
SPARKPLUG_NOT_RAISED: Final = _surveyed(
    name="sparkplug_not_raised",
    message="{subject} publishes Sparkplug at QoS 0 and the bridge is off",
    step="bridge.enabled = true",
    general_step="run `forebay config set bridge.enabled=true`",
    begins="Sparkplug data at QoS 0 is not stored, because the bridge is off",
    ends=_SETTING_CHANGED,
    link=_setting("bridge.enabled"),
    diagnosis=Diagnosis(
        "Sparkplug requires QoS 0; the bridge stores it on arrival as QoS 1",
        loses=(COLLECTOR_AWAY, GATEWAY_KILLED, GATEWAY_DOWN, DEAD_LINK),
    ),
)
PUBLISH_DENIED: Final = _surveyed(
    name="publish_denied",
    message="{subject} may not publish on {topics}",
    step="its topics, or the rules that `forebay acl list` shows",
    general_step="correct the device's topics, or the rules that `forebay acl list` shows",
    begins="the ACL discards everything that a device publishes",
    ends="when one of its topics is accepted, or it has been offline for 15 minutes",
    link=_explained("Correct the topics of the device, or the ACL rules that deny them."),
    diagnosis=Diagnosis("these messages are discarded, and an MQTT 3.1.1 client is not told"),
)
PUBLISHER_MESSAGE_EXPIRY: Final = _surveyed(
    name="publisher_message_expiry",
    message="messages of {subject} expire after {lasts}",
    step="message expiry interval = {outage_s} (s) or more, or none",
    general_step="in the publisher, turn the message expiry off, or make it longer than the longest outage",
    begins="a publisher's messages would expire during an outage",
    ends="when the publisher has reconnected and sent those topics without such an expiry",
    diagnosis=Diagnosis(
        "messages queued for longer are dropped, as the publisher requested",
        where=PUBLISHER,
        loses=(AWAY_TOO_LONG,),
        only_while=_SHORT_OUTAGE,
    ),
)
PUBLISHER_STUCK: Final = _surveyed(
    name="publisher_stuck",
    level=FAILING,
    message="{subject} is disconnected for the same packet again and again",
    step="remove the message at the client, or raise the gateway's limit, such as mqtt.max_packet_size",
    begins="a publisher is disconnected for the same packet again and again",
    ends="five minutes after the last such disconnect",
    link=_setting("mqtt.max_packet_size"),
    diagnosis=Diagnosis("{count} times: {cause}; its later messages wait behind that one", where=PUBLISHER),
)
NO_VALUES_ARRIVE: Final = "its values do not arrive, and may be lost unless the device has a buffer of its own"
LOGIN_REFUSED: Final = _surveyed(
    name="login_refused",
    message="the login of {subject} from {host} is refused, so {effect}: {cause}",
    step="{fix}",
    general_step="read the cause in `forebay source list`; then correct the client's password, client id or will",
    begins="the login of an existing user is refused",
    ends="when it logs in from that address, or 15 minutes after its last attempt",
    link=Link("Show the accounts", "/users", needs_admin=True),
    diagnosis=Diagnosis("it can neither send nor receive", where=PUBLISHER, severity=WARNING),
)
GATEWAY_UNTRUSTED: Final = _surveyed(
    name="gateway_untrusted",
    message="the times of the line gateway {subject} are not trusted (timestamp.trusted_users)",
    step="{fix}",
    general_step="run `forebay uplink admit NAME --topic FILTER`, and let that gateway use this login and MQTT 5",
    begins="another gateway's uplink sends to a destination that gets this gateway's arrival times",
    ends="when it is [admitted](values.md#chains-of-gateways), or disconnects",
    link=Link("Admit it", "/uplinks/admit", "Admit the user of that gateway, which must use MQTT 5.", needs_admin=True),
    diagnosis=Diagnosis("after an outage, its undated values are stored as uncertain, and repeats double rows"),
)
DUPLICATE_CLIENT_ID: Final = _surveyed(
    name="duplicate_client_id",
    level=FAILING,
    message="two clients use the client id {subject}, at {rival} and {peer}",
    step="{fix}",
    general_step="give each a client id of its own; `forebay doctor` shows their addresses",
    begins="two clients use one client id, and keep disconnecting each other",
    ends="15 minutes after the last takeover",
    diagnosis=Diagnosis(
        "they keep disconnecting each other ({count} times so far), and share one queue",
        where=PUBLISHER,
        loses=(ALWAYS,),
    ),
)
DUPLICATE_NODE_ID: Final = _surveyed(
    name="duplicate_node_id",
    level=FAILING,
    delay_s=60,
    message="the clients {first} and {second} both publish as the Sparkplug node {subject}",
    step="a unique edge node id for each",
    general_step="give each an edge node id of its own",
    begins="two clients publish as the same Sparkplug node",
    ends="when one of them disconnects",
    diagnosis=Diagnosis(
        "only the last birth is in force, so the other client's values have no names, or mix with those of the first",
        where=PUBLISHER,
        loses=(ALWAYS,),
    ),
)

# Collectors

COLLECTOR_OFFLINE: Final = Problem(
    name="collector_offline",
    about=destinations.COLLECTOR,
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="{subject} is offline, so its messages wait on the gateway " + NOTHING_LOST,
    step="start the program {subject} on its computer, or restore its connection to the gateway",
    general_step="start the destination's program on its computer, or restore its connection to the gateway",
    ends="when it connects",
    begins="a [collector](../deliver/collector.md) or a Sparkplug primary host is offline; before "
    "the alarm, the health counts that only while messages wait",
    alarm_message="{subject} has been offline for at least {lasted}, so its messages wait on the gateway "
    + NOTHING_LOST,
    recovery="{subject} is no longer offline",
    link=_destination(
        "Start the program of this destination on its computer, or restore its connection to the gateway. The program "
        "then catches up by itself."
    ),
)
COLLECTOR_UNDRAINED: Final = Problem(
    name="collector_undrained",
    about=destinations.COLLECTOR,
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="{subject} is connected as {other}, but does not fetch its queue, so messages wait on the gateway "
    + NOTHING_LOST,
    step="set its client id to {queue}; or, if it must keep its own: `forebay collector set --client-id {client_id} "
    "{arg}`",
    begins="nobody reads a collector's queue, although its login is connected under another client id",
    ends="when a client takes the queue",
    recovery="the queue of {subject} is no longer passed over",
    link=Link(
        "Change the destination",
        "/collectors/edit?name={subject}",
        "Set its client ID to {queue}, or enter its own here.",
        True,
    ),
    general_step="set the client id that `forebay collector show NAME` prints; or accept its own with `forebay "
    "collector set NAME --client-id ID`",
)
COLLECTOR_REPLACED: Final = Problem(
    name="collector_replaced",
    about=destinations.COLLECTOR,
    quiet_s=900,
    message="the client {client_id} from {host} has replaced {former} as the destination {subject}, and gets its "
    "{count} queued messages",
    step="nothing if you reinstalled it; otherwise change its password, then `forebay resend --since {start} {arg}`",
    begins="a new client has taken over a collector's queue",
    ends="after 15 minutes",
    recovery="the client of the destination {subject} has not changed again",
    link=Link(
        "Change its password",
        "/users/edit?name={subject}",
        "Nothing, if you have reinstalled it. Otherwise change its password, and resend the period.",
        True,
    ),
)
OUTPUT_FAILING: Final = Problem(
    name="output_failing",
    about=destinations.OUTPUT,
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="the database {subject} cannot store values, so they wait on the gateway " + NOTHING_LOST + ": {reason}",
    step="{fix}{command}; `forebay output test {arg}` tries it again",
    ends="when the database accepts its values",
    begins="an [output](outputs.md) cannot reach its database, or the database refuses its login or all its values",
    recovery="the database {subject} stores values again",
    link=_destination("{fix}. Forebay then catches up by itself."),
    diagnosis=Diagnosis("the values wait with their original times", where=COLLECTOR, severity=WARNING),
    general_step="check the database, its network and the login; `forebay output test NAME` tries it again",
)
OUTPUT_PAUSED: Final = Problem(
    name="output_paused",
    about=destinations.OUTPUT,
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="the database {subject} is paused, so its values wait on the gateway " + NOTHING_LOST,
    step="when the database is ready: `forebay output resume {arg}`",
    begins="an output is paused, so its messages are queued",
    ends="when it is resumed",
    recovery="the database {subject} is no longer paused",
    link=Link("Resume", "/outputs/resume?name={subject}", "Resume it when the database is ready.", True),
)
OUTPUT_UPKEEP: Final = Problem(
    name="output_upkeep",
    about=destinations.OUTPUT,
    delay_s=6 * 3600,  # a dump holds its locks for long
    message="the database {subject} stores values, but {reason}",
    step="end long transactions in the database, and let its administrator grant the rights that "
    "`forebay output show {arg} --sql` prints",
    ends="when that succeeds",
    begins="an output cannot store the machines and gaps, create a partition or apply its retention; the health waits "
    "for the alarm",
    recovery="the database {subject} maintains its partitions again",
    link=_destination("End long transactions in the database, and let its administrator run the SQL from its page."),
)
OUTPUT_UNVERIFIED: Final = Problem(
    name="output_unverified",
    about=destinations.OUTPUT,
    delay_s=SETTLE_S,
    message="the database {subject} stores values, but {reason}",
    step="let its login also read the database; or, to do without that check: `forebay output set {arg} "
    "--no-auto-resend`",
    general_step="let its login also read the database; or, to do without that check, turn its `auto_resend` off",
    ends="when the progress mark can be read, or `auto_resend` is off",
    begins="an output cannot check for [lost rows](outputs.md#lost-rows); the health waits for the alarm",
    recovery="the check for lost rows of the database {subject} is no longer a problem",
    link=_destination("Let its login also read the database. To do without that check, turn its automatic resend off."),
)
OUTPUT_REPAIRED: Final = Problem(
    name="output_repaired",
    about=destinations.OUTPUT,
    level=OK,
    message="the database {subject} had lost rows, and the gateway has resent {resent}",
    step="if nobody has restored the database or switched its server, find out why it lost them",
    ends="after a minute",
    begins="an output has [repaired its database](outputs.md#lost-rows)",
    recovery="the database {subject} has lost no further rows",
    link=Link("Show the report", "/report", "Find out why the database lost them."),
)
COLLECTOR_STALLED: Final = Problem(
    name="collector_stalled",
    about=destinations.COLLECTOR,
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="{subject} has acknowledged nothing for {duration}, so its messages wait on the gateway "
    + NOTHING_LOST
    + ": {cause}",
    step="read the log of the program {subject}, and check its database; if the database works, restart {subject}",
    general_step="read the log of the destination's program, and check its database; if the database works, restart "
    "the program",
    ends="at its next acknowledgement",
    begins="a connected collector acknowledges none of its inflight messages; the health waits for the alarm",
    recovery="{subject} acknowledges messages again",
    link=_destination(
        "Read the log of this destination's program, and check its database. If the database works, restart the "
        "program."
    ),
)
COLLECTOR_SKIPS: Final = Problem(
    name="collector_skips",
    about=destinations.COLLECTOR,
    delay_s=60,
    message="the destination {subject} acknowledges newer messages, but not {count} older ones, which are sent again",
    step="read the log of the destination's program, since its database may reject these values",
    ends="when it acknowledges them, or they become dead letters",
    begins="the gateway has closed a collector's connection to [send skipped messages again]"
    "(collectors.md#skipped-messages)",
    recovery="the destination {subject} has no more skipped messages",
    link=_destinations("Read its log, since its database may reject these values."),
)
COLLECTOR_UNDATED: Final = Problem(
    name="collector_undated",
    about=destinations.COLLECTOR,
    message="the destination {subject} got {count} messages late and without a time, so their rows may have the time "
    "of delivery",
    step="add the arrival time: `forebay collector set {arg} --timestamp`; or, if that is not needed: `forebay "
    "collector set {arg} --accept-undated`",
    ends="when the collector gets times, or `accept_undated` is set",
    begins="a Factry collector that gets no times takes a payload without a `timestamp` field over a minute late",
    recovery="the times of the destination {subject} need no more attention",
    link=Link(
        "Change the destination",
        "/collectors/edit?name={subject}",
        "Choose payloads with times, or accept payloads without one.",
        True,
    ),
)
_behind: Final = functools.partial(
    Problem,
    health_code="collector_behind",
    quiet_s=60,
    ends="when the backlog no longer grows",
    recovery="the queue of {subject} no longer grows",
    link=_destinations("Check the load of the destination, and the link to it."),
)
COLLECTOR_BEHIND: Final = _behind(
    name="collector_behind",
    about=destinations.COLLECTOR,
    message="the destination {subject} falls further and further behind, with {queued} messages queued: {cause}",
    step="check the load of the destination's program and its database, its drain rate and its max_inflight",
    begins="a connected collector's backlog has kept growing for `alarms.offline_after`",
)
SUBSCRIBER_BEHIND: Final = _behind(
    name="subscriber_behind",
    message="the queue of {names} keeps growing behind a full inflight window of {window}; reconnect it after: "
    "forebay config set mqtt.max_inflight={wider}",
    step="`forebay config set mqtt.max_inflight={wider}`, then reconnect it",
    begins="the queue of any other persistent subscriber has grown for 30 s behind a full inflight window",
)
REPUBLISH_BEHIND: Final = _behind(
    name="republish_behind",
    message="the queue of {names} keeps growing: it is sent when the destination and its primary host are "
    "online; if they are, the link or mqtt.max_inflight limits it",
    step="check the destination, its primary host and the link to them",
    begins="the same, for `sparkplug republish`",
)
MESSAGES_WAITING: Final = Problem(
    name="messages_waiting",
    about=destinations.COLLECTOR,
    health_code="subscription_missing",
    alarm_name="messages_waiting",
    message="{count} messages wait for the destination {subject}, but its subscriptions or ACL rules do not match "
    "them: subscribe it to {topics}",
    step="{fix}",
    general_step="subscribe it to the topics that `forebay collector list` shows, and allow them in the ACL",
    ends="when they are delivered or dropped",
    begins="messages in a [kept queue](collectors.md#what-is-queued) match none of the collector's "
    "subscriptions, or its ACL denies them",
    recovery="no more messages wait for a subscription of the destination {subject}",
    link=Link(
        "Change the destination",
        "/collectors/edit?name={subject}",
        "Let it subscribe to its topics, or change them.",
        True,
    ),
    diagnosis=Diagnosis(
        "they stay queued until it subscribes to {topics}, and its ACL rules allow that", where=COLLECTOR
    ),
)
ENGINE_AWAITS_SUBSCRIPTION: Final = Problem(
    name="engine_awaits_subscription",
    about=destinations.COLLECTOR,
    health_code="subscription_missing",
    alarm_name="messages_waiting",
    message="the destination {subject} gets nothing from NATS or Kafka until it subscribes to all its topics: "
    "subscribe it to {topics}",
    step="subscribe it to {topics}",
    general_step="subscribe it to the topics that `forebay collector list` shows",
    ends="when it subscribes to them, or disconnects",
    begins="a collector with `keep_queue` reads from NATS or Kafka, and is not subscribed to all its topics",
    recovery=MESSAGES_WAITING.recovery,
    link=MESSAGES_WAITING.link,
)
SUBSCRIPTION_MISSING: Final = _surveyed(
    name="subscription_missing",
    level=FAILING,
    message="{subject} is not subscribed to {topics}",
    step="{fix}",
    general_step="subscribe it to the topics that `forebay collector list` shows",
    begins="a collector is not subscribed to all its topics",
    ends="when it subscribes to them",
    diagnosis=Diagnosis(
        "the settings list these topics for it, but only subscribed topics are queued",
        where=COLLECTOR,
        loses=(ALWAYS,),
    ),
)
SUBSCRIPTION_REFUSED: Final = _surveyed(
    name="subscription_refused",
    level=FAILING,
    message="{subject} may not subscribe to {topics}, so it misses these values",
    step="{fix}",
    general_step="correct its filter, or allow it: `forebay acl allow read FILTER --user NAME`; if it has too many, "
    "raise `mqtt.max_subscriptions`",
    begins="a collector's subscription was refused",
    ends="when it subscribes again with success",
    link=_explained("Correct its topic filters, or the ACL rule or limit that refuses them."),
    diagnosis=Diagnosis(
        "SUBACK returned 0x{code:02X}, which many clients ignore. An ACL rule that denies a topic overrides one "
        "that allows it, and must be removed",
        loses=(ALWAYS,),
    ),
)
SUBSCRIPTION_QOS0: Final = _surveyed(
    name="subscription_qos0",
    message="{subject} subscribes to {topics} at QoS 0",
    step="{fix}",
    general_step="in the destination's program, set the QoS of its subscriptions to 1",
    begins="a collector subscribes at QoS 0, so nothing is queued for it",
    ends="when it subscribes at QoS 1",
    diagnosis=Diagnosis(
        "delivery uses the lower of publish and subscription QoS, and QoS 0 is not queued for offline clients",
        where=COLLECTOR,
        loses=_WHILE_AWAY,
    ),
)
COLLECTOR_MISSING: Final = _surveyed(
    name="collector_missing",
    about=destinations.COLLECTOR,
    level=FAILING,
    message="the destination {subject} has never connected, so nothing is queued for it",
    step="connect it as {client_id}",
    general_step="connect it with the settings that `forebay collector show NAME` prints",
    begins="a collector has no session",
    ends="when it connects",
    diagnosis=Diagnosis(
        "messages are not queued for it until it has connected and subscribed once",
        where=COLLECTOR,
        loses=(ALWAYS,),
    ),
)
COLLECTOR_WRONG_USER: Final = _surveyed(
    name="collector_wrong_user",
    message="{subject} does not log in as the user {user}",
    step="the user name {user} and its password",
    general_step="in the destination's program, enter its user name and password",
    begins="a collector does not log in as its user",
    ends=_CLIENT_CORRECTED,
    diagnosis=Diagnosis(
        "its settings apply only to that user, so QoS 0 is not queued and its queue is not kept",
        where=COLLECTOR,
        loses=(COLLECTOR_AWAY,),
    ),
)
COLLECTOR_POISONED: Final = _surveyed(
    name="collector_poisoned",
    level=FAILING,
    message="{subject} is stuck on one message",
    step="read the client's log, since its database may be down; if the log blames the message, `forebay "
    "doctor` shows how to skip it",
    begins="a collector is stuck on one message",
    ends="when it acknowledges that message",
    link=_destinations("Read the client's log, and the first message of its queue."),
    diagnosis=Diagnosis(
        "its last {count} connections ended without acknowledging the message at position {position} on {topic}",
        where=COLLECTOR,
        step="the client's log; only if that blames the message: `forebay queue drop --position {position} -- "
        "{quoted}`",
    ),
)
COLLECTOR_CLEAN_SESSION: Final = _surveyed(
    name="collector_clean_session",
    message="{subject} connects with {flag}",
    step="{fix}",
    general_step="in the destination's program, turn clean session off, or persistent session on",
    begins="a collector's session ends with its connection",
    ends=_CLIENT_CORRECTED,
    diagnosis=Diagnosis(
        "its subscriptions and queued messages are deleted on disconnect", where=COLLECTOR, loses=_WHILE_AWAY
    ),
)
COLLECTOR_CLEAN_START: Final = _surveyed(
    name="collector_clean_start",
    message="{subject} connects with clean start = 1",
    step="clean start = 0",
    general_step="in the destination's program, turn clean start off",
    begins="a collector discards its queue with a clean start",
    ends=_CLIENT_CORRECTED,
    diagnosis=Diagnosis(
        "its queue is deleted whenever it reconnects, unless it is an added destination with keep_queue",
        where=COLLECTOR,
        loses=(COLLECTOR_AWAY,),
    ),
)
COLLECTOR_NO_EXPIRY: Final = _surveyed(
    name="collector_no_expiry",
    message="{subject} sets no session expiry interval",
    step="{setting} = {outage_s} (s) or more",
    general_step=_LENGTHEN_SESSION,
    begins="an MQTT 5 collector sets no session expiry interval",
    ends=_CLIENT_CORRECTED,
    diagnosis=Diagnosis(
        "without one, its queue is deleted when it disconnects, even with clean start = 0; if the program "
        "cannot set it, use min_session_expiry on the gateway",
        where=COLLECTOR,
        loses=_WHILE_AWAY,
    ),
)
COLLECTOR_RANDOM_ID: Final = _surveyed(
    name="collector_random_id",
    message="the client id {subject} changes at every start",
    step="{fix}",
    general_step="give it a fixed client id, and delete its old queues with `forebay sessions remove CLIENT_ID`",
    begins="a collector's client id changes at every start",
    ends="when it has a fixed client id, and its old sessions are removed",
    diagnosis=Diagnosis(
        "a queue belongs to a client id, so a new id abandons the old queue",
        where=COLLECTOR,
        loses=(COLLECTOR_AWAY,),
    ),
)
COLLECTOR_MAX_PACKET: Final = _surveyed(
    name="collector_max_packet",
    level=FAILING,
    message="{subject} accepts packets of at most {limit} bytes, {publisher} sends {size}",
    step="maximum packet size = {needed} or more",
    general_step="in the destination's program, raise the maximum packet size, or remove that limit",
    begins="messages are larger than a collector accepts",
    ends=_CLIENT_CORRECTED,
    diagnosis=Diagnosis(
        "larger messages are dropped for this client, as requested in its CONNECT", where=COLLECTOR, loses=(ALWAYS,)
    ),
)
GROUP_NOT_PERSISTENT: Final = _surveyed(
    name="group_not_persistent",
    message="no member of {subject} has a persistent session",
    step="clean session = false for a member, with a fixed client id",
    general_step="give one member a fixed client id, and turn its clean session off",
    begins="no member of a shared subscription has a persistent session",
    ends=_CLIENT_CORRECTED,
    diagnosis=Diagnosis(
        "a shared subscription queues messages only if a member has a persistent session ({members})",
        where=COLLECTOR,
        loses=_WHILE_AWAY,
    ),
)
SESSION_USER_REMOVED: Final = _surveyed(
    name="session_user_removed",
    level=FAILING,
    message="the queue of {subject} receives no new messages: its user {user} was removed",
    step="`forebay sessions reassign {arg} USER`; or, if nobody needs its queue, `forebay sessions ignore {arg}` and "
    "then `forebay sessions remove {arg}`",
    begins="a session receives no new messages, because its user was removed",
    ends="when the session is reassigned, removed or ignored",
    link=_destinations("Add its account again, or delete its queue."),
    diagnosis=Diagnosis("the queue stays, but a removed user has no permission to read any topic", loses=(ALWAYS,)),
)
DRAIN_SLOW: Final = _surveyed(
    name="drain_slow",
    message="{subject} cannot catch up after an outage",
    step="{setting}, well above {per_s}",
    general_step="raise the destination's `drain_rate` or `max_rate` well above the rate of the traffic",
    begins="a queue drains more slowly than its messages arrive",
    ends=_SETTING_CHANGED,
    diagnosis=Diagnosis(
        "{per_s} messages/s arrive, and its queue drains at {drain_rate}, so it grows until a limit drops messages",
        loses=(COLLECTOR_AWAY,),
    ),
)
SPARKPLUG_HOST_UNBUFFERED: Final = _surveyed(
    name="sparkplug_host_unbuffered",
    message="the Sparkplug host {subject} misses what is published while it is away",
    step='primary_host.id = "{host_id}"',
    general_step="run `forebay config set primary_host.id=HOST_ID`",
    begins="a Sparkplug host misses what is published while it is away",
    ends=_SETTING_CHANGED,
    link=_setting("primary_host.id"),
    diagnosis=Diagnosis(
        "a host must use a clean session, so only the gateway's replay can send it that data", loses=_WHILE_AWAY
    ),
)
REPLAY_ERROR: Final = _surveyed(
    name="replay_error",
    about=destinations.SPARKPLUG_HOST,
    message="primary host {subject} does not get all Sparkplug data: {cause}",
    step="its subscriptions and ACL rules, or give the destination {subject} only the topics that it needs",
    general_step="correct its subscriptions and ACL rules, or give that destination only the topics that it needs",
    begins="the primary host does not get all Sparkplug data",
    ends="when it can read every node",
    diagnosis=Diagnosis("the data of nodes that are among its topics waits on disk; that of others may be lost"),
)
REPLAY_STALLED: Final = Problem(
    name="replay_stalled",
    about=destinations.SPARKPLUG_HOST,
    message="the Sparkplug host {subject} is online, but gets none of the messages that wait for it: {cause}",
    step="let the host publish its online STATE with the retain flag, and check the permissions and connection "
    "limits of its broker",
    begins="a Sparkplug host is online, and its backlog has not moved for a minute",
    ends="when the backlog moves",
    recovery="the Sparkplug host {subject} gets its messages again",
    link=_destination(""),
)
SPARKPLUG_TOPIC_RENAMED: Final = Problem(
    name="sparkplug_topic_renamed",
    about=destinations.UPLINK,
    message="the broker {subject} renames the STATE topic of the Sparkplug host {host} to {topic}, as RabbitMQ does, "
    "so the host's messages wait on the gateway",
    step="connect the host to another broker, or directly to the gateway. To keep RabbitMQ, set "
    "mqtt.sparkplug = true there, and restart the host after each outage of the link",
    begins="a central broker delivers the primary host's STATE on `spBv1/0/...` instead of `spBv1.0/...`",
    ends="when a STATE arrives on the right topic",
    recovery="the broker {subject} no longer holds up Sparkplug data with a renamed topic",
    link=_destination(""),
)
HOST_STATE_IGNORED: Final = Problem(
    name="host_state_ignored",
    about=destinations.SPARKPLUG_HOST,
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="the Sparkplug host {subject} counts as offline, so its messages wait on the gateway "
    + NOTHING_LOST
    + ": the gateway has {cause}",
    step="check the host's clock, will and STATE payload, and that no other program uses its host id. "
    "Then restart the host",
    begins="a primary host counts as offline, and its last STATE was ignored, for example because another client has "
    "sent a newer offline STATE",
    ends="when a valid online STATE arrives",
    recovery="the gateway no longer ignores the STATE of the Sparkplug host {subject}",
    link=_destination(""),
)
NODE_WITHOUT_BIRTH: Final = Problem(
    name="node_without_birth",
    message="the Sparkplug node {subject} has sent data without its births, so its values may be stored without names",
    step="restart the node or restore its connection, and let its program publish its births after every connect",
    begins="a node has sent aliases [before its births](sparkplug.md#a-buffer-before-the-births), and has sent neither "
    "the births nor more of its buffer for a minute",
    ends="when its NBIRTH arrives, or when it is offline and none of its data waits any more",
    recovery="the Sparkplug node {subject} no longer sends data without its births",
    link=Link("Show the nodes", "/sparkplug", "Restart the node, and let it publish its births after every connect."),
)
NODE_QOS_LOWERED: Final = Problem(
    name="node_qos_lowered",
    message="the Sparkplug node {subject} no longer publishes at QoS 1, so it can lose data when its link fails",
    step="set QoS 1 on the device, or run `forebay sparkplug upgrade {arg}`. To accept QoS 0, run "
    "`forebay sparkplug upgrade --withdraw {arg}`",
    begins="a node that published its data at QoS 1 is back at QoS 0, and an [upgrade](../connect/upgrade-qos.md) is "
    "not agreed or has no effect",
    ends="when its data arrives at QoS 1, or the upgrade is withdrawn",
    recovery="the QoS of the Sparkplug node {subject} is no longer a problem",
    link=Link(
        "Show the nodes", "/sparkplug", "Set QoS 1 on the device, or open the node to upgrade it or accept QoS 0."
    ),
)

# Limits that an outage would reach

_EXPIRES: Final = "its queue is deleted {lasts} after it disconnects, before an outage of {outage} is over"
SESSION_EXPIRY: Final = _surveyed(
    name="session_expiry",
    message="the queues of MQTT 3.1.1 clients such as {subject} expire too soon",
    step='mqtt.session_expiry_interval = "{wanted}"',
    general_step="run `forebay config set mqtt.session_expiry_interval=DURATION`, with more than the longest outage "
    "needs",
    begins="sessions of MQTT 3.1.1 clients would expire during an outage",
    ends=_SETTING_CHANGED,
    link=_setting("mqtt.session_expiry_interval"),
    diagnosis=Diagnosis(_EXPIRES, loses=(AWAY_TOO_LONG,), only_while=_SHORT_OUTAGE),
)
SESSION_EXPIRY_CAPPED: Final = _surveyed(
    name="session_expiry_capped",
    message="{subject} requests a session expiry of {requested} and is granted {lasts}",
    step='mqtt.max_session_expiry_interval = "{wanted}"',
    general_step="run `forebay config set mqtt.max_session_expiry_interval=DURATION`, with more than the longest "
    "outage needs",
    begins="the gateway grants a client too short a session expiry",
    ends="when the setting is changed, and the client connects again",
    link=_setting("mqtt.max_session_expiry_interval"),
    diagnosis=Diagnosis(_EXPIRES, loses=(AWAY_TOO_LONG,), only_while=_SHORT_OUTAGE),
)
COLLECTOR_EXPIRY: Final = _surveyed(
    name="collector_expiry",
    message="the queue of {subject} is kept for only {lasts}",
    step="{setting} = {outage_s} (s) or more",
    general_step=_LENGTHEN_SESSION,
    begins="a collector's session would expire during an outage",
    ends=_CLIENT_CORRECTED,
    diagnosis=Diagnosis(_EXPIRES, where=COLLECTOR, loses=(AWAY_TOO_LONG,), only_while=_SHORT_OUTAGE),
)
MESSAGE_EXPIRY: Final = _surveyed(
    name="message_expiry",
    message="messages expire after {lasts}",
    step='mqtt.message_expiry_interval = "{wanted}"',
    general_step="run `forebay config set mqtt.message_expiry_interval=DURATION`, with more than the longest outage "
    "needs",
    begins="messages would expire during an outage",
    ends=_SETTING_CHANGED,
    link=_setting("mqtt.message_expiry_interval"),
    diagnosis=Diagnosis("messages queued for longer are dropped", loses=(AWAY_TOO_LONG,), only_while=_SHORT_OUTAGES),
)
_QUEUE_LIMIT: Final = Diagnosis(
    "that covers {lasts} of traffic; then messages are dropped",
    loses=(AWAY_TOO_LONG,),
    only_while=_SHORT_OUTAGE,
)
_DEVICE_QUEUE: Final = "mqtt.persistent-session.device.persisted-messages"
RETENTION_AGE: Final = _surveyed(
    name="retention_age",
    message="unread messages of {subject} are deleted after {lasts}",
    step='max_age = "{wanted}" {place}',
    general_step="raise `max_age` of the destination, of the `[[client_type]]` row or under `[application_log]`",
    begins="a queue's age limit would drop messages during an outage",
    ends=_SETTING_CHANGED,
    diagnosis=_QUEUE_LIMIT,
)
RETENTION_BYTES: Final = _surveyed(
    name="retention_bytes",
    message="the queue of {subject} is limited to {limit}",
    step='max_bytes = "{wanted}" {place}',
    general_step="raise `max_bytes` of the destination, of the `[[client_type]]` row or under `[application_log]`",
    begins="a queue's size limit would drop messages during an outage",
    ends=_SETTING_CHANGED,
    diagnosis=_QUEUE_LIMIT,
)
DEVICE_TTL: Final = _surveyed(
    name="device_ttl",
    message="messages for {subject} are dropped after {lasts}",
    step=_DEVICE_QUEUE + '.ttl = "{wanted}"',
    general_step="raise `mqtt.persistent-session.device.persisted-messages.ttl`",
    begins="messages for a client of the type DEVICE would expire during an outage",
    ends=_SETTING_CHANGED,
    diagnosis=_QUEUE_LIMIT,
)
DEVICE_LIMIT: Final = _surveyed(
    name="device_limit",
    message="only the newest {limit} messages are queued for {subject}",
    step=_DEVICE_QUEUE + ".limit = {wanted}",
    general_step="raise `mqtt.persistent-session.device.persisted-messages.limit`",
    begins="the queue of a client of the type DEVICE is too short for an outage",
    ends=_SETTING_CHANGED,
    diagnosis=_QUEUE_LIMIT,
)
DISK_BUDGET: Final = _surveyed(
    name="disk_budget",
    message="the disk limit of {limit} is too small for an outage of {outage}",
    step="{fix}",
    general_step="run `forebay config set store.max_bytes=SIZE`, with more than the longest outage needs; if the disk "
    "lacks that room, free some space or use a larger disk",
    begins="the quota would be full before an outage is over, at the rate without the 15 busiest minutes"
    ", but at 20 messages/s or more only 20 minutes after a start",
    ends="when there is enough room, or the rate falls",
    link=_setting("store.max_bytes"),
    diagnosis=Diagnosis(
        "{per_s} messages/s of {size:.0f} bytes reach the disk limit in {lasts}; then publishers are "
        "paused or the oldest messages are deleted (store.when_full). This is the rate of up to a day, "
        "whereas the status uses only the recent traffic",
        loses=(AWAY_TOO_LONG,),
        only_while=_SHORT_OUTAGES,
    ),
)

# Uplinks

UPLINK_OFFLINE: Final = Problem(
    name="uplink_offline",
    about=destinations.UPLINK,
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="the broker {subject} is {state}, so its messages wait on the gateway " + NOTHING_LOST + ": {cause}",
    step="{fix}{command}; `forebay uplink test {arg}` names the step that fails",
    general_step="check the remote broker and the link to it; `forebay uplink test NAME` names the step that fails",
    ends="at its next progress",
    begins="an uplink makes no [progress](uplinks.md#progress), also if safe mode or a read-only disk holds it",
    alarm_message="the broker {subject} has been offline for at least {lasted}, so its messages wait on the gateway "
    + NOTHING_LOST
    + ": {cause}",
    recovery="the broker {subject} is no longer offline",
    link=Link("Test the connection", "/uplinks/test?name={subject}", "{fix}. Forebay then catches up by itself."),
)
UPLINK_PAUSED: Final = Problem(
    name="uplink_paused",
    about=destinations.UPLINK,
    health_code="uplink_offline",
    alarm_name="uplink_paused",
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="the broker {subject} is paused, so its messages wait on the gateway " + NOTHING_LOST,
    step="`forebay uplink resume {arg}`, before its queue is full",
    ends="when it is resumed",
    begins="an uplink is paused; that neither raises nor ends `uplink_offline`",
    alarm_message="the broker {subject} has been paused for at least {lasted}, so its messages wait on the gateway "
    + NOTHING_LOST,
    recovery="the broker {subject} is no longer paused",
    link=Link("Resume", "/uplinks/resume?name={subject}", "Resume it before its queue is full."),
)
UPLINK_TAKEN_OVER: Final = Problem(
    name="uplink_taken_over",
    about=destinations.UPLINK,
    message="the destination {subject} keeps being disconnected as {client_id}: {cause}",
    step="client_id here, and in gateways with a copy of these settings or this data folder",
    general_step="give the destination a `client_id` of its own, also on gateways with a copy of these settings "
    "or this "
    "data folder",
    ends="after 90 s without that",
    begins="another client [uses an uplink's client id](uplinks.md#remote-sessions), or its connections keep "
    "being closed",
    recovery="the destination {subject} is no longer taken over",
    link=Link("Change the destination", "/uplinks/edit?name={subject}", "Give this connection a client id of its own."),
    diagnosis=Diagnosis("{cause}"),
)
UPLINK_ORPHANED: Final = Problem(
    name="uplink_orphaned",
    about=destinations.UPLINK,
    alarm_name="queue_orphaned",
    message="nothing sends the queue of the former destination {subject}: {cause}",
    step="`forebay uplink list` shows how to move or drop it",
    general_step="move the queue with `forebay uplink rename OLD NEW`, or drop it with `forebay uplink remove OLD "
    "--discard`",
    ends="when the backlog is moved or dropped",
    begins="an uplink was renamed or deleted in the settings file while it had a backlog",
    recovery="the queue of the former destination {subject} was moved or dropped",
    link=_destinations("Add that broker again under the same name, or remove it with its queue."),
    diagnosis=Diagnosis("{cause}"),
)
_PERMISSIONS: Final = "correct the user's publish and subscribe permissions on the remote broker"
UPLINK_REJECTED: Final = _surveyed(
    name="uplink_rejected",
    about=destinations.UPLINK,
    level=FAILING,
    only_delays=True,
    message="the broker {subject} accepts no messages, so they wait on the gateway " + NOTHING_LOST + ": {cause}",
    step="{fix}",
    general_step="check the user's permissions and limits there, and the destination's `remote_prefix`, `qos` "
    "and `preset`",
    begins="the remote broker accepts no message from an uplink",
    ends="when it accepts one",
    link=_destination("{fix}. Forebay then catches up by itself."),
    diagnosis=Diagnosis("the messages wait in their order", where=COLLECTOR),
)
UPLINK_DENIED: Final = _surveyed(
    name="uplink_denied",
    about=destinations.UPLINK,
    level=FAILING,
    message="the broker {subject} denied the gateway a subscription to {topic}",
    step=_PERMISSIONS,
    general_step="on that broker, let the gateway's user subscribe to the topic",
    begins="the remote broker denies an uplink a subscription",
    ends="when it grants the subscription",
    diagnosis=Diagnosis("SUBACK returned 0x{code:02X}: no messages are received on this topic", where=COLLECTOR),
)
UPLINK_HEARTBEAT: Final = _surveyed(
    name="uplink_heartbeat",
    about=destinations.UPLINK,
    message="the broker {subject} is connected, but the heartbeat does not come back",
    step=_PERMISSIONS + " (`forebay uplink test {arg}` names the topic), and check that broker's own bridge; "
    "a heartbeat interval of 0 turns the check off",
    general_step="on the remote broker, let its user publish and subscribe to the heartbeat topic; or set `heartbeat "
    "= 0`",
    begins="an uplink is connected, but its heartbeat does not come back",
    ends="when a heartbeat comes back",
    link=EXPLAIN._replace(
        text="On the remote broker, let this destination's user publish and subscribe to the heartbeat topic, and "
        "check that broker's own bridge. A heartbeat interval of 0 turns the check off."
    ),
    diagnosis=Diagnosis("{cause}: the remote broker may not be forwarding the messages it receives", where=COLLECTOR),
)

# The gateway itself

GATEWAY_OVERLOADED: Final = Problem(
    name="gateway_overloaded",
    quiet_s=60,
    message="the gateway is overloaded: the processor is too slow for {process}; {load}. {outcome}",
    step="{fix}, or use a faster or a second gateway",
    general_step="reduce the load that the message names, or use a faster or a second gateway",
    begins="senders have waited for the broker for three and a half minutes, or the process of inputs or of an output "
    "is busy all the time and falls short. Devices that only send their buffers do not count. See "
    "[what a board can carry](boards.md#the-processor)",
    ends="when the process keeps up again",
    recovery="the gateway is no longer overloaded",
    link=Link("Show the sources", "/sources", "Reduce that load, or use a faster or a second gateway."),
)
_disk: Final = functools.partial(
    Problem,
    alarm_name="disk_error",
    level=FAILING,
    quiet_s=60,
    ends="when the disk works again",
    recovery="the disk works again",
)
READ_ONLY: Final = _disk(
    name="read_only",
    message="the disk cannot be written: {cause}",
    step="repair or replace the disk; the gateway detects this automatically",
    begins="the disk has been unwritable since the start",
    diagnosis=Diagnosis(
        "QoS 0 is delivered, but messages that need storage are delayed and then refused, and persistent "
        "sessions cannot connect",
        loses=(ALWAYS,),
    ),
)
STORE_FAILS: Final = _disk(
    name="store_fails",
    message="the gateway cannot write to its disk, so it refuses new values: {cause}",
    step="replace the disk, or free up space",
    begins="the store cannot write",
    diagnosis=Diagnosis(
        "messages that need storage are not acknowledged; publishers are paused, then refused after store.error_hold_s",
        loses=(ALWAYS,),
    ),
)
STORE_READ_ERRORS: Final = _disk(
    name="store_read_errors",
    message="the disk returns read errors{extent}",
    step="replace the disk",
    begins="the disk returns read errors",
    diagnosis=Diagnosis("the messages are kept and retried, and delivered when they can be read"),
)
FLASH_FAILING: Final = _surveyed(
    name="flash_failing",
    message="the storage is about to fail: {cause}",
    step="run `forebay backup FILE`, then replace the storage",
    begins="the storage is worn out, or nearly out of spare blocks",
    ends="when the storage is replaced",
    link=Link("Open System", "/system", "Download a backup, then replace the storage.", True),
    diagnosis=Diagnosis("worn-out flash usually fails suddenly and completely"),
)
_flash_life: Final = functools.partial(
    Problem,
    health_code="flash_life_short",
    message="this load wears out the storage in {life}, with {written} a day: {cause}",
    recovery="the storage lasts as long as is accepted",
    diagnosis=Diagnosis("the gateway never slows a device or drops a value to spare the storage", severity=WARNING),
)
FLASH_LIFE_SHORT: Final = _flash_life(
    name="flash_life_short",
    step="{remedy}; or use storage with more endurance and set store.endurance; or accept this life with "
    "`forebay config set store.accepted_life_years={years}`",
    general_step="reconnect an offline destination, let a slow one acknowledge sooner, or set "
    "`store.retained_interval` if retained messages are the cause; or use storage with more endurance and set "
    "`store.endurance`; or accept this life with `forebay config set store.accepted_life_years=YEARS`",
    ends="within a week of lighter load, or when that life is accepted",
    begins="the last 24 hours have [written more](boards.md#a-load-that-does-not-fit) than the accepted life allows",
    link=Link("Show the flash wear", "/diagnostics", "Remove the cause, use better storage, or accept this life."),
)
FLASH_LIFE_VERY_SHORT: Final = _flash_life(
    name="flash_life_very_short",
    step="{remedy}; or use storage with more endurance and set store.endurance",
    general_step="remove the cause in the same way, or use storage with more endurance and set `store.endurance`",
    ends="within a week of lighter load",
    begins="the same, if the storage may not even last a year, which is the least that can be accepted",
    link=Link("Show the flash wear", "/diagnostics", "Remove the cause, or use better storage."),
)
FLASH_ENDING: Final = Problem(
    name="flash_ending",
    message="the storage is near its end: {percent}% of its life is left",
    step="run `forebay backup FILE`, then replace the storage",
    ends="when the storage is replaced, or when a lighter load leaves it six months and over a twentieth of its life",
    begins="a twentieth of the storage's life is left, or at most half and less than three months",
    recovery="the storage is no longer near its end",
    link=Link("Open System", "/system", "Download a backup, then replace the storage.", True),
    diagnosis=Diagnosis("worn-out flash usually fails suddenly and completely", severity=WARNING),
)
COMMIT_PACING: Final = Problem(
    name="commit_pacing",
    message="the gateway slows your devices to protect its flash storage{life}",
    step="{fix}",
    general_step="run `forebay config set store.share_commits=true`, or use storage with more endurance and set "
    "`store.endurance`",
    ends="after five minutes without a spaced commit",
    begins="the [wear allowance](boards.md#commit-pacing) is spent",
    recovery="the gateway no longer slows your devices",
    link=Link(
        "Show the flash wear",
        "/diagnostics",
        "No value is lost. Fit a high-endurance card, and enter its endurance under Settings.",
    ),
    diagnosis=Diagnosis("{cause}", severity=WARNING),
)
HISTORY_STOPPED: Final = Problem(
    name="history_stopped",
    message="the history has stopped, because {cause}",
    step="make room on the disk of the data folder, or repair it; the gateway's log has any error",
    ends="when it is written again",
    begins="the [history](history.md) cannot be written, or the file system has no room for it",
    recovery="the history is written again",
    quiet_s=60,
    link=Link("Show the history", "/report#history", "Make room on the disk, or replace it."),
    diagnosis=Diagnosis("what a destination loses from now on cannot be resent", severity=WARNING),
)
HISTORY_SHORT: Final = Problem(
    name="history_short",
    message="the history reaches back {reach}, and not the {wanted} of application_log.keep_age",
    step="raise store.max_bytes or application_log.history, use a larger disk, or lower application_log.keep_age",
    ends="when it has more room, or less is asked for",
    begins="history that is younger than `application_log.keep_age` had to be deleted",
    recovery="the history is no longer cut short",
    quiet_s=60,
    link=Link("Show the history", "/report#history", "Give the history more room, or ask for less."),
    diagnosis=Diagnosis("{cause}, so earlier periods cannot be resent", severity=WARNING),
)
GATEWAY_WAS_DOWN: Final = Problem(
    name="gateway_was_down",
    message="the gateway was down for {duration} from {since}, so values of sources such as {example} may be missing",
    step="read the gaps in `forebay report`; check the gateway's power supply and its log",
    ends="15 minutes after the start",
    begins="the gateway starts after over 15 minutes, in which a source or an input was expected to send",
    recovery="the gateway has been running for 15 minutes again",
    link=Link("Show the gaps", "/report#gaps", "Read the gaps. Check the gateway's power supply and its log."),
)
SAFE_MODE: Final = _surveyed(
    name="safe_mode",
    level=FAILING,
    message="the gateway is in safe mode {cause}",
    step="review the last change, then run: `forebay safe-mode leave`",
    begins="the gateway is in [safe mode](service.md#safe-mode) after repeated crashes",
    ends="by that step",
    link=Link("Open System", "/system", "Review the last change, then leave safe mode.", True),
    diagnosis=Diagnosis("messages for other brokers wait until it ends; see the log for the cause of the crashes"),
)
RENEW_CERTIFICATE: Final = (
    "replace {file}: `forebay cert upload FILE`, or `forebay cert renew NAME` if this gateway has issued it; "
    "and check the clock. No certificate outlasts its CA: the manual's Security page says how to replace that"
)
_certificate: Final = functools.partial(
    Problem,
    alarm_name="certificate_expiry",
    ends="when the file is replaced",
    recovery="the certificate {subject} no longer expires soon",
    link=Link("Open System", "/system", "Renew or replace the file.", needs_admin=True),
)
CERTIFICATE_EXPIRING: Final = _certificate(
    name="certificate_expiring",
    health_code="certificate_expiry",
    message="the {kind} {subject} expires in {left}",
    step=RENEW_CERTIFICATE,
    general_step=_RENEW_FILE,
    begins="a certificate, CA file or revocation list [expires soon](security.md#certificates-from-another-ca)",
    diagnosis=Diagnosis(
        "TLS connections will then fail; it is {renewal} automatically", severity=WARNING, code="certificate_expiring"
    ),
)
CERTIFICATE_EXPIRED: Final = _certificate(
    name="certificate_expired",
    message="the {kind} {subject} expired {ago} ago",
    step=RENEW_CERTIFICATE,
    general_step=_RENEW_FILE,
    begins="a certificate in the settings has expired",
    diagnosis=Diagnosis("peers refuse TLS connections"),
)
_client_certificate: Final = functools.partial(
    _certificate,
    step="install a new one there, from its CA or from `forebay cert renew {arg}`; if the machine is gone: "
    "`forebay source retire {arg}`, or remove its user",
    ends="when it connects with a new one, or the certificate is revoked",
    link=Link("Show the source", "/source?name={subject}", "Install a new certificate there, or remove the source."),
)
CLIENT_CERTIFICATE_EXPIRING: Final = _client_certificate(
    name="client_certificate_expiring",
    health_code="certificate_expiry",
    message="the certificate of {subject} expires in {left}",
    begins="a client's certificate expires soon",
    diagnosis=Diagnosis("its connections will then be refused", severity=WARNING, code="certificate_expiring"),
)
CLIENT_CERTIFICATE_EXPIRED: Final = _client_certificate(
    name="client_certificate_expired",
    health_code="certificate_expired",
    message="the certificate of {subject} expired {ago} ago",
    begins="a client's certificate has expired",
    ends="when it connects with a new one, or after 30 days unless it still tries",
    diagnosis=Diagnosis("its connections are refused"),
)
TOKEN_EXPIRY: Final = Problem(
    name="token_expiry",
    message="the token in {subject} {expiry}",
    step="get a new token from that service, and put it in the place of this one",
    ends="when it is replaced",
    begins="NATS credentials, or an uplink's JWT or SAS token, [expire soon](monitoring.md#sources)",
    recovery="the token in {subject} no longer expires soon",
    diagnosis=Diagnosis("the service refuses an expired token", severity=WARNING),
)
TRUST_FILE_UNUSABLE: Final = _certificate(
    name="trust_file_unusable",
    message="{subject}: {cause}",
    step="replace {file}",
    general_step=_REPLACE_TRUST_FILE,
    begins="a CA file or revocation list can admit nobody",
    diagnosis=Diagnosis("all certificates that it should verify are refused"),
)
TRUST_FILE_PARTLY_USABLE: Final = _certificate(
    name="trust_file_partly_usable",
    health_code="certificate_expiry",
    message="{subject}: {cause}",
    step="replace {file}",
    general_step=_REPLACE_TRUST_FILE,
    begins="a CA file or revocation list locks out some peers",
    diagnosis=Diagnosis(
        "some certificates that it should verify are refused", severity=WARNING, code="trust_file_unusable"
    ),
)
CARD_ERROR: Final = Problem(
    name="card_error",
    message="the setup file forebay.toml has an error: {cause}",
    step="correct the setup file and reboot; or make the change remotely, then run `forebay config dismiss`",
    begins="a part of the setup file `forebay.toml` was not applied",
    ends="at a boot with a corrected setup file, or by that step",
    recovery="the setup file no longer has errors",
    link=Link("Open Settings", "/settings", "Correct the setup file and reboot, or make the change here."),
    diagnosis=Diagnosis("that part of the setup file is not applied"),
)
SETTINGS_NOT_APPLIED: Final = Problem(
    name="settings_not_applied",
    message="{cause}",
    step="correct the setting with `forebay config set KEY=VALUE`; `forebay config dismiss` accepts an undone change",
    ends="when the setting is corrected",
    begins="a change was [undone at a start](../fix/troubleshoot.md#the-broker-cannot-start), or a listener "
    "or certificate is not in use",
    recovery="the settings are in effect again",
    link=Link("Open Settings", "/settings", "Correct the setting."),
    diagnosis=Diagnosis("the gateway does not run as it was configured"),
)
RESTART_PENDING: Final = Problem(
    name="restart_pending",
    delay_s=900,
    message="restart needed for {settings}",
    step="`forebay restart`",
    ends="by that step",
    begins="a changed setting needs a restart",
    recovery="no setting needs a restart any more",
    link=Link("Open System", "/system", "Restart the gateway.", True),
)
NO_VOLUME: Final = Problem(
    name="no_volume",
    delay_s=SETTLE_S,
    message="{cause}",
    step="start the container with --volume NAME:/data",
    ends="by that step",
    begins="a [container's](../install/container.md) data is not on a named volume or a folder of the host",
    diagnosis=Diagnosis("queues, users and settings are stored there", severity=WARNING),
)
LOW_MEMORY: Final = Problem(
    name="low_memory",
    delay_s=SETTLE_S,
    message="{cause}",
    step="start the container with --memory 256m",
    general_step="start the container with a `--memory` that [fits its PLCs and databases](container.md#memory)",
    ends="by that step",
    begins="a [container's](container.md#memory) memory limit is below 192 MiB",
    diagnosis=Diagnosis("the kernel kills the web UI or the broker"),
)
WEBHOOK_FAILS: Final = Problem(
    name="webhook_fails",
    delay_s=SETTLE_S,
    message="the alarm webhook fails ({pending} undelivered): {cause}",
    step="check the receiver and the alarms.webhook* settings, then: `forebay alarms --test`",
    ends="when it accepts a notice, or is removed from the settings",
    begins="the [webhook](monitoring.md#the-webhook) does not accept a notice, or its files cannot be used",
    recovery="the alarm webhook no longer fails",
    link=_setting("alarms.webhook", "Check the receiver and the settings of the webhook."),
    diagnosis=Diagnosis("{cause}", severity=WARNING),
)
NOTIFICATION_FAILS: Final = Problem(
    name="notification_fails",
    delay_s=300,
    message="the {subject} notification fails: {cause}",
    step="check its server and its settings, then: `forebay alarms --test`",
    ends="when it accepts a message, or is turned off",
    begins="a [mail server, chat service or outside monitor](monitoring.md#notifications) refuses a message or is down",
    recovery="the {subject} notification no longer fails",
    link=Link("Open the notifications", "/notifications", "Check the server and its settings, and send a test."),
)
SYSLOG_FAILS: Final = Problem(
    name="syslog_fails",
    delay_s=SETTLE_S,
    message="nothing reaches the syslog server: {cause}",
    step="check the server and the syslog.* settings",
    ends="when it takes an entry, or is removed from the settings",
    begins="the [syslog server](../advanced/syslog.md) cannot be reached, or its sender cannot start; the health "
    "waits for the alarm",
    recovery="the syslog server no longer fails",
    link=_setting("syslog.server", "Check the server and the syslog settings."),
)
PAIR_UNPROTECTED: Final = Problem(
    name="pair_unprotected",
    delay_s=15,
    message="the pair is unprotected: {cause}",
    step="wait if a copy is running, or else check the other box and its cables: `forebay pair status`",
    ends="when either box could take over with everything that was acknowledged",
    begins="the other box of a [standby pair](../advanced/pair.md) is absent, has failed, or has no complete copy yet",
    recovery="the pair is protected again",
    link=Link(
        "Show the pair", "/diagnostics", "Wait if a copy is running, or else check the other box and its cables."
    ),
    diagnosis=Diagnosis("if the active box fails now, the other may not continue with its messages", severity=WARNING),
)
PAIR_SPLIT: Final = Problem(
    name="pair_split",
    delay_s=15,
    message="the pair is split: {cause}",
    step="keep both boxes connected, erase neither, and make room if that is lacking: `forebay pair status`",
    ends="when the active box has queued the other's messages",
    begins="both boxes of a [standby pair](../advanced/pair.md) have served apart, and the standby has messages that "
    "the active box lacks",
    recovery="the pair no longer reports a split",
    link=Link(
        "Show the pair", "/diagnostics", "Keep both boxes connected, erase neither, and make room if that is lacking."
    ),
    diagnosis=Diagnosis("both boxes have served, and some messages are only on the standby's disk", severity=WARNING),
)
SURVEY_FAILS: Final = Problem(
    name="survey_fails",
    delay_s=900,
    message="the periodic health survey fails, so gaps and doctor's errors raise no alarm: {cause}",
    step="free some memory, or send the output of `forebay support-bundle` to the developers",
    ends="at the next check that succeeds",
    begins="the [background check](monitoring.md#when-the-gateway-checks) fails; the health waits for the alarm",
    recovery="the periodic health survey works again",
    link=Link("Show the diagnostics", "/diagnostics", "Read the log, and check the free memory."),
)

PROBLEMS: Final[Mapping[str, Problem]] = {row.name: row for row in list(globals().values()) if isinstance(row, Problem)}
"""All rows above, by name."""


def from_row(row: Mapping[str, Any]) -> Found | None:
    """Read what ``Found.as_row`` has written; None if the problem is of a later release.

    An old row has only the alarm, subject and text, so it gets the alarm's first row and a general step.
    """
    problem = PROBLEMS.get(row.get("problem", ""))
    problem = problem or next((known for known in PROBLEMS.values() if known.alarm == row["alarm"]), None)
    if problem is None:
        return None
    step = str(row.get("next_step", "forebay doctor"))
    headline, detail = str(row.get("headline", row["text"])), str(row.get("detail", ""))
    return Found(problem, str(row["subject"]), headline, step, dict(row.get("fields", {})), detail=detail)
