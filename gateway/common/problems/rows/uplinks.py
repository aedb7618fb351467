"""The brokers that the gateway sends to."""

import functools
from typing import Final

from gateway.common.base import destinations
from gateway.common.problems.findings import COLLECTOR
from gateway.common.problems.problem import EXPLAIN, OFFLINE_AFTER, Diagnosis, Link, Problem
from gateway.common.problems.rows.parts import (
    NOTHING_LOST,
    at_collector,
    note,
    surveyed,
    to_destination,
    to_destinations,
    warning,
)
from gateway.common.status.health import FAILING

_OFFLINE: Final = "the broker {subject} is {state}, so its messages wait on the gateway " + NOTHING_LOST
_of_uplink: Final = functools.partial(Problem, about=destinations.UPLINK)
UPLINK_OFFLINE: Final = _of_uplink(
    name="uplink_offline",
    summary="the broker {subject} is {state}, so its messages wait on the gateway",
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message=_OFFLINE + ": {cause}",
    step="{fix}{command}; `forebay uplink test {arg}` names the step that fails",
    general_step="check the remote broker and the link to it; `forebay uplink test NAME` names the step that fails",
    ends="at its next progress",
    begins="an uplink makes no [progress](uplinks.md#progress), also if safe mode or a read-only disk holds it",
    alarm_message="the broker {subject} has been offline for at least {lasted}, so its messages wait on the gateway "
    + NOTHING_LOST
    + ": {cause}",
    recovery="the broker {subject} is no longer offline",
    link=Link("Test the connection", "/uplinks/test?name={subject}", "{fix}. Forebay then catches up by itself."),
    destination_state="offline",
    destination_fault="is offline",
    guide="what-happens.md#the-database-is-down",
)
UPLINK_PAUSED: Final = _of_uplink(
    name="uplink_paused",
    summary="the broker {subject} is paused, so its messages wait on the gateway",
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
    destination_state="paused",
    destination_fault="is paused",
)
UPLINK_TAKEN_OVER: Final = _of_uplink(
    name="uplink_taken_over",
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
    destination_state="taken over",
)
UPLINK_ORPHANED: Final = _of_uplink(
    name="uplink_orphaned",
    alarm_name="queue_orphaned",
    message="nothing sends the queue of the former destination {subject}: {cause}",
    step="`forebay uplink list` shows how to move or drop it",
    general_step="move the queue with `forebay uplink rename OLD NEW`, or drop it with `forebay uplink remove OLD "
    "--discard`",
    ends="when the backlog is moved or dropped",
    begins="an uplink was renamed or deleted in the settings file while it had a backlog",
    recovery="the queue of the former destination {subject} was moved or dropped",
    link=to_destinations("Add that broker again under the same name, or remove it with its queue."),
    diagnosis=Diagnosis("{cause}"),
    destination_state="orphaned",
)
_PERMISSIONS: Final = "correct the user's publish and subscribe permissions on the remote broker"
UPLINK_REJECTED: Final = surveyed(
    name="uplink_rejected",
    summary="the broker {subject} accepts no messages, so they wait on the gateway",
    about=destinations.UPLINK,
    level=FAILING,
    only_delays=True,
    message="the broker {subject} accepts no messages, so they wait on the gateway " + NOTHING_LOST + ": {cause}",
    general_step="check the user's permissions and limits there, and the destination's `remote_prefix`, `qos` "
    "and `preset`",
    begins="the remote broker accepts no message from an uplink",
    ends="when it accepts one",
    link=to_destination("{fix}. Forebay then catches up by itself."),
    diagnosis=at_collector("the messages wait in their order"),
    destination_state="refused",
    destination_fault="accepts no messages",
    meaning="The remote broker rejects or ignores every message. The uplink keeps the messages, and retries.",
)
UPLINK_DENIED: Final = surveyed(
    name="uplink_denied",
    about=destinations.UPLINK,
    level=FAILING,
    message="the broker {subject} denied the gateway a subscription to {topic}",
    step=_PERMISSIONS,
    general_step="on that broker, let the gateway's user subscribe to the topic",
    begins="the remote broker denies an uplink a subscription",
    ends="when it grants the subscription",
    diagnosis=at_collector("SUBACK returned 0x{code:02X}: no messages are received on this topic"),
)
UPLINK_HEARTBEAT: Final = surveyed(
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
    diagnosis=at_collector("{cause}: the remote broker may not be forwarding the messages it receives"),
    destination_state="stalled",
)

# Only doctor shows these

UPLINK_AWAITS_SUBSCRIBERS: Final = warning(
    name="uplink_awaits_subscribers",
    message="the broker {subject} may have lost its subscribers",
    why="the queue {waits}",
    step="start the programs that subscribe at that broker",
    meaning="A backlog [waits for the remote broker's subscribers](uplinks.md#subscribers-that-return-late).",
    where=COLLECTOR,
)
UPLINK_SESSION_FORGOTTEN: Final = note(
    name="uplink_session_forgotten",
    message="the broker {subject} had forgotten this gateway at {time}",
    why="it has probably restarted without its state, and a subscriber that returns late then misses messages",
    step="turn on persistence at that broker, and raise its queue limit too: the gateway then no longer waits, and "
    "the broker silently drops what a late subscriber's queue cannot hold. In mosquitto, set persistence true and "
    "max_queued_messages 0 (no limit; the default is 1000)",
    meaning="The remote broker has forgotten the uplink's session within the last week. Turn on its persistence, and "
    "[raise its queue limit](uplinks.md#subscribers-that-return-late).",
    where=COLLECTOR,
)
UPLINK_PACE_LIFTED: Final = warning(
    name="uplink_pace_lifted",
    message="the broker {subject} has got part of its queue at full speed, because of {limit}",
    why="it may have dropped messages for a slower subscriber",
    step="check whether values are missing there, and resend their period",
    meaning="On the current connection, the [pace has given way](uplinks.md#when-the-pace-gives-way) to a limit of "
    "the queue.",
)
UPLINK_BLOCKED: Final = warning(
    name="uplink_blocked",
    message="the queue of the broker {subject} does not move",
    meaning="An uplink's messages are not acknowledged, or one message is rejected again and again.",
    where=COLLECTOR,
)
UPLINK_TOPIC_REJECTED: Final = warning(
    name="uplink_topic_rejected",
    message="the broker {subject} does not take everything that the gateway sends",
    step="forebay uplink test {subject}",
    meaning="The remote broker rejects the status or heartbeat topic, or still holds a former session. Or the "
    "connections keep being reset.",
)
UPLINK_THROTTLED: Final = warning(
    name="uplink_throttled",
    message="the broker {subject} throttles the gateway, so messages may wait",
    why="it now sends at most {rate} messages/s",
    step="forebay uplink set {subject} --set max_rate={rate}",
    meaning="An uplink has lowered its rate.",
)
UPLINK_DEAD_LETTERS: Final = warning(
    name="uplink_dead_letters",
    message="the broker {subject} has refused {count} messages",
    why="they are kept on the gateway, and you can resend them once the cause is corrected",
    step="forebay uplink dead-letters {subject}, then forebay uplink replay {subject}",
    meaning="An uplink has dead letters.",
)
_while_offline: Final = functools.partial(
    warning, message=_OFFLINE, step=UPLINK_OFFLINE.step, link=UPLINK_OFFLINE.link, stands_for=UPLINK_OFFLINE.name
)
UPLINK_REFUSED: Final = _while_offline(
    name="uplink_refused",
    meaning="The connection is refused, or a certificate or password is unusable. The messages stay queued.",
)
UPLINK_NO_PROGRESS: Final = _while_offline(
    name="uplink_no_progress",
    meaning="An uplink has made no progress for a minute.",
)
