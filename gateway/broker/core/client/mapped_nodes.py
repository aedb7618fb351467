"""Keep a mapped node from a receiver of values that gets the same values from their plain topics.

Routes cache the answer, so whoever changes a node's ``mapped`` must raise ``core.subscriptions.generation``.
"""

from typing import Final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Session
from gateway.broker.core.model.sparkplug_nodes import parse
from gateway.common.base.acl import covers

_NODE_LEVEL: Final = 3  # of a Sparkplug topic


def repeats_plain_values(core: Core, session: Session, topic: str) -> bool:
    """Tell whether a topic is that of a mapped node, all of whose plain topics the session takes.

    A filter that names the node asks for it all the same.
    """
    found = parse(topic)
    node = None if found is None else core.nodes.by_key.get(found[1] + "/" + found[2])
    if node is None or not node.mapped:
        return False
    filters = [*session.subscriptions, *session.policy.declared_filters()]
    if any(covers(own, topic) and _names_node(own) for own in filters):
        return False
    # The death of a node follows the removal of its mapping, and must not end series that the session never had.
    # If the mapping was removed during a stop, only a session that takes every topic is known to have had the values.
    plain_filters = _plain_filters(core.limits.mappings, topic) or _plain_filters(node.mappings, topic) or ["#"]
    return all(_takes_all(session, filters, plain) for plain in plain_filters)


def _plain_filters(mappings: list[tuple[str, str]], topic: str) -> list[str]:
    return [plain for plain, nodes in mappings if covers(nodes, topic)]


def _names_node(filter: str) -> bool:
    levels = filter.split("/")
    return len(levels) > _NODE_LEVEL and levels[_NODE_LEVEL] not in ("+", "#")


def _takes_all(session: Session, filters: list[str], plain: str) -> bool:
    is_readable = session.permissions is None or session.permissions.may_read_all(plain)
    return is_readable and any(covers(own, plain) for own in filters)
