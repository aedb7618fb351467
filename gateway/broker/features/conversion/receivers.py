"""Tell the destinations of values from those that get the original messages."""

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Session, Target
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.source_tags import SPARKPLUG


def receiver_of_values(target: Target, topic: str) -> str:
    """Return the ``Stamp.receiver`` of a queue whose messages on this topic are converted to values, if any."""
    session = target.session
    group = target.group
    readers: list[Session] = [] if group is None else list(group.members)
    for reader in readers if session is None else [session]:
        stamp = reader.policy.stamp()
        if stamp.values is not None and (stamp.sparkplug or not topic.startswith(SPARKPLUG)):
            return stamp.receiver
    return ""


def receiver_of_own_rows(core: Core, target: Target, topic: str) -> str:
    """Like ``receiver_of_values``, for the rows that a gateway makes itself. An uplink to a gateway passes them on."""
    session = target.session
    receiver = receiver_of_values(target, topic)
    if not receiver and session is not None and leads_to_gateway(core, session):
        return session.client_id
    return receiver


def leads_to_gateway(core: Core, session: Session) -> bool:
    """Tell whether a session is that of an uplink whose last connection was to a gateway that had admitted it."""
    return session.policy.connects_out and conversion_of(core).exact_times.is_on(session.client_id)
