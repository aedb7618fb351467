"""Sparkplug hosts and nodes, the decoded topics and the mappings."""

from typing import Final

from gateway.common.base import destinations
from gateway.common.problems.catalogue.parts import (
    NOTHING_LOST,
    SETTING_CHANGED,
    WHILE_AWAY,
    surveyed,
    to_destination,
    to_setting,
)
from gateway.common.problems.problem import OFFLINE_AFTER, Diagnosis, Fault, Link, Problem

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
