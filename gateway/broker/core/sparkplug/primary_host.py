"""Recognize the Sparkplug primary host among the clients.

A connection whose will is an offline STATE message is a candidate. Routing withholds the nodes' messages from all
candidates, since the replay sends them. The replay serves one candidate, ``core.nodes.host``: the newest that
subscribes to nodes, or else the newest of all. One application can have several candidates. Ignition, for example, may
open a second connection that only publishes the STATE of Sparkplug 2.2.
"""

from typing import Final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session, full_connection
from gateway.common.base.topics import overlap

_NODE_BIRTHS: Final = "spBv1.0/+/NBIRTH/+"
_STATE_TOPICS: Final = "spBv1.0/STATE/"


def identify_host(core: Core, session: Session) -> None:
    """Classify a session by its will, when its client connects and after a reload. A disconnected session keeps its
    previous classification.
    """
    connection = session.connection
    topics = core.limits.host_topics
    is_host = session.policy.primary_host and len(topics) > 0
    if connection is not None:
        is_host = session.will is not None and session.will.topic.decode() in topics
    if is_host != session.policy.primary_host:
        session.policy.primary_host = is_host
        core.subscriptions.generation += 1  # invalidates the cached routes
    if not is_host:
        if core.nodes.host is connection:
            core.nodes.host = None
    elif connection is not None and _outranks_host(core, connection):
        core.nodes.host = connection
        core.nodes.host_states = {}


def on_candidate_connected(core: Core, session: Session) -> None:
    """Forget the STATE of an earlier connection, which must not count for this candidate if it becomes the host."""
    if session.will is not None:
        core.nodes.host_states.pop(session.will.topic.decode(), None)


def choose_host(core: Core) -> None:
    """Prefer a candidate that subscribes to nodes. Call when a candidate has changed its subscriptions, or has left."""
    for session in core.sessions.values():
        connection = session.connection
        if session.policy.primary_host and connection is not None and not connection.closing:
            if _subscribes_to_nodes(connection) and _outranks_host(core, connection):
                core.nodes.host = connection
                core.must_wake_services = True


def _outranks_host(core: Core, candidate: Connection) -> bool:
    current = core.nodes.host
    if current is None or current.closing:
        return True
    host = full_connection(current)
    if _subscribes_to_nodes(candidate) != _subscribes_to_nodes(host):
        return _subscribes_to_nodes(candidate)
    return candidate.connect_number > host.connect_number


def _subscribes_to_nodes(connection: Connection) -> bool:
    session = connection.session
    if session is None or session.connection is not connection:
        return False
    return any(
        overlap(filter, _NODE_BIRTHS) and not filter.startswith(_STATE_TOPICS) for filter in session.subscriptions
    )
