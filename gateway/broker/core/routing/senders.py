"""Note which client publishes which topics, and tell what the subscribers of a topic do with its messages.

The alarms recognise the machines in these notes. A subscriber is a destination, which collects; a machine that gets
commands; or a viewer, which only shows what passes by.
"""

from typing import Final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.publishers import TOPIC_CHARS_MAX, TopicCounts
from gateway.broker.core.model.session import Session
from gateway.broker.core.model.traffic import source_name
from gateway.common.base.identity import MONITOR_PREFIX
from gateway.common.base.limits import users_of

VIEWER_RATIO: Final = 2  # a viewer receives more than so many messages for each that it sends


def identify_source(core: Core, session: Session, peer: str, topic: str, is_new_topic: bool) -> None:
    """Decide whether a client's messages are counted, and kept by the history even if no destination takes them.

    That holds for a device and an input, and for any client from its first message on a declared source's or a
    device's topic. For any other client, it holds while it publishes on a topic that nobody collects.
    """
    users = users_of(core.limits, session.realm)
    is_added = session.user in users.devices or users.input_topic(session.user, session.auth_method) != ""
    before = session.topic_counts
    was_declared = before is not None and before.is_declared
    is_owned = source_name(topic) in core.publishers.owners
    is_declared = not is_added and (was_declared or is_owned or core.outcomes.traffic.is_expected(topic))
    if is_added or is_declared or _sends_uncollected(core, session, topic):
        counts = _counts_of(core, session, peer)
        counts.is_added = is_added
        counts.is_declared = is_declared
        session.topic_counts = counts
    else:
        session.topic_counts = None
        if is_new_topic and _may_be_machine(session, topic):
            counts = _counts_of(core, session, peer)
            counts.is_added = False
            counts.note(topic, 0)
    session.is_added_source = core.log.history.on and session.topic_counts is not None


def note_refused_topic(core: Core, session: Session, peer: str, topic: str) -> None:
    """Note the topic of a message that was refused, so that the report can name its machine."""
    identify_source(core, session, peer, topic, True)
    counts = session.topic_counts
    if counts is not None and _may_be_machine(session, topic):
        counts.note(topic, 0)


def _counts_of(core: Core, session: Session, peer: str) -> TopicCounts:
    counts = session.topic_counts
    if counts is None or counts.login != session.user:
        counts = core.publishers.counts_of(session.user, session.client_id)
    counts.peer = peer
    counts.is_line = session.connection is not None and session.connection.stamping.is_admitted_line
    return counts


def _may_be_machine(session: Session, topic: str) -> bool:
    if len(topic) > TOPIC_CHARS_MAX or session.client_id.startswith(("$", MONITOR_PREFIX)) or not source_name(topic):
        return False
    return session.permissions is None or session.permissions.may_write(topic)


def _sends_uncollected(core: Core, session: Session, topic: str) -> bool:
    """A change of the subscriptions makes the client look up each of its topics again."""
    generation = core.subscriptions.generation
    if session.unread_in != generation and not _is_collected(core, topic) and _may_be_machine(session, topic):
        session.unread_in = generation
    return session.unread_in == generation


def _is_collected(core: Core, topic: str) -> bool:
    """A live viewer does not collect, except on a plain broker. The gateway's own pages and commands never do."""
    for subscription in core.subscriptions.match(topic):
        subscriber = core.by_sid.get(subscription.sid)
        if subscriber is None or subscriber.policy.internal:  # None: a shared group
            return True
        if subscriber.durable and (subscription.qos > 0 or subscriber.policy.declared):
            return True
        if not core.publishers.expects_destinations and not subscriber.client_id.startswith(MONITOR_PREFIX):
            return True
    return len(core.declared_filters.match(topic)) > 0


def is_viewer(core: Core, session: Session) -> bool:
    record = core.client_records.get(session.client_id)
    return record is None or record.messages == 0 or session.routed_count > VIEWER_RATIO * record.messages


def is_command(core: Core, client_id: str, topic: str) -> bool:
    """Tell whether a client's message is meant for a subscriber: it goes to a machine, or comes from a dashboard.

    A filter that begins with a wildcard only watches.
    """
    sender = core.sessions.get(client_id)
    is_from_viewer = sender is not None and is_viewer(core, sender)
    for subscription in core.subscriptions.match(topic):
        subscriber = core.by_sid.get(subscription.sid)
        if subscriber is None:  # the members of a shared group work on its messages
            return True
        if subscriber is sender or subscriber.client_id.startswith(MONITOR_PREFIX):
            continue
        if not subscription.filter.startswith(("#", "+")) and (is_from_viewer or not is_viewer(core, subscriber)):
            return True
    return False
