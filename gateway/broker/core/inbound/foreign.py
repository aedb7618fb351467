"""Set aside what a device publishes as another machine. ``outbound.ownership`` decides what that is.

No subscriber gets such a message. It goes to its sender's queue of refused messages, whose kind of session stores it.
"""

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.broker.core.outbound.ownership import claim_to_node
from gateway.broker.core.routing.route_cache import foreign_route
from gateway.common.base.acl import Permissions
from gateway.common.base.destinations import refused_queue_of_sender
from gateway.common.base.owners import Claim


def route_for_node(core: Core, connection: Connection, session: Session, route: Route) -> Route:
    """Return the route of a Sparkplug node's message, which is a foreign route while another login has the node."""
    source = route.source
    if source is None or source.node.connection is connection:
        return route
    claim = claim_to_node(core, session.permissions, source.node, route.name)
    return route if claim is None else foreign_route(route, claim)


def keeps_if_foreign(core: Core, permissions: Permissions | None, route: Route, message: Message, now: i64) -> bool:
    """Keep a will or a delayed message if its topic is another machine's now. Return whether it was kept."""
    if permissions is None:
        return False
    claim = core.limits.owners.refusing(permissions, route.name)
    source = route.source
    if claim is None and source is not None and route.is_node_data:
        claim = claim_to_node(core, permissions, source.node, route.name)
    if claim is not None:
        keep(core, permissions, claim, message, now)
    return claim is not None


def keep(core: Core, sender: Permissions, claim: Claim, message: Message, now: i64) -> None:
    """Add a message to the queue of its sender's login."""
    queue = refused_queue_of_sender(sender.login)
    core.kind_of(queue).keep(core, queue, sender.client_id, claim, message, now)
