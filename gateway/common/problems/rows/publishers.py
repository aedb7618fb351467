"""The MQTT clients that send values."""

import functools
from typing import Final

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
from gateway.common.problems.problem import Diagnosis, Fault, Link
from gateway.common.problems.rows.parts import (
    SETTING_CHANGED,
    SHORT_OUTAGE,
    at_publisher,
    note,
    surveyed,
    to_doctor,
    to_setting,
    warning,
)
from gateway.common.status.health import FAILING

_USE_QOS1: Final = "let it publish at QoS 1, or queue QoS 0 too: `forebay config set mqtt.upgrade_qos=true`"
_QOS0_FAULT: Final = Fault("publishes at QoS 0", "publish at QoS 0")
PUBLISH_QOS0: Final = surveyed(
    name="publish_qos0",
    message="{subject} publishes {topics} at QoS 0",
    general_step=_USE_QOS1,
    begins="a client publishes at QoS 0, which is not queued for a collector",
    ends="when the gateway queues QoS 0 for every collector, or the publisher has reconnected and sent those "
    "topics at QoS 1",
    diagnosis=at_publisher(
        "QoS 0 is neither retransmitted nor stored, regardless of the subscription's QoS; to deliver it at "
        "QoS 1 from this gateway: {cure}",
        loses=(COLLECTOR_AWAY, GATEWAY_KILLED, GATEWAY_DOWN, DEAD_LINK),
    ),
    machine_fault=_QOS0_FAULT,
    meaning="The device publishes at QoS 0, so messages can be lost while either client is offline.",
)
PUBLISH_QOS0_STORED: Final = PUBLISH_QOS0.variant(
    name="publish_qos0_stored",
    begins="a client publishes at QoS 0, which is queued but delivered without confirmation",
    ends="when the gateway queues QoS 0 at QoS 1, or the publisher has reconnected and sent those topics at QoS 1",
    diagnosis=at_publisher(
        "QoS 0 is queued, but not retransmitted, regardless of the subscription's QoS; to deliver it at QoS 1"
        " from this gateway: {cure}",
        loses=(GATEWAY_DOWN, DEAD_LINK),
    ),
    meaning="",
)
SPARKPLUG_NOT_RAISED: Final = surveyed(
    name="sparkplug_not_raised",
    message="{subject} publishes Sparkplug at QoS 0 and the bridge is off",
    step="bridge.enabled = true",
    general_step="run `forebay config set bridge.enabled=true`",
    begins="Sparkplug data at QoS 0 is not stored, because the bridge is off",
    ends=SETTING_CHANGED,
    link=to_setting("bridge.enabled"),
    diagnosis=Diagnosis(
        "Sparkplug requires QoS 0; the bridge stores it on arrival as QoS 1",
        loses=(COLLECTOR_AWAY, GATEWAY_KILLED, GATEWAY_DOWN, DEAD_LINK),
    ),
    machine_fault=Fault("publishes Sparkplug at QoS 0", "publish Sparkplug at QoS 0"),
    meaning="The Sparkplug bridge is off or skips a topic, so QoS 0 data may be lost.",
)
PUBLISH_DENIED: Final = surveyed(
    name="publish_denied",
    message="{subject} may not publish on {topics}",
    step="its topics, or the rules that `forebay acl list` shows",
    general_step="correct the device's topics, or the rules that `forebay acl list` shows",
    begins="the ACL discards everything that a device publishes",
    ends="when one of its topics is accepted, or it has been offline for 15 minutes",
    link=to_doctor("Correct the topics of the device, or the ACL rules that deny them."),
    diagnosis=Diagnosis("these messages are discarded, and an MQTT 3.1.1 client is not told"),
    source_state="refused",
    machine_fault=Fault("may not publish on its topics", "may not publish on their topics"),
    meaning="The ACL discards all that a device publishes. This is only a warning if some of its topics are "
    "accepted, if the messages are commands or come from a collector, or once the client has been offline for 15 "
    "minutes.",
)
PUBLISHER_MESSAGE_EXPIRY: Final = surveyed(
    name="publisher_message_expiry",
    message="messages of {subject} expire after {lasts}",
    step="message expiry interval = {outage_s} (s) or more, or none",
    general_step="in the publisher, turn the message expiry off, or make it longer than the longest outage",
    begins="a publisher's messages would expire during an outage",
    ends="when the publisher has reconnected and sent those topics without such an expiry",
    diagnosis=at_publisher(
        "messages queued for longer are dropped, as the publisher requested",
        loses=(AWAY_TOO_LONG,),
        only_while=SHORT_OUTAGE,
    ),
    machine_fault=Fault("sends messages that expire early", "send messages that expire early"),
)
PUBLISHER_STUCK: Final = surveyed(
    name="publisher_stuck",
    level=FAILING,
    message="{subject} is disconnected for the same packet again and again",
    step="remove the message at the client, or raise the gateway's limit, such as mqtt.max_packet_size",
    begins="a publisher is disconnected for the same packet again and again",
    ends="five minutes after the last such disconnect",
    link=to_setting("mqtt.max_packet_size"),
    diagnosis=at_publisher("{count} times: {cause}; its later messages wait behind that one"),
    source_state="refused",
    machine_fault=Fault("keeps being disconnected", "keep being disconnected"),
    meaning="A client was disconnected three times, under five minutes apart, for the same violation of the protocol "
    "or of a size limit.",
)
NO_VALUES_ARRIVE: Final = "its values do not arrive, and may be lost unless the device has a buffer of its own"
LOGIN_REFUSED: Final = surveyed(
    name="login_refused",
    summary="{subject} at {host} is refused",
    message="the login of {subject} from {host} is refused, so {effect}: {cause}",
    general_step="read the cause in `forebay source list`; then correct the client's password, client id or will",
    begins="the login of an existing user is refused",
    ends="when it logs in from that address, or 15 minutes after its last attempt",
    link=Link("Show the accounts", "/users", needs_admin=True),
    diagnosis=at_publisher("it can neither send nor receive", severity=WARNING),
    destination_state="refused",
    machine_fault=Fault("is refused", "are refused", state="refused"),
    spares_data=True,
    guide="fix/troubleshoot.md#a-device-cannot-connect",
    meaning="An existing user was refused within the last 15 minutes, for example for a wrong password, and has not "
    "logged in from that address since. A reload clears the finding.",
)
GATEWAY_UNTRUSTED: Final = surveyed(
    name="gateway_untrusted",
    message="the times of the line gateway {subject} are not trusted (timestamp.trusted_users)",
    general_step="run `forebay uplink admit NAME --topic FILTER`, and let that gateway use this login and MQTT 5",
    begins="another gateway's uplink sends to a destination that gets this gateway's arrival times",
    ends="when it is [admitted](values.md#chains-of-gateways), or disconnects",
    link=Link("Admit it", "/uplinks/admit", "Admit the user of that gateway, which must use MQTT 5.", needs_admin=True),
    diagnosis=Diagnosis(
        "after an outage, its undated values are stored as uncertain, and repeats double rows", is_about_id=True
    ),
)
DUPLICATE_CLIENT_ID: Final = surveyed(
    name="duplicate_client_id",
    level=FAILING,
    message="two clients use the client id {subject}, at {rival} and {peer}",
    general_step="give each a client id of its own; `forebay doctor` shows their addresses",
    begins="two clients use one client id, and keep disconnecting each other",
    ends="15 minutes after the last takeover",
    diagnosis=at_publisher(
        "they keep disconnecting each other ({count} times so far), and share one queue",
        is_about_id=True,
        loses=(ALWAYS,),
    ),
    guide="fix/troubleshoot.md#a-device-keeps-reconnecting",
    meaning="Two clients keep taking over one session. That takes three takeovers, each within a minute of a "
    "connect, and within 15 minutes of the previous takeover.",
)
DUPLICATE_NODE_ID: Final = surveyed(
    name="duplicate_node_id",
    level=FAILING,
    delay_s=60,
    message="the clients {first} and {second} both publish as the Sparkplug node {subject}",
    step="a unique edge node id for each",
    general_step="give each an edge node id of its own",
    begins="two clients publish as the same Sparkplug node",
    ends="when one of them disconnects",
    diagnosis=at_publisher(
        "only the last birth is in force, so the other client's values have no names, or mix with those of the first",
        loses=(ALWAYS,),
    ),
)

# Only doctor shows these

SENDS_FOR_OTHERS: Final = note(
    name="sends_for_others",
    message="{subject} may publish for other machines, on {topics}",
    why="an admin has allowed that, or the login has published there before the gateway's update",
    step="if it is no hub or replacement, find its rules with forebay acl list, and run forebay acl remove NUMBER",
    meaning="A device's login may publish for other machines, by `source allow` or because it did so before the "
    "update.",
)
_of_lost_link: Final = functools.partial(warning, where=PUBLISHER, only_while="the source is connected")
PUBLISH_QOS0_UPGRADED: Final = _of_lost_link(
    name="publish_qos0_upgraded",
    code="publish_qos0",
    message="{subject} publishes {topics} at QoS 0, upgraded on arrival",
    why="messages in transit when the link fails are not retransmitted",
    meaning="The device publishes at QoS 0, and the gateway queues its messages at QoS 1 for every collector.",
    loses=(GATEWAY_DOWN, DEAD_LINK),
)
PUBLISHER_DROPS_OFFLINE: Final = _of_lost_link(
    name="publisher_drops_offline",
    message="{product} ({subject}) drops messages produced offline",
    why="it queues only while it considers itself connected; with keep alive 0 it does not detect a network failure "
    "and queues in memory (lost on restart), but it does detect a stopped gateway process",
    step="keep alive = 0",
    meaning="The product, such as Node-RED, drops messages while it is offline. This is only a note if its keep "
    "alive is 0.",
    loses=(GATEWAY_DOWN,),
)
PUBLISHER_CLEAN_SESSION: Final = _of_lost_link(
    name="publisher_clean_session",
    message="{subject} has no persistent session",
    why="when it reconnects, it discards the messages that the gateway has not acknowledged yet",
    meaning="The device has a clean session, so a disconnect discards its unacknowledged messages.",
    loses=(GATEWAY_DOWN,),
)
PUBLISHER_RANDOM_ID: Final = warning(
    name="publisher_random_id",
    message="the client id {subject} changes at every start",
    why="its client id changes, so a restart loses unacknowledged messages and abandons its old queue",
    meaning="The device's client id changes, so its session is never resumed.",
    where=PUBLISHER,
    is_about_id=True,
)
KEEP_ALIVE_OFF: Final = warning(
    name="keep_alive_off",
    message="{subject} has no keep alive",
    why="a link failure is detected only by a TCP timeout, if at all; until then messages stay unacknowledged",
    meaning="The client has no keep alive, so a failed link may never be detected.",
)
KEEP_ALIVE_LONG: Final = warning(
    name="keep_alive_long",
    message="{subject} has a keep alive of {keep_alive}",
    why="a link failure is detected after {delay} (keep alive x {factor:g}), which delays retransmission",
    meaning="The keep alive is long. By default, a failed link is detected only after 1.5 times the keep alive.",
)
NO_SUBSCRIBER: Final = note(
    name="no_subscriber",
    message="no subscriber matches {topics} from {subject}",
    why="no destination gets these messages; if the history is on, it keeps them for a resend",
    step="if they are needed, add the topic to a destination, and then resend the period",
    meaning="A topic has no subscriber, so it is not queued. The history keeps its messages for a resend.",
    where=COLLECTOR,
)
