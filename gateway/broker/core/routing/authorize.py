"""Authorize a CONNECT, the use of an existing session, and a publication that happens later.

``connect_refusal`` runs after authentication, and before the client touches any session. These functions only decide,
and change nothing. Whoever gets a session can read or discard its queue, so knowing a client id must not be enough to
take another user's.

``auth_method`` is PASSWORD, CERTIFICATE, UNVERIFIED (the name was only stated) or UNRECORDED (none is stored for the
session). ``realm`` selects a listener's set of users and ACL rules. Permissions of None allow everything.
``users.reserved`` maps client ids to the only users that may take them.
"""

from typing import Final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Session
from gateway.broker.core.outbound.permissions import permissions_for
from gateway.common.base.acl import DEFAULT_REALM, UNKNOWN_REALM, Permissions, overlaps_denial, reads_at_least
from gateway.common.base.identity import CERTIFICATE, UNRECORDED, UNVERIFIED, Identity, quoted
from gateway.common.base.limits import GATEWAY_ID, users_of
from gateway.common.base.loop_prevention import ORIGIN
from gateway.mqtt.packets import Connect

SEE_REASSIGN: Final = "(see forebay sessions reassign)"  # ends a refusal whose cause is the owner of the session


def connect_refusal(core: Core, connect: Connect, auth_method: int, realm: int = DEFAULT_REALM) -> str:
    """Return why an authenticated client may not connect, "" if it may."""
    user = connect.username or ""
    users = users_of(core.limits, realm)
    if users.is_removed(user, auth_method):
        return "the user was removed"
    permissions = permissions_for(core, connect.client_id, user, auth_method, realm)
    will = connect.will
    if permissions is not None and will is not None and not permissions.may_write(will.topic.decode()):
        if not is_bridge_state(core, connect.client_id, will.topic, will.payload, will.props):
            return f"its will may not be published on {quoted(will.topic.decode())}"
    if why := core.kind_of(connect.client_id).refusal(core, connect.client_id, permissions):
        return why
    session = core.sessions.get(connect.client_id)
    if session is None:
        if auth_method != UNVERIFIED and users.reserved.get(connect.client_id, user) != user:
            return "the client id is reserved for a declared collector or the gateway itself"
        return ""
    if not session.policy.admits(user, auth_method):
        return f"the session belongs to the declared collector {quoted(session.user)}, whose user must log in"
    if session.realm != realm and not may_change_realm(core, session, auth_method, realm, permissions):
        return f"the session was last used on a listener with other users or rules {SEE_REASSIGN}"
    if may_use(core, session, user, auth_method, permissions):
        return ""
    owner = f"user {quoted(session.user)}" if session.user else "an anonymous client"
    unproven = ", and this client only stated that name" if session.user == user else ""
    return f"the session belongs to {owner}{unproven} {SEE_REASSIGN}"


def may_change_realm(
    core: Core, session: Session, auth_method: int, realm: int, permissions: Permissions | None
) -> bool:
    """Tell whether a session is allowed to move to another authentication realm. It must not go to a same-named user of
    another password file, nor take its queue to a narrower ACL.
    """
    same_users = users_of(core.limits, session.realm) is users_of(core.limits, realm)
    both_by_certificate = auth_method == CERTIFICATE and session.auth_method == CERTIFICATE
    if has_owner(core, session) and not same_users and not both_by_certificate:
        return False
    if permissions is None or not session.backlog_length():
        return True
    if session.realm != UNKNOWN_REALM and reads_at_least(permissions, session.permissions):
        return True
    return may_read_queue(core, session, permissions)


def may_use(core: Core, session: Session, user: str, auth_method: int, permissions: Permissions | None) -> bool:
    """Tell whether a client may resume, take over or discard this session."""
    if session.user == user:
        return auth_method != UNVERIFIED or not needs_authentication(core, session)
    if has_owner(core, session):
        return False
    if permissions is None:
        return True
    if auth_method == UNVERIFIED:
        return not session.user
    # A client that was given credentials keeps its session, but a user cannot adopt one to read more.
    if core.limits.users.reserved.get(session.client_id) == user:
        return True
    return not session.user and may_read_queue(core, session, permissions)


def has_owner(core: Core, session: Session) -> bool:
    """Tell whether the session's user name was verified, or might have been."""
    if not session.user or session.auth_method == UNVERIFIED:
        return False
    users = core.limits.users
    return session.auth_method != UNRECORDED or users.passwords is not None or users.certificates


def needs_authentication(core: Core, session: Session) -> bool:
    """Tell whether a client must authenticate as the session's user, rather than only state the user name.

    If no authentication is recorded, the legitimate client might have no credentials, unless the operator knows that
    user.
    """
    if not has_owner(core, session):
        return False
    acl = core.limits.acl
    return (
        session.auth_method != UNRECORDED
        or session.user in core.limits.users.removed
        or (acl is not None and acl.names(session.user))
    )


def may_read_queue(core: Core, session: Session, permissions: Permissions) -> bool:
    """Tell whether these permissions cover the session's subscriptions and its queued messages."""
    filters = plain_filters(core, session)
    denials: list[str] = []
    if session.backlog_length():
        filters = filters or ["#"]  # the subscriptions have ended, so the queue may hold any topic
        before = session.permissions
        denials = [denied for denied in permissions.unreadable if before is None or denied not in before.unreadable]
    return all(permissions.may_subscribe(filter, False) and not overlaps_denial(denials, filter) for filter in filters)


def plain_filters(core: Core, session: Session) -> list[str]:
    return [core.groups[filter].filter if filter in core.groups else filter for filter in session.subscriptions]


def is_uplink_status(core: Core, topic: str) -> bool:
    """Tell whether one of this gateway's uplinks reports its state on this topic."""
    if not topic.startswith("$SYS/"):
        return False
    return any(topic == own.replace(GATEWAY_ID, core.origin.id) for own in core.limits.uplink_status_topics)


def is_bridge_state(core: Core, client_id: str, topic: bytes, payload: bytes, props: bytes) -> bool:
    """Tell whether a client reports its own state as bridges do by default, which needs no permission."""
    if props or payload not in (b"0", b"1") or topic != f"$SYS/broker/connection/{client_id}/state".encode():
        return False
    return "+" not in client_id and "#" not in client_id and not is_uplink_status(core, topic.decode())


def is_bridge(core: Core, connect: Connect) -> bool:
    """Tell whether a client is the bridge of another broker. MQTT 5 has no flag for that, but its will shows it."""
    will = connect.will
    reports_state = will is not None and is_bridge_state(core, connect.client_id, will.topic, will.payload, will.props)
    is_gateway = connect.properties is not None and ORIGIN in dict(connect.properties.user_properties)
    return (connect.bridge or reports_state) and not is_gateway


def may_publish_now(core: Core, client_id: str, publisher: Identity | None, topic: str) -> bool:
    """Check a will or delayed message against the current ACL. ``publisher`` is None if none was stored with it."""
    if is_uplink_status(core, topic):
        return False
    is_unknown = publisher is None and client_id not in core.sessions and not core.kind_of(client_id).reserved
    if is_unknown:
        acl = core.limits.acl
        return acl is None or acl.anyone_may_write(client_id, topic)
    permissions = permissions_of_publisher(core, client_id, publisher)
    return permissions is None or permissions.may_write(topic)


def permissions_of_publisher(core: Core, client_id: str, publisher: Identity | None) -> Permissions | None:
    """Return the present permissions of whoever has left a will or delayed message; None if that is unknown."""
    if core.kind_of(client_id).reserved:
        return None
    if publisher is None:
        session = core.sessions.get(client_id)
        if session is None:
            return None
        publisher = Identity(session.user, session.auth_method, session.realm)
    return permissions_for(core, client_id, publisher.user, publisher.proof, publisher.realm)
