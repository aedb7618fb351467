"""Sparkplug hosts and nodes, the decoded topics and the mappings."""

import functools
from typing import Final

from gateway.common.base import destinations
from gateway.common.problems.findings import DEAD_LINK, GATEWAY_DOWN, GATEWAY_KILLED, PUBLISHER
from gateway.common.problems.problem import OFFLINE_AFTER, Diagnosis, Fault, Link, Problem
from gateway.common.problems.rows.parts import (
    NOTHING_LOST,
    SETTING_CHANGED,
    WHILE_AWAY,
    note,
    surveyed,
    to_destination,
    to_setting,
    warning,
)

SPARKPLUG_HOST_UNBUFFERED: Final = surveyed(
    name="sparkplug_host_unbuffered",
    message="the Sparkplug host {subject} misses what is published while it is away",
    step='primary_host.id = "{host_id}"',
    general_step="run `forebay config set primary_host.id=HOST_ID`",
    begins="a Sparkplug host misses what is published while it is away",
    ends=SETTING_CHANGED,
    link=to_setting("primary_host.id"),
    diagnosis=Diagnosis(
        "a host must use a clean session, so only the gateway's replay can send it that data", loses=WHILE_AWAY
    ),
)
REPLAY_ERROR: Final = surveyed(
    name="replay_error",
    about=destinations.SPARKPLUG_HOST,
    message="primary host {subject} does not get all Sparkplug data: {cause}",
    step="its subscriptions and ACL rules, or give the destination {subject} only the topics that it needs",
    general_step="correct its subscriptions and ACL rules, or give that destination only the topics that it needs",
    begins="the primary host does not get all Sparkplug data",
    ends="when it can read every node",
    diagnosis=Diagnosis("the data of nodes that are among its topics waits on disk; that of others may be lost"),
    meaning="A direct host does not get some nodes.",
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
    link=to_destination(""),
    destination_state="stalled",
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
    link=to_destination(""),
    destination_state="stalled",
)
HOST_STATE_IGNORED: Final = Problem(
    name="host_state_ignored",
    summary="the Sparkplug host {subject} counts as offline, so its messages wait on the gateway",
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
    link=to_destination(""),
    destination_state="offline",
    destination_fault="counts as offline",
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
    machine_fault=Fault("sends data without a birth", "send data without a birth"),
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
    machine_fault=Fault("no longer publishes at QoS 1", "no longer publish at QoS 1"),
)

# Only doctor shows these

SPARKPLUG_NOT_VALUES: Final = note(
    name="sparkplug_not_values",
    message="{subject} gets values, but Sparkplug messages as binary data",
    why="sparkplug_values is off",
    meaning="A collector of values gets Sparkplug as binary data, because `sparkplug_values` is off.",
)
BRIDGE_ELIDE: Final = warning(
    name="bridge_elide",
    message="QoS 0 of {subject} may be acknowledged before it is on disk",
    why="a crash loses messages in flight to a connected destination",
    step="bridge.elide = false",
    meaning="With `bridge.elide`, a crash can leave one collector without Sparkplug data that another collector has.",
    loses=(GATEWAY_KILLED,),
    only_while="the gateway does not crash",
)
SPARKPLUG_UNBUFFERED: Final = warning(
    name="sparkplug_unbuffered",
    message="{subject} publishes the Sparkplug node {node} at QoS 1, which alone keeps no values while its link is "
    "down",
    meaning="A probe has shown that a node at QoS 1 does not keep its data while it is offline. Without a probe, "
    "this is only a note.",
    where=PUBLISHER,
    loses=(GATEWAY_DOWN, DEAD_LINK),
    only_while="the source is connected",
)
REPLAY_UNLIMITED: Final = warning(
    name="replay_unlimited",
    message="{subject} replays Sparkplug history at an unlimited rate",
    why="nothing acknowledges QoS 0: a slower host or its broker drops messages, often unnoticed",
    step="remove {key}, or set it to what the host can take",
    meaning="History is replayed without a rate limit, so a slow host can lose some of it.",
)
REPLAY_DEAD_LETTERS: Final = warning(
    name="replay_dead_letters",
    message="{subject}: {dead_letters} Sparkplug messages were refused, and are kept",
    why="they are unreadable or too large, or no birth defines their metrics for certain",
    step="the causes in forebay queue peek '{queue}'; queue requeue then tries again, but may misname the values of "
    "a node whose aliases have changed",
    meaning="Sparkplug messages could not be forwarded.",
)
REPLAY_NO_HOST: Final = warning(
    name="replay_no_host",
    message="{subject} forwards Sparkplug data whether or not a host is online",
    why="a host with a clean session misses what is sent while it is away",
    step="{table}.primary_host",
    meaning="A Sparkplug uplink has no primary host to wait for.",
)
REPLAY_NO_STAND_IN: Final = note(
    name="replay_no_stand_in",
    message="{subject}: nodes that wait for {primary_host} stop while it is away",
    why="the gateway cannot store what they do not publish; their silence is recorded as a loss window",
    step="{table}.stand_in = true, unless those nodes store and forward themselves",
    meaning="Nodes that are bound to the host stop publishing while the host is offline.",
)
REPLAY_STATE_IGNORED: Final = warning(
    name="replay_state_ignored",
    message="{subject} {ignored_state}",
    step="the host's clock, will or STATE payload; then restart the host{again}",
    meaning="A host's STATE was outdated or unreadable, or had no will. The host's data is kept.",
)
REPLAY_WAITING: Final = warning(
    name="replay_waiting",
    message="{subject} gets no Sparkplug data: {why}",
    meaning="A Sparkplug host is offline or unreachable. Its data stays queued.",
)
UPLINK_REPLAY_ERROR: Final = warning(
    name="uplink_replay_error",
    code="replay_error",
    message="{subject} does not get all Sparkplug data: {error}",
    step="the permissions and connection limits of the receiver",
    meaning="The Sparkplug nodes cannot connect to the central broker.",
)
UPLINK_RAW_SPARKPLUG: Final = warning(
    name="uplink_raw_sparkplug",
    message="the broker {subject} gets Sparkplug messages unchanged",
    why="a standard host discards queued messages without births, takes old values as live, and gets no NDEATH when "
    "this gateway is unreachable; only a program with a persistent session gets all data",
    step="[uplink.sparkplug] for {subject}, if a Sparkplug host reads from that broker",
    meaning="Sparkplug crosses a plain uplink. A standard host discards the messages that such an uplink has queued.",
)
DECODED_WAITING: Final = warning(
    name="decoded_waiting",
    message="{queued} Sparkplug messages wait to be decoded",
    step="the state of the disk in forebay status",
    meaning="The decoder waits for the store.",
)
DECODED_DEAD_LETTERS: Final = warning(
    name="decoded_dead_letters",
    message="{dead_letters} Sparkplug messages could not be decoded in full",
    why="they are unreadable or too large, or no birth defines their metrics",
    step="the nodes that sent them: forebay queue peek '{queue}'",
    meaning="Sparkplug messages could not be decoded in full.",
)
DECODED_DROPPED: Final = warning(
    name="decoded_dropped",
    message="{dropped} Sparkplug messages were dropped before they were decoded",
    why="the disk limit was reached, or an operator removed them",
    step="store.max_bytes, or fewer decoded.nodes",
    meaning="Sparkplug messages were dropped before they were decoded.",
)
MAPPING_WAITING: Final = warning(
    name="mapping_waiting",
    message="{queued} messages wait to be mapped to Sparkplug",
    meaning="The mappings wait for the store, or for the clock.",
)
MAPPING_DEAD_LETTERS: Final = warning(
    name="mapping_dead_letters",
    message="{dead_letters} messages could not be mapped in full",
    step="the mapping or the device: forebay queue peek '{queue}'",
    meaning="Plain messages could not be mapped to Sparkplug in full.",
)
MAPPING_MIXES_TAGS: Final = warning(
    name="mapping_mixes_tags",
    message="the mapping {name} puts different tags into one metric",
    why="it names values by their place in the payload, although the field {field} has their names",
    step="remove the mapping and add it again, which gives its metrics new names",
    meaning="A mapping without `values` puts different tags into one metric.",
)
MAPPING_DROPPED: Final = warning(
    name="mapping_dropped",
    message="{dropped} messages were dropped from the queue of the mappings",
    why="the disk limit was reached, they expired, or an operator removed them",
    step="store.max_bytes",
    meaning="Messages were dropped from the queue of the mappings.",
)
REPLAY_STATE_RENAMED: Final = warning(
    name="replay_state_renamed",
    code="replay_state_ignored",
    why="{waits}",
    meaning="A central broker renames the topic of the host's STATE. The host's data is kept.",
    message=SPARKPLUG_TOPIC_RENAMED.message,
    step=SPARKPLUG_TOPIC_RENAMED.step,
    stands_for=SPARKPLUG_TOPIC_RENAMED.name,
)
_sparkplug_qos0: Final = functools.partial(
    note,
    code="sparkplug_qos0",
    message="{subject} publishes Sparkplug at QoS 0: messages are stored on arrival",
    why="{answer}",
    meaning="The gateway stores the data when it arrives, but the data can be lost on its way to the gateway.",
    where=PUBLISHER,
    only_while="the source is connected",
)
SPARKPLUG_QOS0: Final = _sparkplug_qos0(name="sparkplug_qos0", loses=(GATEWAY_DOWN, DEAD_LINK))
SPARKPLUG_QOS0_BUFFERED: Final = _sparkplug_qos0(name="sparkplug_qos0_buffered")
