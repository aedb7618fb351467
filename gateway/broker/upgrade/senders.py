"""Let each device go on publishing on the other machines' topics that it has used under 0.9.0 or an earlier release.

Those releases let a device publish anywhere. The machine watch has stored who sends on which topic. Each sender whom
the ownership of topics would now refuse gets an ACL rule.

An anonymous client is now a device on a network, so each of its stored subscriptions gets a rule too.
"""

import contextlib
from collections.abc import Iterator, Mapping

from gateway.broker.core.model.record_format import Corrupt, unpack_state
from gateway.broker.machines.known_sources import NO_LOGIN, SOURCE_PREFIX, KnownSource, is_not_added, stored_sources
from gateway.broker.machines.owners import owners_of
from gateway.broker.machines.sources import node_of
from gateway.broker.upgrade.destinations import follows_earlier_release
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.base.acl import ANONYMOUS, DEVICE, READ, Rule, covers, sender_rule
from gateway.common.base.commands import COMMANDS, STATES
from gateway.common.base.identity import UNVERIFIED
from gateway.common.base.name_patterns import is_plain
from gateway.common.base.owners import Owners
from gateway.common.base.store_batch import Snapshot
from gateway.common.base.topics import overlap, without_share
from gateway.common.settings.table import Settings


def keep_rights(settings: Settings, snapshot: Snapshot) -> None:
    """Raises AuthError and AccessError."""
    if not follows_earlier_release(snapshot):
        return
    known = stored_sources(row for row in snapshot.bridge if row[0].startswith(SOURCE_PREFIX))
    access, with_password = Access(settings.access_file), set(Passwords(settings.passwords).names())
    owners = owners_of(settings, with_password, access.roles)
    sent = list(dict.fromkeys(_sent(known, with_password | access.roles.keys())))
    devices = {login for login, role in access.roles.items() if role == DEVICE}
    rules: list[Rule] = []
    if _admits_anonymous_devices(settings, access):
        devices.add(ANONYMOUS)
        rules += _anonymous_subscriptions(snapshot)
    senders_of_node: dict[str, set[str]] = {}
    for login, topic in sent:
        if node_of(topic):
            senders_of_node.setdefault(topic, set()).add(login)
    for login, topic in sent:
        if login in devices:
            rules += [sender_rule(login, filter) for filter in _foreign_filters(owners, login, topic)]
            if len(senders_of_node.get(topic, ())) > 1 and not owners.declared(_example_of(topic)):
                rules.append(sender_rule(login, topic))
    if not set(rules) <= set(access.rules):
        with access.change():
            access.add_rules(rules)


def _admits_anonymous_devices(settings: Settings, access: Access) -> bool:
    acl = access.acl(settings.acl)
    has_own_rules = acl is not None and acl.of("", "") is not None
    return not has_own_rules and (settings.allow_anonymous == "true" or bool(settings.listeners_anonymous))


def _anonymous_subscriptions(snapshot: Snapshot) -> Iterator[Rule]:
    """Yield a rule for each stored subscription of a client without a login, unless a device may make it too."""
    client_ids = {
        sid: client_id
        for sid, client_id, *_ in snapshot.sessions
        if is_plain(client_id) and not client_id.startswith("$") and _is_anonymous(snapshot.cursors.get(sid))
    }
    for sid, filter, *_ in snapshot.subscriptions:
        with contextlib.suppress(ValueError):  # the start skips such a damaged filter too
            if sid in client_ids and not any(covers(own, filter) for own in (*COMMANDS, *STATES)):
                yield Rule(True, READ, without_share(filter), ANONYMOUS, client_ids[sid])


def _is_anonymous(packed_state: bytes | None) -> bool:
    if packed_state is None:
        return True
    try:
        state = unpack_state(packed_state)
    except Corrupt:
        return False
    return not state.user or state.auth_method == UNVERIFIED


def _sent(known: Mapping[str, KnownSource], logins: set[str]) -> Iterator[tuple[str, str]]:
    """Yield each login with each of its topics. A Sparkplug node, and the topics beyond a limit, are filters."""
    for key, source in known.items():
        if source.retired or key == NO_LOGIN:
            continue
        if not is_not_added(key):
            yield from ((key, topic) for topic in source.topics)
            continue
        # Of a client that publishes only for a node, the login is not stored.
        senders = {client.login if client.login in logins else ANONYMOUS for client in source.clients.values()}
        shared = [topic for client in source.clients.values() for topic in client.shared]
        yield from ((login, topic) for login in senders or {ANONYMOUS} for topic in (*source.topics, *shared))


def _foreign_filters(owners: Owners, login: str, sent: str) -> Iterator[str]:
    """Yield the other machines' filters that have a topic, or any topic of a filter."""
    if claim := owners.claim_against(login, _example_of(sent)):
        yield claim.filter
    of_others = (claim.filter for claim in owners.claims if claim.login != login)
    if node_of(sent):  # a node publishes for its devices
        yield from (filter for filter in of_others if covers(sent, filter))
    elif sent.endswith("#"):
        yield from (filter for filter in of_others if overlap(filter, sent))


def _example_of(sent: str) -> str:
    return sent.replace("/+/", "/NDATA/", 1).removesuffix("/#")
