"""Missing data: gaps, dropped and refused messages."""

import functools
from typing import Final

from gateway.common.problems.problem import Link, Problem
from gateway.common.problems.rows.parts import to_destinations, warning
from gateway.common.status.health import ATTENTION, FAILING, OK

_GAP_MESSAGE: Final = "{amount} missing{whose}{since}: {why} ({causes}){outlook}"
_ACKNOWLEDGE: Final = "accept the loss: `forebay report --acknowledge YOUR_COMMENT --gap {kind}`"
_to_gaps: Final = functools.partial(Link, "Show the gaps", "/report#gaps")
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
    link=_to_gaps("Read the cause. Once it has ended, acknowledge the gap."),
    destination_state="has a gap",
    guide="every-day/report.md#what-to-do-about-a-gap",
)
GAP_RESENDABLE: Final = _gap(
    name="gap_resendable",
    level=FAILING,
    step="read the gaps in `forebay report`; send refused messages again from their list, and others from the history: "
    "`forebay resend --since {start} --until {end} {arg}`; or " + _ACKNOWLEDGE,
    begins="the same, while there is a history",
    ends="when it is filled or acknowledged, or seven days old",
    link=_to_gaps(
        "Resend the period: that brings back the messages that the history still has. Or acknowledge the gap."
    ),
    destination_state="has a gap",
)
GAP_UNDECLARED: Final = _gap(
    name="gap_undeclared",
    level=FAILING,
    step="if nobody needs that subscriber: `forebay sessions ignore {arg}`; otherwise read the gaps in "
    "`forebay report`, and resend the messages or " + _ACKNOWLEDGE,
    begins="the same, for a session that was not added as a destination",
    ends="when the session is ignored, or as any other gap",
    link=_to_gaps(
        "If Destinations lists that subscriber and nobody needs it, delete its queue. Then acknowledge the gap."
    ),
    destination_state="has a gap",
)
GAP_UNDECLARED_UNCERTAIN: Final = GAP_UNDECLARED.variant(
    name="gap_undeclared_uncertain",
    step="if nobody needs that subscriber: `forebay sessions ignore {arg}`; otherwise read the gaps in "
    "`forebay report`, and " + _ACKNOWLEDGE,
    begins="an open gap of such a session has an unknown size",
    destination_state="may have a gap",
    level=ATTENTION,
)
GAP_UNCERTAIN: Final = GAP.variant(
    name="gap_uncertain",
    begins="an open gap has an unknown size, as after a power cut",
    destination_state="may have a gap",
    level=ATTENTION,
)
GAP_RESTORE: Final = _gap(
    name="gap_restore",
    step="if the old card or data folder is readable, fill the gaps from it: `forebay resend --from-folder FOLDER`; "
    "otherwise read them in `forebay report`, and " + _ACKNOWLEDGE,
    begins="the gateway was restored from a backup, which lacks the later messages",
    ends="when it is filled or acknowledged, or seven days old",
    link=_to_gaps("Resend from the old card if it is readable, or acknowledge the gap."),
    destination_state="may have a gap",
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
    link=_to_gaps("Once the subscribers of that broker are back, resend the period. Then acknowledge the gap."),
    destination_state="has a gap",
)
GAP_TABLE_LOST: Final = _gap(
    name="gap_table_lost",
    step="wait while `forebay output list` shows that the rows are being written again. What that leaves is not in "
    "the history, so no resend brings it back. Only if the repair has failed or auto_resend is off, use "
    "`forebay resend --since {start} --until {end} {arg}`. Then close the gap: "
    "`forebay report --acknowledge YOUR_COMMENT --gap {kind}`",
    begins="an output's database has lost rows, and there is a history",
    ends="when the gateway has written them again, or it is acknowledged, or seven days old",
    link=_to_gaps("Resend only if the automatic repair is off or has failed. Then acknowledge the gap."),
    destination_state="has a gap",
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
    link=_to_gaps("Correct these rows in the database. Then acknowledge the gap."),
    destination_state="has wrong times",
    guide="what-happens.md#the-gateways-clock-is-wrong",
)
MISDATED_RESENDABLE: Final = _misdated(
    name="misdated_resendable",
    step="delete these rows, and write them again with `forebay resend --correct-times --since {earliest} {arg}`; "
    "then, or to keep them as they are: `forebay report --acknowledge YOUR_COMMENT --gap {kind}`",
    begins="the same, if the history can correct them",
    link=_to_gaps("Delete these rows, and resend the period with corrected times. Then acknowledge the gap."),
    destination_state="has wrong times",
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
    link=_to_gaps("Read the gaps."),
    guide="every-day/report.md#what-to-do-about-a-gap",
)
_not_queued: Final = functools.partial(
    Problem,
    health_code="messages_not_queued",
    level=OK,
    quiet_s=300,
    ends="when no more are lost",
    recovery="no more messages for {subject} are being lost",
    link=to_destinations("Change the destination, so that its messages are queued."),
)
SUBSCRIBER_LOSES_QOS0: Final = _not_queued(
    name="subscriber_loses_qos0",
    summary="{names} lost QoS 0 messages",
    message="{names} lost QoS 0 messages; to queue them: forebay config set mqtt.upgrade_qos=true",
    step="`forebay config set mqtt.upgrade_qos=true`",
    begins="a persistent subscriber that is no added destination, and has a QoS 1 or 2 subscription, "
    "loses QoS 0 messages",
)
SUBSCRIBER_DISCARDS_QUEUE: Final = _not_queued(
    name="subscriber_discards_queue",
    summary="{names} discarded {count} queued messages with a clean start",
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
    destination_state="refuses values",
    guide="fix/resend.md#resend-refused-values",
)
FOREIGN_SENDER: Final = Problem(
    name="foreign_sender",
    summary="{subject} publishes on the topics of {other} ({topic})",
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
    guide="connect/mqtt-device.md#a-hub-that-publishes-for-other-machines",
)

# Only doctor shows these

QUEUE_DROPS: Final = warning(
    name="queue_drops",
    code="messages_dropped",
    message="messages for {subject} were dropped: {counts}",
    why="counted since its queue began; forebay size estimates the limits for an outage",
    meaning="Messages of a persistent session were dropped. The finding gives the reasons.",
)
