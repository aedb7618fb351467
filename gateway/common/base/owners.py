"""Which machine owns a topic, as far as the settings and the logins say. No other device may publish there."""

from typing import Final, NamedTuple, final

from gateway.common.base.acl import Permissions
from gateway.common.base.source_tags import SPARKPLUG, breadth_of
from gateway.common.base.topics import Subscription, Trie

_NAMING_LEVELS: Final = 2  # the role device reads the topics that have its login in one of the first two levels


class Claim(NamedTuple):
    """A machine's right to the topics of a filter."""

    filter: str
    login: str
    machine: str  # its name for people


@final
class Owners:
    """``devices`` has the name for people of each login with the role device.

    ``successors`` are the logins that have taken the place of another login on their machines.
    """

    def __init__(self, claims: list[Claim], devices: dict[str, str], successors: frozenset[str] = frozenset()) -> None:
        self.claims = claims
        self.successors = successors
        self._devices = devices
        self._by_filter = Trie()
        for number, claim in enumerate(claims):
            self._by_filter.add(Subscription(number, claim.filter, 0))

    def declared(self, topic: str) -> list[Claim]:
        """Return the claims of the narrowest filter that has the topic. There are several if machines share it."""
        claims = [self.claims[found.sid] for found in self._by_filter.match(topic)]
        if len(claims) <= 1:
            return claims
        narrowest = min([breadth_of(claim.filter) for claim in claims])
        return [claim for claim in claims if breadth_of(claim.filter) == narrowest]

    def is_declared_for(self, login: str, topic: str) -> bool:
        return any(claim.login == login for claim in self.declared(topic))

    def has_taken_over(self, login: str, filter: str) -> bool:
        """Tell whether a login has got a machine's filter as the successor of another login."""
        return login in self.successors and any(own.login == login and own.filter == filter for own in self.claims)

    def refusing(self, permissions: Permissions | None, topic: str) -> Claim | None:
        """Return the claim that keeps a client from publishing on a topic. Only devices are kept from that."""
        if permissions is None or permissions.beyond_role is None:
            return None
        claim = self.claim_against(permissions.login, topic)
        return None if claim is None or permissions.lifts(claim.filter, topic) else claim

    def claim_against(self, login: str, topic: str) -> Claim | None:
        """Return another machine's claim to a topic, or None if the topic is open or the login's own."""
        declared = self.declared(topic)
        if not declared:
            return self._claim_to_commands(login, topic)
        return None if any(claim.login == login for claim in declared) else declared[0]

    def _claim_to_commands(self, login: str, topic: str) -> Claim | None:
        levels = topic.split("/", _NAMING_LEVELS)[:_NAMING_LEVELS]
        if login in levels or topic.startswith((SPARKPLUG, "$")):
            return None
        for depth in range(len(levels), 0, -1):  # the narrower claim first
            level = levels[depth - 1]
            if level in self._devices:
                return Claim("/".join(levels[:depth]) + "/#", level, self._devices[level])
        return None


def is_named_in(login: str, topic: str) -> bool:
    return login in topic and login in topic.split("/")


NO_OWNERS: Final = Owners([], {})
