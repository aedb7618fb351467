"""Apply ACLs and client type rules to sessions."""

from gateway.core.base.acl import Rights
from gateway.core.base.identity import CERTIFICATE, PASSWORD, UNVERIFIED
from gateway.core.base.limits import UNSET, ClientRule, Limits, users_of
from gateway.core.base.name_patterns import matches
from gateway.core.base.realm import DEFAULT_REALM, REALM_COUNTER
from gateway.core.base.stamp import NO_STAMP, OFF, PROPERTY, Stamp
from gateway.core.base.token_bucket import DrainLimit
from gateway.core.base.topics import matches as filter_matches
from gateway.core.base.uplink_config import DEAD_PREFIX, SESSION_PREFIX, STREAM_PREFIX
from gateway.core.log import replay
from gateway.core.model.broker_state import Core
from gateway.core.model.engine_state import ENGINE_ID
from gateway.core.model.session import Channel, Session
from gateway.core.model.sparkplug_nodes import COMMAND, parse


def rule_of(limits: Limits, client_id: str, username: str | None) -> ClientRule | None:
    """Return the first matching rule; an empty pattern matches any client."""
    for rule in limits.client_types:
        if rule.client_id and not matches(client_id, rule.client_id):
            continue
        if rule.username and (username is None or not matches(username, rule.username)):
            continue
        return rule
    return None


def of_session(core: Core, s: Session) -> ClientRule | None:
    """Return the rule that gives this session the APPLICATION client type, or None."""
    if s.backlog is None or not core.limits.client_types or s.client_id == ENGINE_ID:
        return None
    if s.client_id.startswith(STREAM_PREFIX):
        return None
    rule = rule_of(core.limits, s.client_id, s.user or None)
    return rule if rule is not None and rule.application else None


def is_internal(client_id: str) -> bool:
    """Tell whether this is the session of an uplink, a Sparkplug stream or the external log engine. Clients cannot use
    these.
    """
    return client_id.startswith(SESSION_PREFIX) or client_id.startswith(STREAM_PREFIX) or client_id == ENGINE_ID


def rights_for(core: Core, client_id: str, user: str, proof: int, realm: int = DEFAULT_REALM) -> Rights | None:
    """Return a client's permissions under the current users and rules; None = unrestricted."""
    if users_of(core.limits, realm).is_removed(user, proof):
        nothing = Rights(user, client_id, [])
        nothing.revoked = True
        return nothing
    acl = core.limits.acl
    verified = proof != UNVERIFIED
    found = core.limits.realms.get(realm)
    if found is not None:
        acl = found.foreign_acl if found.foreign_users and proof != CERTIFICATE else found.acl
        verified = verified or found.trusts_names
    if acl is None:
        return None
    rights = acl.of(user, client_id) if verified else None
    if rights is None and proof == UNVERIFIED:  # even a trusted name cannot lift the limits of anonymous clients
        rights = acl.of_unverified(user, client_id)
    if rights is not None:
        rights.wide = core.limits.acl_wide_subscriptions
        rights.decoded_prefix = core.limits.decoded_prefix
    return rights


def rights_of(core: Core, s: Session) -> Rights | None:
    """Return the session's permissions; None = unrestricted, as for internal sessions."""
    if is_internal(s.client_id) or (s.client is None and s.client_id.startswith(DEAD_PREFIX)):
        return None
    return rights_for(core, s.client_id, s.user, s.proof, s.realm)


def apply(core: Core, s: Session) -> None:
    """Apply the rules at CONNECT, at start-up and on reload."""
    limits = core.limits
    uplink = s.uplink
    s.rights = rights_of(core, s)
    if s.client is not None:
        apply_timestamps(core, s, s.client)
    rule = of_session(core, s) if uplink is None else None
    drain_bytes = 0
    s.full_bytes = 0
    if uplink is not None:
        s.max_bytes = 0 if uplink.drop_newest else uplink.max_bytes
        s.full_bytes = uplink.max_bytes if uplink.drop_newest else 0
        s.max_age_ms = 1000 * uplink.max_age_s
        s.drain_rate = uplink.max_rate
        drain_bytes = uplink.max_bytes_s
    elif rule is None:
        max_bytes, max_age_s = core.nodes.stream_limits.get(s.client_id, (0, 0))
        s.max_bytes = max_bytes
        s.max_age_ms = 1000 * max_age_s
        s.drain_rate = 0
    else:
        s.max_bytes = limits.app_max_bytes if rule.max_bytes == UNSET else rule.max_bytes
        s.max_age_ms = 1000 * (limits.app_max_age_s if rule.max_age_s == UNSET else rule.max_age_s)
        s.drain_rate = limits.app_drain_rate if rule.drain_rate == UNSET else rule.drain_rate
    drain_rate: int = s.drain_rate
    if not drain_rate and not drain_bytes:
        s.drain_limit = None
    elif s.drain_limit is None or s.drain_limit.rates != (drain_rate, drain_bytes):
        s.drain_limit = DrainLimit(drain_rate, drain_bytes)
    if s.max_bytes or s.max_age_ms:
        core.apps.bounded[s] = True
    else:
        core.apps.bounded.pop(s, False)


def apply_timestamps(core: Core, s: Session, c: Channel) -> None:
    """Decide whether a connection gets arrival times, and whether those that it sends are trusted."""
    limits = core.limits
    uplink = s.uplink
    if uplink is not None:
        c.stamp = uplink.stamp
        c.trusts_time = uplink.trusts_time
    else:
        realm = limits.realms.get(s.realm)
        verified = s.proof == CERTIFICATE or (s.proof == PASSWORD and (realm is None or not realm.foreign_users))
        c.stamp = collector_stamp(limits, s)
        # Only the CONNACK can ask a gateway to replace its publishers' claims, so a reload grants no trust.
        c.trusts_time = verified and s.user in limits.trusted_time_users and (c.trusts_time or not c.connected)
    c.stamped = c.asks_time or c.stamp.place != OFF
    c.set_quick()


def collector_stamp(limits: Limits, s: Session) -> Stamp:
    """Return how a session gets arrival times. An external log engine stores them for the collectors that read it."""
    if s.client_id == ENGINE_ID:
        return Stamp(PROPERTY) if any(one.stamp.place != OFF for one in limits.declared) else NO_STAMP
    for one in limits.declared:
        named = matches(s.client_id, one.client_id) or (one.failover != "" and matches(s.client_id, one.failover))
        if named and (s.user == one.user or limits.users.proof_for(one.user) == UNVERIFIED):
            return one.stamp
    return NO_STAMP


def identify_host(core: Core, s: Session) -> None:
    """Recognize the primary host by its will, which is an offline STATE message. A disconnected session keeps its
    previous classification.
    """
    c = s.client
    topics = core.limits.host_topics
    is_host = s.is_host and len(topics) > 0
    if c is not None:
        is_host = s.will is not None and s.will.topic.decode() in topics
    if is_host != s.is_host:
        s.is_host = is_host
        core.trie.generation += 1
    known = core.nodes.host
    if not is_host:
        if known is c:
            core.nodes.host = None
    elif c is not None and (known is None or known.closing or known.order < c.order):
        core.nodes.host = c
        core.nodes.host_states = {}


def withholds(core: Core, s: Session, topic: str) -> bool:
    """Tell whether a subscribed message must be withheld from a session, because the ACL denies it or the Sparkplug
    replay sends it instead.
    """
    if s.rights is not None and s.rights.withholds(topic):
        return True
    if s.is_host and not core.nodes.host_bypass:
        found = parse(topic)
        return found is not None and found[0] < COMMAND
    inbound = core.limits.inbound_only.get(s.client_id)
    if inbound is not None and any(filter_matches(filter, topic) for filter in inbound):
        return True
    return replayed_by_uplink(core, s, topic)


def replayed_by_uplink(core: Core, s: Session, topic: str) -> bool:
    """Tell whether an uplink's Sparkplug mode excludes a topic from its forwarding rules, in both directions."""
    filters = core.limits.withheld.get(s.client_id)
    return filters is not None and any(filter_matches(filter, topic) for filter in filters)


def apply_all(core: Core) -> None:
    for s in core.by_sid.values():
        apply(core, s)


def apply_login(core: Core, s: Session, username: str | None) -> None:
    """Apply the user name of a new connection."""
    c = s.client
    if c is not None:
        set_realm(core, s, c.realm)
    set_user(core, s, username or "", UNVERIFIED if c is None else c.proof)


def set_realm(core: Core, s: Session, realm: int) -> None:
    """Move the session to a realm; ``set_user`` then applies its rules."""
    if s.realm != realm:
        s.realm = realm
        core.trie.generation += 1
        if s.durable:
            core.commit.put_counter(s.sid, REALM_COUNTER, realm)


def set_user(core: Core, s: Session, user: str, proof: int) -> None:
    """Make the session this user's, and apply that user's rules."""
    if s.user != user or (user != "" and s.proof != proof):
        if s.backlog is not None:
            core.dirty_session(s)
        if s.subscriptions:
            core.trie.generation += 1  # cached routes reflect the previous rights
    s.user = user
    s.proof = proof
    apply(core, s)


def prepare_replay(core: Core, s: Session) -> None:
    """Prepare a new session for replay if its rule asks for it."""
    rule = of_session(core, s)
    b = s.backlog
    if rule is None or b is None:
        return
    if core.limits.app_start if rule.earliest == UNSET else rule.earliest:
        replay.prepare(core, b, 0, [], None)
