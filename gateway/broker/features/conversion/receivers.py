"""Tell the destinations of values from those that get the original messages."""

from gateway.broker.core.model.session import Session, Target
from gateway.common.base.source_tags import SPARKPLUG


def takes_values(target: Target, topic: str) -> bool:
    """Tell whether a queue's messages on this topic are converted to values."""
    session = target.session
    if session is not None:
        return _gets_values(session, topic)
    group = target.group
    return group is not None and any(_gets_values(member, topic) for member in group.members)


def _gets_values(session: Session, topic: str) -> bool:
    stamp = session.policy.stamp()
    return stamp.values is not None and (stamp.sparkplug or not topic.startswith(SPARKPLUG))
