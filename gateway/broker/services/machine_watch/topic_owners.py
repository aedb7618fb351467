"""Decide which added device a topic belongs to, so that no other sender can take it. Times are UTC ms.

A topic belongs to a device that sends on it, if the settings give it to that device, if one of its levels is the
device's login, or if the device has sent there alone for a minute. From then on, only a person changes that. The
messages of other senders count for the owner, and their logins are noted as the topic's visitors.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache
from typing import Final, final

from gateway.broker.features.source_port import SourcePort
from gateway.broker.machines.known_sources import (
    NO_LOGIN,
    OPEN,
    OWN,
    SHARED,
    UNKNOWN_CLIENT,
    KnownSource,
    KnownTopic,
    is_not_added,
    source_in_use,
)
from gateway.broker.machines.sources import node_of
from gateway.broker.services.machine_watch.clients import ABSENT_MS
from gateway.common.base.acl import ANONYMOUS
from gateway.common.base.owners import is_named_in
from gateway.common.status.sources import Visit

ALONE_MS: Final = 60_000
VISIT_MS: Final = 86_400_000  # for which a visitor is remembered after its last message
VISITORS_MAX: Final = 8  # of one topic


@final
class TopicOwners:
    """``save`` has a source stored, and ``remove`` takes topics from one. Both get its key."""

    def __init__(
        self,
        known: dict[str, KnownSource],
        port: SourcePort,
        save: Callable[[str], None],
        remove: Callable[[str, list[str]], None],
    ) -> None:
        self._known, self._port, self._save, self._remove = known, port, save, remove
        self.tell_core()

    def tell_core(self) -> None:
        """Give the core all owners, of which it needs one for each message."""
        self._port.publishers.owners = {
            name: login if topic.standing == OWN else ""
            for login, source in self._known.items()
            for name, topic in source.topics.items()
            if topic.standing != OPEN
        }

    def counts_for(self, login: str, name: str) -> str:
        """Return the login of the machine that gets a sender's messages on a topic.

        That includes a topic on which only a hub sends for a machine, unless it is the hub's own already or by name.
        """
        if name in self._port.publishers.owners:
            return self._port.machine_login(login, name) or login
        is_its_own = (login in self._known and name in self._known[login].topics) or is_named_in(login, name)
        if is_its_own or not self._port.is_added(login):
            return login
        claimant = self._port.claimant(login, name)
        return claimant if self._port.is_added(claimant) else login

    def note_visit(self, owner: str, name: str, login: str, now: int) -> None:
        topic, visitor = self._known[owner].topics.get(name), login or ANONYMOUS
        if topic is None:  # it is beyond the limits
            return
        if visitor not in topic.visitors:
            if len(topic.visitors) >= VISITORS_MAX:
                return
            self._save(owner)
        topic.visitors[visitor] = now

    def visits(self, now: int) -> list[Visit]:
        """List the recent visits to the topics of present machines, and forget the others."""
        found: list[Visit] = []
        permissions_of = cache(self._port.permissions_of)
        for owner, source in self._known.items():
            for name, topic in source.topics.items():
                if topic.visitors and self._port.is_added(owner):
                    topic.visitors = {
                        login: last for login, last in topic.visitors.items() if self._counts(login, name, now - last)
                    }
                    for login in topic.visitors:
                        is_allowed = self._port.acts_for_owner(permissions_of(login), name)
                        found.append(Visit(login=login, topic=name, owner=owner, is_allowed=is_allowed))
        return found

    def _counts(self, visitor: str, name: str, age_ms: int) -> bool:
        """A visitor that was removed, or has become the machine's new device, is none any more."""
        is_removed = visitor in self._port.removed_users()
        return age_ms < VISIT_MS and not is_removed and not self._port.is_declared_for(visitor, name)

    def settle(self, login: str, name: str, now: int, was_just_sent: bool) -> None:
        """Give a device a topic on which it has sent, if the rule says so."""
        if not self._port.is_added(login) or not self._is_open_to(login, name):
            return
        topic = self._known[login].topics.get(name)
        is_one_topic = not name.endswith("#") or bool(node_of(name))
        if topic is None or topic.client == UNKNOWN_CLIENT or not is_one_topic:
            return
        has_right = was_just_sent and (is_named_in(login, name) or self._port.is_declared_for(login, name))
        if has_right or (_has_lasted(topic) and not self._has_rival(login, name, now)):
            self._give(login, name, is_kept=lambda other: _has_lasted(other) and other.has_given_way_to(topic))

    def _is_open_to(self, login: str, name: str) -> bool:
        owner = self._port.publishers.owners.get(name)
        if owner is None:
            return True
        if owner in ("", login):
            return False
        is_redeclared = self._port.is_declared_for(login, name) and not self._port.is_declared_for(owner, name)
        return is_redeclared or not self._port.is_added(owner)

    def _has_rival(self, login: str, name: str, now: int) -> bool:
        """Tell whether another sender may share the topic. A predecessor or a stray that is long gone does not."""
        own = self._known[login].topics[name]
        for key, other in self._others(login, name):
            is_gone = now - other.last >= ABSENT_MS and (other.has_given_way_to(own) or not _has_lasted(other))
            if is_not_added(key) or (self._port.is_added(key) and not is_gone):
                return True
        return False

    def _others(self, login: str, name: str) -> Iterator[tuple[str, KnownTopic]]:
        """Yield the other sources in use that have a topic, each with its record of it."""
        for key, source in self._known.items():
            if name in source.topics and key not in (login, NO_LOGIN) and not source.retired:
                yield key, source.topics[name]

    def _give(self, login: str, name: str, is_kept: Callable[[KnownTopic], bool]) -> None:
        """Other sources lose the topic, except for those that keep it as their past."""
        for key, other in list(self._others(login, name)):
            if is_kept(other) or self._port.is_declared_for(key, name):
                other.standing, other.visitors = OPEN, {}
                self._save(key)
            else:
                self._remove(key, [name])
        self._known[login].topics[name].standing = OWN
        self._port.publishers.owners[name] = login
        self._save(login)

    # What operators do

    def move(self, login: str, name: str, now: int) -> None:
        """Give a topic to a login, whoever has it."""
        topic = next((other for _key, other in self._others(login, name)), None) or KnownTopic(now, now)
        topic = replace(topic, client=UNKNOWN_CLIENT, visitors={})
        source_in_use(self._known, login).topics.setdefault(name, topic)
        self._give(login, name, is_kept=lambda _other: False)

    def end_visit(self, login: str, name: str) -> None:
        """Leave a topic with its owner, and forget that a login has sent there."""
        for key, topic in self._others(login, name):
            topic.visitors.pop(login, None)
            self._save(key)

    def share(self, login: str, name: str) -> None:
        """Let a topic belong to no machine, so that its senders are told apart by their logins."""
        for key, topic in self._others(login, name):
            topic.standing, topic.visitors = SHARED, {}
            self._port.publishers.owners[name] = ""
            self._save(key)


def _has_lasted(topic: KnownTopic) -> bool:
    return topic.last - topic.first >= ALONE_MS
