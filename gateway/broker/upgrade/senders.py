"""Let each device go on publishing on the other machines' topics that it has used under 0.9.0 or an earlier release.

Those releases let a device publish anywhere. The machine watch has stored who sends on which topic. Each sender whom
the ownership of topics would now refuse gets an ACL rule, which adds nothing to its rights after a rollback.
"""

from collections.abc import Iterator, Mapping

from gateway.broker.machines.known_sources import NO_LOGIN, SOURCE_PREFIX, KnownSource, is_not_added, stored_sources
from gateway.broker.machines.owners import owners_of
from gateway.broker.machines.sources import node_of
from gateway.broker.upgrade.destinations import follows_earlier_release
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access, sender_rule
from gateway.common.base.acl import ANONYMOUS, DEVICE, Rule
from gateway.common.base.owners import Owners
from gateway.common.base.store_batch import Snapshot
from gateway.common.base.topics import overlap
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
    if settings.allow_anonymous == "true" or settings.listeners_anonymous:
        devices.add(ANONYMOUS)
    senders_of_node: dict[str, set[str]] = {}
    for login, topic in sent:
        if node_of(topic):
            senders_of_node.setdefault(topic, set()).add(login)
    rules: list[Rule] = []
    for login, topic in sent:
        if login in devices:
            rules += [sender_rule(login, filter) for filter in _foreign_filters(owners, login, topic)]
            if len(senders_of_node.get(topic, ())) > 1 and not owners.declared(_example_of(topic)):
                rules.append(sender_rule(login, topic))
    if not set(rules) <= set(access.rules):
        with access.change():
            access.add_rules(rules)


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
    if sent.endswith("#") and not node_of(sent):
        yield from (claim.filter for claim in owners.claims if claim.login != login and overlap(claim.filter, sent))


def _example_of(sent: str) -> str:
    return sent.replace("/+/", "/NDATA/", 1).removesuffix("/#")
