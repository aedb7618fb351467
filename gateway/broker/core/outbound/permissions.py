"""A session's user, its permissions under the ACL, and its client type.

Permissions of None allow everything; a client that may do nothing gets permissions without rules. ``auth_method`` tells
how the user name was verified, and an UNVERIFIED name gets that user's rules only on a listener that trusts names.
``realm`` selects the listener's set of users and rules.

The session's policy sets ``session.permissions`` in ``apply``, at start-up, CONNECT and reload. Routes cache the ACL's
decisions, so a change of user or realm must raise ``core.subscriptions.generation``.
"""

from typing import Final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Session
from gateway.common.base.acl import DEFAULT_REALM, NETWORK_REALM, REALM_COUNTER, WRITE, Acl, Permissions, Rule
from gateway.common.base.identity import CERTIFICATE, UNVERIFIED
from gateway.common.base.limits import ClientRule, Limits, users_of
from gateway.common.base.name_patterns import matches

_NO_RULES: Final = Acl([], [], {})


def rule_of(limits: Limits, client_id: str, username: str | None) -> ClientRule | None:
    """Return the first matching rule; an empty pattern matches any client."""
    for rule in limits.client_types:
        if rule.client_id and not matches(client_id, rule.client_id):
            continue
        if rule.username and (username is None or not matches(username, rule.username)):
            continue
        return rule
    return None


def application_rule_of(core: Core, session: Session) -> ClientRule | None:
    """Return the rule that gives this session the APPLICATION client type, or None."""
    if session.backlog is None or not core.limits.client_types or not session.policy.has_client_type:
        return None
    rule = rule_of(core.limits, session.client_id, session.user or None)
    return rule if rule is not None and rule.application else None


def permissions_for(
    core: Core, client_id: str, user: str, auth_method: int, realm: int = DEFAULT_REALM
) -> Permissions | None:
    """Return a client's permissions under the current users and rules; None = unrestricted."""
    users = users_of(core.limits, realm)
    if topic := users.input_topic(user, auth_method):
        return Permissions(user, client_id, [Rule(True, WRITE, topic)])
    if users.is_output(user, auth_method):
        return None  # an admin has chosen its topics
    if users.is_removed(user, auth_method):
        nothing = Permissions(user, client_id, [])
        nothing.revoked = True
        return nothing
    acl = core.limits.acl
    verified = auth_method != UNVERIFIED
    is_on_network = realm == NETWORK_REALM
    found = core.limits.realms.get(realm)
    if found is not None:
        acl = found.foreign_acl if found.foreign_users and auth_method != CERTIFICATE else found.acl
        verified = verified or found.trusts_names
        is_on_network = found.is_on_network
    acl = acl or _NO_RULES
    permissions = acl.of(user, client_id) if verified else None
    if permissions is None and auth_method == UNVERIFIED:
        # Even a trusted name cannot lift the limits of anonymous clients.
        permissions = acl.of_network_client(user, client_id) if is_on_network else acl.of_unverified(user, client_id)
    if permissions is not None:
        permissions.wide = core.limits.acl_wide_subscriptions
        permissions.decoded_prefix = core.limits.decoded_prefix
    return permissions


def withholds(session: Session, topic: str) -> bool:
    """Tell whether the ACL or the session's policy keeps a subscribed message from the session."""
    return (session.permissions is not None and session.permissions.withholds(topic)) or session.policy.withholds(topic)


def withholds_tag_topic(core: Core, sid: int, topic: str) -> bool:
    """Tell whether this is the topic of an input's tag, and a session or group must not get it.

    A queue that takes the input's own topic would get each value twice.
    """
    input_topic = core.limits.tag_topics.get(topic)
    if input_topic is None:
        return False
    session = core.by_sid.get(sid)
    if session is not None and (not session.durable or withholds(session, input_topic)):
        return False
    subscriptions = core.subscriptions.match(input_topic) + core.declared_filters.match(input_topic)
    return any(subscription.sid == sid for subscription in subscriptions)


def apply_all(core: Core) -> None:
    for session in core.by_sid.values():
        session.policy.apply()


def apply_login(core: Core, session: Session, username: str | None) -> None:
    """Apply the user name of a new connection."""
    connection = session.connection
    if connection is not None:
        set_realm(core, session, connection.realm)
    set_user(core, session, username or "", UNVERIFIED if connection is None else connection.auth_method)


def set_realm(core: Core, session: Session, realm: int) -> None:
    """Move the session to a realm; ``set_user`` then applies its rules."""
    if session.realm != realm:
        session.realm = realm
        core.subscriptions.generation += 1
        if session.durable:
            core.open_commit.put_counter(session.sid, REALM_COUNTER, realm)


def set_user(core: Core, session: Session, user: str, auth_method: int) -> None:
    """Make the session this user's, and apply that user's rules."""
    if session.user != user or (user != "" and session.auth_method != auth_method):
        if session.backlog is not None:
            core.dirty_session(session)
        if session.subscriptions:
            core.subscriptions.generation += 1  # cached routes reflect the previous permissions
    session.user = user
    session.auth_method = auth_method
    session.policy.apply()
