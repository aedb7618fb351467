"""Apply changes of users and session owners to existing sessions.

A reload calls ``disconnect_unauthorized`` after it has given every session its new permissions (None allows
everything). ``reassign`` serves ``forebay sessions reassign``. It makes all checks before its first change, and ends
the old connection and its will before it sets the new user. Queued messages stay, but subscriptions that the new user
may not have are withdrawn. A realm is a listener's set of users and ACL rules.
"""

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.line_names import LineNames
from gateway.broker.core.outbound.permissions import set_realm, set_user
from gateway.broker.core.session.lifecycle import disconnect
from gateway.broker.core.session.subscribe import withdraw_from
from gateway.broker.core.session.wills import session_ended
from gateway.common.base.acl import DEFAULT_REALM, UNKNOWN_REALM
from gateway.common.base.identity import PASSWORD, UNVERIFIED, quoted
from gateway.common.base.limits import users_of
from gateway.mqtt.reasons import ADMINISTRATIVE_ACTION, NOT_AUTHORIZED


def disconnect_unauthorized(core: Core, now: i64) -> None:
    """Close the connections that are no longer authorized after a change of users or rules."""
    core.subscriptions.generation += 1  # their wills must not take routes of the old rules
    core.refused_logins.clear()  # the next attempt shows whether they still are
    for session in list(core.by_sid.values()):
        connection = session.connection
        permissions = session.permissions
        if connection is None or permissions is None:
            continue
        if permissions.revoked:
            disconnect(core, connection, NOT_AUTHORIZED, now, "the user was removed")
        elif why := session.policy.lost_access():
            disconnect(core, connection, NOT_AUTHORIZED, now, why)


def reassign(core: Core, client_id: str, user: str, now: i64) -> str:
    """Give a session and its queue to ``user`` ("" = no owner). Return the reason if that is impossible, else ""."""
    session = core.sessions.get(client_id)
    if session is None:
        return f"no session of {client_id}"
    if session.policy.internal:
        return f"the session {client_id} belongs to the gateway itself"
    if session.expiry_s == 0:
        return f"the session of {client_id} ends with its connection: forebay sessions remove frees the client id"
    realm = realm_for(core, user, session.realm)
    auth_method = users_of(core.limits, realm).proof_for(user)
    if user and auth_method == UNVERIFIED:
        return f"no user {quoted(user)}: create it with forebay user add"
    if session.connection is not None:
        disconnect(core, session.connection, ADMINISTRATIVE_ACTION, now, "the session was reassigned")
    session_ended(core, session, now)  # a pending will must not be published with the new owner's permissions
    session.will_at = 0
    core.alarms.append(f"the session of {client_id} was reassigned from {owner(session.user)} to {owner(user)}")
    if user:
        core.state(LineNames).reassigned(core, session.user, user)
    set_realm(core, session, realm)
    set_user(core, session, user, auth_method)
    if session.permissions is not None:
        withdraw_from(core, session, session.permissions, now)
    core.open_commit.make_urgent()
    return ""


def realm_for(core: Core, user: str, preferred: int) -> int:
    """Return a realm in which the user has a password, if possible the preferred one."""
    first = DEFAULT_REALM if preferred == UNKNOWN_REALM else preferred
    for realm in [first, DEFAULT_REALM, *core.limits.realms]:
        if users_of(core.limits, realm).proof_for(user) == PASSWORD:
            return realm
    return first


def owner(user: str) -> str:
    return f"user {quoted(user)}" if user else "no user"
