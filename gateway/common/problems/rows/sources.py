"""Sources that are silent, that no destination collects, or whose topics have a second sender."""

from typing import Final

from gateway.common.problems.problem import OFFLINE_AFTER, Fault, Link, Problem
from gateway.common.problems.rows.parts import to_destinations, to_setting
from gateway.common.status.health import FAILING

SOURCE_SILENT: Final = Problem(
    name="source_silent",
    message="the source {subject} has sent nothing for more than {silence}, since {since}",
    step="check the device and its connection; if it is gone: `forebay source retire {arg}`",
    ends="at its next message, with its working hours, or with a pause",
    begins="an [expected source](monitoring.md#expected-sources) has sent nothing for longer than its `silence`, or "
    "all machines of a [group](monitoring.md#groups) have lost their connections",
    recovery="the source {subject} is no longer silent",
    ends_by_removal=True,
    link=Link(
        "Show the source",
        "/source?name={subject}",
        "Check the machine and its connection. If it is gone, remove the source. If it is off on purpose, pause it.",
    ),
    source_state="silent",
    machine_fault=Fault("is silent", "are silent", is_outage=True, state="silent"),
    spares_data=True,
    guide="fix/troubleshoot.md#a-machine-or-a-line-is-silent",
)
LINE_SILENT: Final = Problem(
    name="line_silent",
    delay_s=OFFLINE_AFTER,
    message="the line gateway {subject} is {state}",
    step="check that gateway and the link to it; if it is gone: `forebay uplink dismiss {arg}`",
    ends="when it connects, is dismissed, or with a pause of the plant",
    begins="an [admitted line](../advanced/fleet.md#watch-the-lines) has no connection to this gateway",
    alarm_message="the line gateway {subject} has been silent for at least {lasted}",
    recovery="the line gateway {subject} is no longer silent",
    ends_by_removal=True,
    link=to_setting(
        "timestamp.trusted_users", "Check that gateway and the link to it. If it is gone, remove it from this setting."
    ),
    spares_data=True,
    guide="fix/troubleshoot.md#a-machine-or-a-line-is-silent",
)
INPUT_SILENT: Final = SOURCE_SILENT.variant(
    name="input_silent",
    step="check the PLC and its network; `forebay input test {name}` tries it again",
    ends="at its next message",
    begins="the same, for an input",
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
    link=to_destinations("Add its topics to a destination. If it is gone, remove the source."),
    source_state="not collected",
    machine_fault=Fault("reaches no destination", "reach no destination"),
    guide="change/destinations.md#change-the-topics-of-a-destination",
)
INPUT_UNCOLLECTED: Final = SOURCE_UNCOLLECTED.variant(
    name="input_uncollected",
    step="add its topic to a destination; if it is gone: `forebay source retire {name}`",
    begins="no destination collects an input",
    link=to_destinations("Add its topic to a destination. If it is gone, remove the source."),
)
DEVICE_UNCOLLECTED: Final = SOURCE_UNCOLLECTED.variant(
    name="device_uncollected",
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
    source_state="partly collected",
    machine_fault=Fault("has topics that reach no destination", "have topics that reach no destination"),
    guide="change/destinations.md#change-the-topics-of-a-destination",
)
DEVICE_MOVED: Final = DEVICE_UNCOLLECTED.variant(
    name="device_moved",
    message="the source {subject} has moved to {topic}, which does not reach {destination}",
    step="add that topic there, then resend from {start}; if it is not needed there: `forebay source ignore {arg}`",
    general_step="add the new topic to that destination, then resend the period; if it is not needed there: `forebay "
    "source ignore NAME`",
    ends="when it takes the new topic or gives up the old one, or the device has returned",
    begins="a [device](monitoring.md#sources) has moved to a topic that one of its destinations does not take",
    link=Link("Show the source", "/source?name={subject}", "Add that topic there. A resend then fills the gap."),
    machine_fault=Fault("has moved to a topic that is not collected", "have moved to topics that are not collected"),
)
SECOND_SENDER: Final = Problem(
    name="second_sender",
    summary="{subject} publishes on the topics of {other} ({topic})",
    message="{subject} publishes on the topics of {other} ({topic}); its values go into that machine's series",
    step="if that is a mistake, correct its topics, and run `forebay source assign {arg} --to owner`. If the topics "
    "are now its own: `forebay source assign {arg} --to sender`",
    ends="a day after its last such message, or when its topics are assigned, or it is allowed as a hub",
    begins="a second login publishes on [a device's own topic](monitoring.md#a-topic-stays-with-its-machine)",
    recovery="{subject} no longer counts as a sender on the topics of other machines",
    link=Link(
        "Say whose topics they are",
        "/sources/assign?name={subject}",
        "If that is a mistake, correct its topics. Otherwise move the topics to it, or allow it as a hub.",
        True,
    ),
    guide="connect/mqtt-device.md#two-machines-on-one-topic",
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
    guide="change/destinations.md#change-the-topics-of-a-destination",
)
