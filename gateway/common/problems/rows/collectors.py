"""The MQTT clients that take values, and their sessions."""

import functools
from typing import Final

from gateway.common.base import destinations
from gateway.common.problems.findings import ALWAYS, COLLECTOR, COLLECTOR_AWAY, COLLECTOR_KILLED, NETWORK
from gateway.common.problems.problem import OFFLINE_AFTER, Diagnosis, Link, Problem
from gateway.common.problems.rows.parts import (
    CLIENT_CORRECTED,
    LENGTHEN_SESSION,
    NOTHING_LOST,
    SETTING_CHANGED,
    WHILE_AWAY,
    at_collector,
    note,
    surveyed,
    to_destination,
    to_destinations,
    to_doctor,
    warning,
)
from gateway.common.status.health import FAILING

_to_form: Final = functools.partial(Link, "Change the destination", "/collectors/edit?name={subject}", needs_admin=True)
_of_collector: Final = functools.partial(Problem, about=destinations.COLLECTOR)
_of_delay: Final = functools.partial(_of_collector, delay_s=OFFLINE_AFTER, only_delays=True)
COLLECTOR_OFFLINE: Final = _of_delay(
    name="collector_offline",
    summary="{subject} is offline, so its messages wait on the gateway",
    message="{subject} is offline, so its messages wait on the gateway " + NOTHING_LOST,
    step="start the program {subject} on its computer, or restore its connection to the gateway",
    general_step="start the destination's program on its computer, or restore its connection to the gateway",
    ends="when it connects",
    begins="a [collector](../deliver/collector.md) or a Sparkplug primary host is offline; before "
    "the alarm, the health counts that only while messages wait",
    alarm_message="{subject} has been offline for at least {lasted}, so its messages wait on the gateway "
    + NOTHING_LOST,
    recovery="{subject} is no longer offline",
    link=to_destination(
        "Start the program of this destination on its computer, or restore its connection to the gateway. The program "
        "then catches up by itself."
    ),
    destination_state="offline",
    destination_fault="is offline",
    guide="what-happens.md#the-database-is-down",
)
COLLECTOR_UNDRAINED: Final = _of_delay(
    name="collector_undrained",
    summary="{subject} is connected as {other}, but does not fetch its queue, so messages wait on the gateway",
    message="{subject} is connected as {other}, but does not fetch its queue, so messages wait on the gateway "
    + NOTHING_LOST,
    step="set its client id to {queue}; or, if it must keep its own: `forebay collector set --client-id {client_id} "
    "{arg}`",
    begins="nobody reads a collector's queue, although its login is connected under another client id",
    ends="when a client takes the queue",
    recovery="the queue of {subject} is no longer passed over",
    link=_to_form("Set its client ID to {queue}, or enter its own here."),
    general_step="set the client id that `forebay collector show NAME` prints; or accept its own with `forebay "
    "collector set NAME --client-id ID`",
    destination_state="not fetching",
    destination_fault="does not fetch its queue",
)
COLLECTOR_REPLACED: Final = _of_collector(
    name="collector_replaced",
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
COLLECTOR_STALLED: Final = _of_delay(
    name="collector_stalled",
    summary="{subject} has acknowledged nothing for {duration}, so its messages wait on the gateway",
    message="{subject} has acknowledged nothing for {duration}, so its messages wait on the gateway "
    + NOTHING_LOST
    + ": {cause}",
    step="read the log of the program {subject}, and check its database; if the database works, restart {subject}",
    general_step="read the log of the destination's program, and check its database; if the database works, restart "
    "the program",
    ends="at its next acknowledgement",
    begins="a connected collector acknowledges none of its inflight messages; the health waits for the alarm",
    recovery="{subject} acknowledges messages again",
    link=to_destination(
        "Read the log of this destination's program, and check its database. If the database works, restart the "
        "program."
    ),
    destination_state="stalled",
    destination_fault="has acknowledged nothing",
)
COLLECTOR_SKIPS: Final = _of_collector(
    name="collector_skips",
    delay_s=60,
    message="the destination {subject} acknowledges newer messages, but not {count} older ones, which are sent again",
    step="read the log of the destination's program, since its database may reject these values",
    ends="when it acknowledges them, or they become dead letters",
    begins="the gateway has closed a collector's connection to [send skipped messages again]"
    "(collectors.md#skipped-messages)",
    recovery="the destination {subject} has no more skipped messages",
    link=to_destinations("Read its log, since its database may reject these values."),
    destination_state="refuses values",
)
COLLECTOR_UNDATED: Final = _of_collector(
    name="collector_undated",
    message="the destination {subject} got {count} messages late and without a time, so their rows may have the time "
    "of delivery",
    step="add the arrival time: `forebay collector set {arg} --timestamp`; or, if that is not needed: `forebay "
    "collector set {arg} --accept-undated`",
    ends="when the collector gets times, or `accept_undated` is set",
    begins="a Factry collector that gets no times takes a payload without a `timestamp` field over a minute late",
    recovery="the times of the destination {subject} need no more attention",
    link=_to_form("Choose payloads with times, or accept payloads without one."),
)
_behind: Final = functools.partial(
    Problem,
    health_code="collector_behind",
    quiet_s=60,
    ends="when the backlog no longer grows",
    recovery="the queue of {subject} no longer grows",
    link=to_destinations("Check the load of the destination, and the link to it."),
)
COLLECTOR_BEHIND: Final = _behind(
    name="collector_behind",
    about=destinations.COLLECTOR,
    message="the destination {subject} falls further and further behind, with {queued} messages queued: {cause}",
    step="check the load of the destination's program and its database, its drain rate and its max_inflight",
    begins="a connected collector's backlog has kept growing for `alarms.offline_after`",
    destination_state="falling behind",
    destination_fault="falls further and further behind",
)
SUBSCRIBER_BEHIND: Final = _behind(
    name="subscriber_behind",
    summary="the queue of {names} keeps growing behind a full inflight window of {window}",
    message="the queue of {names} keeps growing behind a full inflight window of {window}; reconnect it after: "
    "forebay config set mqtt.max_inflight={wider}",
    step="`forebay config set mqtt.max_inflight={wider}`, then reconnect it",
    begins="the queue of any other persistent subscriber has grown for 30 s behind a full inflight window",
)
REPUBLISH_BEHIND: Final = _behind(
    name="republish_behind",
    summary="the queue of {names} keeps growing: it is sent when the destination and its primary host are online",
    message="the queue of {names} keeps growing: it is sent when the destination and its primary host are "
    "online; if they are, the link or mqtt.max_inflight limits it",
    step="check the destination, its primary host and the link to them",
    begins="the same, for `sparkplug republish`",
)
MESSAGES_WAITING: Final = _of_collector(
    name="messages_waiting",
    health_code="subscription_missing",
    alarm_name="messages_waiting",
    message="{count} messages wait for the destination {subject}, but its subscriptions or ACL rules do not match "
    "them: subscribe it to {topics}",
    general_step="subscribe it to the topics that `forebay collector list` shows, and allow them in the ACL",
    ends="when they are delivered or dropped",
    begins="messages in a [kept queue](collectors.md#what-is-queued) match none of the collector's "
    "subscriptions, or its ACL denies them",
    recovery="no more messages wait for a subscription of the destination {subject}",
    link=_to_form("Let it subscribe to its topics, or change them."),
    diagnosis=at_collector("they stay queued until it subscribes to {topics}, and its ACL rules allow that"),
    destination_state="not subscribed",
)
ENGINE_AWAITS_SUBSCRIPTION: Final = MESSAGES_WAITING.variant(
    name="engine_awaits_subscription",
    message="the destination {subject} gets nothing from NATS or Kafka until it subscribes to all its topics: "
    "subscribe it to {topics}",
    step="subscribe it to {topics}",
    general_step="subscribe it to the topics that `forebay collector list` shows",
    ends="when it subscribes to them, or disconnects",
    begins="a collector with `keep_queue` reads from NATS or Kafka, and is not subscribed to all its topics",
    diagnosis=None,
)
SUBSCRIPTION_MISSING: Final = surveyed(
    name="subscription_missing",
    level=FAILING,
    message="{subject} is not subscribed to {topics}",
    general_step="subscribe it to the topics that `forebay collector list` shows",
    begins="a collector is not subscribed to all its topics",
    ends="when it subscribes to them",
    diagnosis=at_collector(
        "the settings list these topics for it, but only subscribed topics are queued",
        loses=(ALWAYS,),
    ),
    destination_state="not subscribed",
)
SUBSCRIPTION_REFUSED: Final = surveyed(
    name="subscription_refused",
    level=FAILING,
    message="{subject} may not subscribe to {topics}, so it misses these values",
    general_step="correct its filter, or allow it: `forebay acl allow read FILTER --user NAME`; if it has too many, "
    "raise `mqtt.max_subscriptions`",
    begins="a collector's subscription was refused",
    ends="when it subscribes again with success",
    link=to_doctor("Correct its topic filters, or the ACL rule or limit that refuses them."),
    diagnosis=Diagnosis(
        "SUBACK returned 0x{code:02X}, which many clients ignore. An ACL rule that denies a topic overrides one "
        "that allows it, and must be removed",
        loses=(ALWAYS,),
    ),
    destination_state="not subscribed",
    meaning="A topic filter is invalid, denied or over the limit.",
)
SUBSCRIPTION_QOS0: Final = surveyed(
    name="subscription_qos0",
    message="{subject} subscribes to {topics} at QoS 0",
    general_step="in the destination's program, set the QoS of its subscriptions to 1",
    begins="a collector subscribes at QoS 0, so nothing is queued for it",
    ends="when it subscribes at QoS 1",
    diagnosis=at_collector(
        "delivery uses the lower of publish and subscription QoS, and QoS 0 is not queued for offline clients",
        loses=WHILE_AWAY,
    ),
    meaning="The collector subscribes at QoS 0, so nothing is queued while it is offline. This does not apply if the "
    "gateway is set to queue QoS 0.",
)
COLLECTOR_MISSING: Final = surveyed(
    name="collector_missing",
    about=destinations.COLLECTOR,
    level=FAILING,
    message="the destination {subject} has never connected, so nothing is queued for it",
    step="connect it as {client_id}",
    general_step="connect it with the settings that `forebay collector show NAME` prints",
    begins="a collector has no session",
    ends="when it connects",
    diagnosis=at_collector(
        "messages are not queued for it until it has connected and subscribed once",
        loses=(ALWAYS,),
    ),
    destination_state="never connected",
    destination_fault="has never connected",
)
_of_client_setting: Final = functools.partial(surveyed, ends=CLIENT_CORRECTED)
COLLECTOR_WRONG_USER: Final = _of_client_setting(
    name="collector_wrong_user",
    message="{subject} does not log in as the user {user}",
    step="the user name {user} and its password",
    general_step="in the destination's program, enter its user name and password",
    begins="a collector does not log in as its user",
    diagnosis=at_collector(
        "its settings apply only to that user, so QoS 0 is not queued and its queue is not kept",
        loses=(COLLECTOR_AWAY,),
    ),
)
COLLECTOR_POISONED: Final = surveyed(
    name="collector_poisoned",
    level=FAILING,
    message="{subject} is stuck on one message",
    step="read the client's log, since its database may be down; if the log blames the message, `forebay "
    "doctor` shows how to skip it",
    begins="a collector is stuck on one message",
    ends="when it acknowledges that message",
    link=to_destinations("Read the client's log, and the first message of its queue."),
    diagnosis=at_collector(
        "its last {count} connections ended without acknowledging the message at position {position} on {topic}",
        step="the client's log; only if that blames the message: `forebay queue drop --position {position} -- "
        "{quoted}`",
    ),
    destination_state="stalled",
    meaning="Three connections in a row have ended with the same message unacknowledged. This is not checked for "
    "line protocol.",
)
COLLECTOR_CLEAN_SESSION: Final = _of_client_setting(
    name="collector_clean_session",
    message="{subject} connects with {flag}",
    general_step="in the destination's program, turn clean session off, or persistent session on",
    begins="a collector's session ends with its connection",
    diagnosis=at_collector("its subscriptions and queued messages are deleted on disconnect", loses=WHILE_AWAY),
)
COLLECTOR_CLEAN_START: Final = _of_client_setting(
    name="collector_clean_start",
    message="{subject} connects with clean start = 1",
    step="clean start = 0",
    general_step="in the destination's program, turn clean start off",
    begins="a collector discards its queue with a clean start",
    diagnosis=at_collector(
        "its queue is deleted whenever it reconnects, unless it is an added destination with keep_queue",
        loses=(COLLECTOR_AWAY,),
    ),
)
COLLECTOR_NO_EXPIRY: Final = _of_client_setting(
    name="collector_no_expiry",
    message="{subject} sets no session expiry interval",
    step="{setting} = {outage_s} (s) or more",
    general_step=LENGTHEN_SESSION,
    begins="an MQTT 5 collector sets no session expiry interval",
    diagnosis=at_collector(
        "without one, its queue is deleted when it disconnects, even with clean start = 0; if the program "
        "cannot set it, use min_session_expiry on the gateway",
        loses=WHILE_AWAY,
    ),
    meaning="The collector sends no Session Expiry Interval. `[[min_session_expiry]]` can supply it.",
)
COLLECTOR_RANDOM_ID: Final = surveyed(
    name="collector_random_id",
    message="the client id {subject} changes at every start",
    general_step="give it a fixed client id, and delete its old queues with `forebay sessions remove CLIENT_ID`",
    begins="a collector's client id changes at every start",
    ends="when it has a fixed client id, and its old sessions are removed",
    diagnosis=at_collector(
        "a queue belongs to a client id, so a new id abandons the old queue",
        loses=(COLLECTOR_AWAY,),
    ),
)
COLLECTOR_MAX_PACKET: Final = _of_client_setting(
    name="collector_max_packet",
    level=FAILING,
    message="{subject} accepts packets of at most {limit} bytes, {publisher} sends {size}",
    step="maximum packet size = {needed} or more",
    general_step="in the destination's program, raise the maximum packet size, or remove that limit",
    begins="messages are larger than a collector accepts",
    diagnosis=at_collector("larger messages are dropped for this client, as requested in its CONNECT", loses=(ALWAYS,)),
)
GROUP_NOT_PERSISTENT: Final = _of_client_setting(
    name="group_not_persistent",
    message="no member of {subject} has a persistent session",
    step="clean session = false for a member, with a fixed client id",
    general_step="give one member a fixed client id, and turn its clean session off",
    begins="no member of a shared subscription has a persistent session",
    diagnosis=at_collector(
        "a shared subscription queues messages only if a member has a persistent session ({members})",
        loses=WHILE_AWAY,
    ),
)
SESSION_USER_REMOVED: Final = surveyed(
    name="session_user_removed",
    level=FAILING,
    message="the queue of {subject} receives no new messages: its user {user} was removed",
    step="`forebay sessions reassign {arg} USER`; or, if nobody needs its queue, `forebay sessions ignore {arg}` and "
    "then `forebay sessions remove {arg}`",
    begins="a session receives no new messages, because its user was removed",
    ends="when the session is reassigned, removed or ignored",
    link=to_destinations("Add its account again, or delete its queue."),
    diagnosis=Diagnosis("the queue stays, but a removed user has no permission to read any topic", loses=(ALWAYS,)),
)
DRAIN_SLOW: Final = surveyed(
    name="drain_slow",
    message="{subject} cannot catch up after an outage",
    step="{setting}, well above {per_s}",
    general_step="raise the destination's `drain_rate` or `max_rate` well above the rate of the traffic",
    begins="a queue drains more slowly than its messages arrive",
    ends=SETTING_CHANGED,
    diagnosis=Diagnosis(
        "{per_s} messages/s arrive, and its queue drains at {drain_rate}, so it grows until a limit drops messages",
        loses=(COLLECTOR_AWAY,),
    ),
)

# Only doctor shows these

COLLECTOR_ACKNOWLEDGES_EARLY: Final = warning(
    name="collector_acknowledges_early",
    message="{product} ({subject}) acknowledges messages before it has stored them",
    why="a crash loses what it holds in memory{extent}",
    step="{row}, below the rate at which it stores",
    meaning="The product acknowledges a message before it has stored it, so its crash loses what it holds in memory. "
    "With a pace or a drain rate, this is only a note.",
    loses=(COLLECTOR_KILLED,),
    only_while="the destination does not crash",
)
COLLECTOR_BUFFERS_IN_MEMORY: Final = note(
    name="collector_buffers_in_memory",
    message="{product} ({subject}) keeps values in memory while its server is away",
    why="a crash of that program then loses values that the gateway counts as delivered",
    step="set {setting} there. After a crash, resend from before the server's outage: forebay resend {destination} "
    "--since TIME",
    meaning="A Factry collector [buffers in memory](../deliver/factry.md#after-a-crash-of-the-collector) while its "
    "Historian is away.",
    where=COLLECTOR,
)
ORPHAN_SESSION: Final = warning(
    name="orphan_session",
    message="the queue of {subject} looks abandoned, with {queued} messages queued",
    why="an active client has the same subscriptions, so this queue only fills the disk",
    step="`forebay sessions remove {arg}`",
    meaning="An offline session seems to have been replaced by another session with the same topics. The new session "
    "comes from the same host or, after a restart, has a similar or generated client id.",
)
SUBSCRIPTION_STALE: Final = warning(
    name="subscription_stale",
    message="{subject} is still subscribed to {topics}, but no longer requests it",
    why="a persistent session keeps a filter until it unsubscribes, so matching messages are still delivered",
    meaning="A persistent session still holds a filter that its client no longer asks for.",
)
COLLECTOR_STUCK: Final = warning(
    name="collector_stuck",
    message="{subject} has not acknowledged a message for {duration}",
    why="its database may be down; the {inflight} unconfirmed messages stay on the gateway, and are sent again when "
    "it reconnects{oldest}",
    step="read its log, and check its database and {setting}",
    meaning="Old, unacknowledged messages occupy the collector's inflight window.",
    where=COLLECTOR,
)
WINDOW_SMALL: Final = warning(
    name="window_small",
    message="{subject} has filled its inflight window of {window}, with {queued} more messages queued",
    why="it acknowledges in batches that are larger than the window",
    meaning="The inflight window is too small for the collector's batches.",
)
CONNECTION_SILENT: Final = warning(
    name="connection_silent",
    message="{subject} exceeded its keep alive timeout {silences} times",
    why="the link fails silently, or the client does not send PINGREQ in time",
    meaning="A client has had three or more keep alive timeouts.",
    where=NETWORK,
)
