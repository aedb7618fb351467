"""Tell the destinations of values from those that get the original messages."""

from gateway.broker.core.model.session import Session, Target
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
