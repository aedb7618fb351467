"""Payloads, tags and clocks that give wrong values."""

import functools
from typing import Final

from gateway.common.problems.findings import PUBLISHER
from gateway.common.problems.problem import Fault, Link, Problem
from gateway.common.problems.rows.parts import SETTLE_S, WRONG_CLOCK_FAULT, note, surveyed, warning

_of_values: Final = functools.partial(Problem, delay_s=60, quiet_s=60)
_READING: Final = (
    "correct the device; or give the source the reading options that `forebay doctor` suggests, "
    "and resend the period: `forebay resend DESTINATION --since TIME --reread SOURCE`"
)
_SHOW_VALUES: Final = Link("Show the values", "/values", "Correct the device, or the reading options of its source.")
PAYLOAD_UNREADABLE: Final = _of_values(
    name="payload_unreadable",
    message="the payloads of {subject} no longer give values: on {topic}, {cause}",
    step=_READING,
    ends="at a readable message, after an hour without messages, or after seven days",
    begins="three messages in a row are unreadable, on a topic that has given [values](values.md)",
    recovery="{subject} no longer sends unreadable payloads, or has done so for seven days",
    link=_SHOW_VALUES,
    source_state="unreadable",
    machine_fault=Fault("sends unreadable messages", "send unreadable messages"),
    guide="connect/check-values.md",
)
NEVER_READABLE: Final = PAYLOAD_UNREADABLE.variant(
    name="never_readable",
    message="the messages of {subject} on {topic} cannot be read, such as {example}: {cause}",
    begins="a topic has only had unreadable messages, at least three. They begin like a JSON object, or no topic of "
    "their machine has given a number",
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
    source_state="unreadable",
    machine_fault=Fault("has sent an unreadable message", "have sent an unreadable message"),
    guide="connect/check-values.md",
)
NUMBER_BECAME_TEXT: Final = _of_values(
    name="number_became_text",
    message="{subject} sends text in place of a number, in the tag {name} on {topic}",
    step=_READING,
    ends="when it is a number again, after an hour without messages, or after seven days",
    begins="a value that was a number is text in three samples in a row",
    recovery="{subject} no longer sends text in place of a number, or has done so for seven days",
    link=_SHOW_VALUES,
    source_state="unreadable",
    machine_fault=Fault("sends text in place of a number", "send text in place of a number"),
    guide="connect/check-values.md",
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
    source_state="wrong values",
    machine_fault=Fault("has values that stay uncertain", "have values that stay uncertain"),
    guide="connect/check-values.md",
)
DEVICES_IN_DOUBT: Final = VALUES_UNCERTAIN.variant(
    name="devices_in_doubt",
    message="{subject} needs an answer: does {told_by} tell several devices apart on {topic}?",
    step="compare the rows of both answers, and give one: `{command}`",
    general_step="compare the rows of both answers, and give one: `forebay source devices TOPIC`",
    ends="when you answer, or when the messages settle it",
    begins="a topic may have [several devices](../connect/check-values.md#one-device-or-several)",
    link=Link(
        "Answer", "/sources/devices?topic={whole_topic}", "Compare the rows of both answers, and give one.", True
    ),
    machine_fault=Fault("may be one device or several", "may each be one device or several"),
)
TABLE_COVERS_OTHER: Final = surveyed(
    name="table_covers_other",
    message="the tags of {subject} also apply to {other}, which sends on {topic}",
    step="give each machine its own topics: `forebay source topics {machine}`; `forebay doctor` shows the rows",
    general_step="give each machine its own topics with `forebay source topics NAME`",
    ends="when the machine's topics no longer include the other's, or a day after the other's last message",
    begins="another login sends within [the topics of a machine](values.md#the-topics-of-a-machine) that has tags",
    recovery="the tags of {subject} no longer apply to another machine",
    link=Link("Change the topics", "/sources/topics?name={name}", "Give each machine its own topics.", True),
    source_state="wrong values",
    machine_fault=Fault("has tags that apply to another machine", "have tags that apply to other machines"),
)
COUNT_RESTARTED: Final = surveyed(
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
    source_state="wrong values",
    machine_fault=Fault("has a counter that ran backwards", "have counters that ran backwards"),
)
NAMED_FIELD_STOPPED: Final = surveyed(
    name="named_field_stopped",
    message="{subject} no longer sends {names}",
    step="if the device has renamed it, continue its series: `forebay source show {arg}` lists the new fields; "
    "if it is gone for good, stop storing it in the tags",
    general_step="continue its series with `forebay source replace NAME --field OLD=NEW`, or stop storing it",
    ends="when the field is sent again, another continues its series, or it is no longer stored",
    begins="a field with a row in a device's tags was in every message, and is in none of the last five",
    recovery="{subject} no longer lacks a named field",
    link=Link("Show the source", "/source?name={subject}", "Continue its series, or stop storing it in the tags."),
    source_state="values missing",
    machine_fault=Fault("no longer sends some values", "no longer send some values"),
)
DEVICE_CLOCK: Final = _of_values(
    name="device_clock",
    message="the clock of {subject} is {difference} the gateway's, as on {topic}, so its values are uncertain",
    step="give the gateway a time server, or set its time; it then corrects the device's times by itself",
    ends="at a message after that step, or after an hour without messages",
    begins="a device's clock differs from the gateway's, which is [unconfirmed](values.md#clocks-and-buffers)",
    recovery="the times of {subject} are no longer in doubt",
    link=Link("Show the values", "/values"),
    source_state="wrong clock",
    machine_fault=WRONG_CLOCK_FAULT,
    guide="what-happens.md#a-devices-clock-is-wrong",
)

# Only doctor shows these

ARRIVAL_TIME_MISSING: Final = note(
    name="arrival_time_missing",
    message="{subject} gets messages such as {topic} without their arrival time",
    why="after an outage, queued values are dated by their delivery, unless the payload has its own time or the "
    "client requests the arrival time, as forebay collect does",
    meaning="A collector or uplink gets plain topics without their [arrival time](values.md#arrival-time).",
)
TIMES_NOT_EXACT: Final = note(
    name="times_not_exact",
    message="{subject} gets a checksum in each time, so readings of one moment cannot be joined",
    why="exact_times is off; earlier rows keep their keys, so a resend doubles none",
    meaning="An output or Telegraf has [`exact_times`](values.md#times-and-ties) off.",
)
VALUES_UNWATCHED: Final = note(
    name="values_unwatched",
    touches_flows=False,
    message="the value checks follow {topics:,} topics, and have no room for more",
    why="further topics are stored as usual, but their unreadable payloads, changed types and wrong clocks raise no "
    "alarm",
    step="check those topics in the database, or spread the machines over more gateways",
    meaning="The [value checks](monitoring.md#values-that-go-wrong) have no room for more topics.",
)
TIES_GUESSED: Final = note(
    name="ties_guessed",
    touches_flows=False,
    message="since the gateway started, some rows may have been doubled, most recently on {subject}",
    why="readings could not be told from earlier ones of the same time: the device's clock is coarse or was set "
    "back, or the device has repeated old data. `forebay report` lists the sources and periods",
    step="let the device send timestamps in milliseconds, and synchronise its clock",
    meaning="The gateway has had to guess a [tie](values.md#times-and-ties) since its start, so rows may be doubled. "
    "The [report](report.md#possible-doubles) lists them.",
    where=PUBLISHER,
)
FIELD_STOPPED: Final = warning(
    name="field_stopped",
    message="{fault}",
    why="its series gets no more values",
    step="if the device has renamed it: {command}; if it is gone for good, stop storing it in the source's tags",
    meaning="A field that was in every message [has stopped](values.md#a-field-that-stops).",
)
VALUES_IN_DOUBT: Final = note(
    name="values_in_doubt",
    message="on {subject}, {doubt}",
    why="if Forebay's guess is wrong, values are stored with a wrong name, type, time or quality",
    meaning="The reader [has to guess](values.md#ambiguous-payloads) in a recent message.",
    variant="{doubt}",
    link=Link("Set the reading options", "/sources/fix?topic={subject}", "If the guess is wrong, apply the fix.", True),
)
DEVICE_IN_DOUBT: Final = note(
    name="device_in_doubt",
    code="values_in_doubt",
    message="on {subject}, {doubt}",
    why="if Forebay's guess is wrong, values are stored with a wrong name, type, time or quality",
    step="check what the device means, and see how it is read: `forebay values TOPIC`",
    meaning="The reader [has to guess](values.md#ambiguous-payloads) in a recent message.",
    variant="{doubt}",
    where=PUBLISHER,
)
TABLE_ROWS_OF_OTHER: Final = warning(
    name="table_rows_of_other",
    code="table_covers_other",
    message="the tags of {subject} apply to {part}, and so also to {other}",
    why="{rows}",
    meaning="A machine's tags also apply to another machine. The finding shows the rows, the "
    "[fix](../change/machines.md#change-the-topics-of-a-machine) and the resend.",
)
TABLE_NEVER_APPLIED: Final = warning(
    name="table_never_applied",
    message="the tags of {subject} are never applied, since {other} has {part} too",
    why="{rows}",
    meaning="Two sources with tags have the same topic filter, so only the first table applies. The finding shows "
    "the rows, the fix and the resend.",
)
