"""Keep a device from acting as another machine. These functions only decide, and change nothing.

The settings and the logins say who owns a topic (``core.limits.owners``), so routes can cache that decision. A
Sparkplug node that nobody owns in that way belongs to the login under which it is online, which can change with any
message. An ACL rule can lift both limits (``Permissions.lifts``).

A topic also belongs to the device that has made it its own by sending (``core.publishers.owners``). That refuses
nobody, but another sender's values there are uncertain.
"""

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import BaseConnection
from gateway.broker.core.model.session import Session, full_connection
from gateway.broker.core.model.sparkplug_nodes import Node
from gateway.common.base.acl import ANONYMOUS, Permissions
from gateway.common.base.commands import is_command
from gateway.common.base.identity import UNVERIFIED
from gateway.common.base.owners import Claim, is_named_in


def claim_to_node(core: Core, permissions: Permissions | None, node: Node, topic: str) -> Claim | None:
    """Return the claim of another login under which a node is online, if that keeps a client from its topic."""
    if permissions is None or permissions.beyond_role is None:
        return None
    holder = _holder_of(node)
    if holder in ("", permissions.login):
        return None
    filter = _filter_of_node(node.group, node.edge)
    if permissions.lifts(filter, topic) or core.limits.owners.declared(topic):
        return None
    return Claim(filter, holder, f"{node.key} (login {holder})")


def _filter_of_node(group: str, edge: str) -> str:
    return f"spBv1.0/{group}/+/{edge}/#"


def _holder_of(node: Node) -> str:
    """Return the login under which a node is online, or ""."""
    return _login_of(node.connection) if node.born and not node.mapped else ""


def _login_of(connection: BaseConnection | None) -> str:
    session = None if connection is None or connection.closed else full_connection(connection).session
    if session is None:
        return ""
    if session.policy.internal:
        return session.client_id
    return session.user if session.user and session.auth_method != UNVERIFIED else ANONYMOUS


def acting_login(core: Core, permissions: Permissions | None, user: str, topic: str) -> str:
    """Return the login for whose machine a client publishes. An allowed sender continues the series of the owner."""
    if permissions is None or permissions.beyond_role is None:
        return user
    if len(permissions.lifted_claims) == 0 and len(permissions.beyond_role.writable) == 0:
        return user
    claim = core.limits.owners.claim_against(permissions.login, topic)
    if claim is not None:
        return claim.login
    is_allowed = topic in permissions.lifted_claims
    return (machine_login(core, user, topic) or user) if is_allowed else user


def machine_login(core: Core, sender: str, topic: str) -> str:
    """Return the login of the machine to which a topic belongs, or "". Of a machine's logins, that is the sender's."""
    owner = core.publishers.owners.get(topic)
    if owner is not None and (owner == sender or owner == ""):
        return owner
    if core.limits.owners.is_declared_for(sender, topic):
        return sender
    if owner is not None and is_added(core, owner):
        return owner
    return sender if is_named_in(sender, topic) and is_added(core, sender) else ""


def is_added(core: Core, login: str) -> bool:
    users = core.limits.users
    return login in users.devices or login in users.inputs


def has_device_rights(session: Session) -> bool:
    """Tell whether a client has the rights of a device, with or without a login."""
    permissions = session.permissions
    return permissions is not None and permissions.beyond_role is not None


def withholds_command(core: Core, session: Session, topic: str) -> bool:
    """Tell whether the session is a device's, and the topic that of a Sparkplug command for another node."""
    permissions = session.permissions
    if permissions is None or permissions.beyond_role is None or not is_command(topic.encode()):
        return False
    if permissions.beyond_role.may_read(topic):
        return False
    levels = topic.split("/")
    return len(levels) < 4 or not _has_node(core, session, permissions, levels[1], levels[3])


def _has_node(core: Core, session: Session, permissions: Permissions, group: str, edge: str) -> bool:
    data_topic = f"spBv1.0/{group}/NDATA/{edge}"
    if core.limits.owners.declared(data_topic):
        return core.limits.owners.refusing(permissions, data_topic) is None
    if permissions.lifts(_filter_of_node(group, edge), data_topic):
        return True
    node = core.nodes.by_key.get(f"{group}/{edge}")
    if node is not None:
        if holder := _holder_of(node):
            return holder == permissions.login
        if _login_of(node.unborn_connection) == permissions.login or node.clients.current == session.client_id:
            return True
    # The node is offline, and its device may need a command before it sends a birth.
    will = session.will
    return edge == permissions.login or (will is not None and will.topic.decode() == f"spBv1.0/{group}/NDEATH/{edge}")
