"""Access control lists for publishing and subscribing.

A rule allows or denies reading, writing or both on a topic filter, for the clients that it names. Deny rules win, so
rule order does not matter. Anything that no rule allows is denied.
"""

from typing import Final, NamedTuple, final

from gateway.common.base.commands import COMMANDS, STATES
from gateway.common.base.decoded_topics import sources_of
from gateway.common.base.identity import Users
from gateway.common.base.name_patterns import is_plain, matches
from gateway.common.base.topics import matches as filter_matches
from gateway.common.base.topics import overlap

READ: Final = 1  # subscribe and receive
WRITE: Final = 2  # publish, wills included

DELAYED: Final = "$delayed/"  # followed by the seconds and the target topic
CERTIFICATES: Final = "$sparkplug/certificates/"  # followed by the birth's topic
CACHED_FILTERS_MAX: Final = 256
# Realm ids are stored. All others are derived from the realm's name.
DEFAULT_REALM: Final = 0
UNKNOWN_REALM: Final = 1  # marks an imported session whose login was not recorded
NETWORK_REALM: Final = 2  # the default realm, for a client without a login on a listener that is not local
REALM_COUNTER: Final = "session.realm"  # the counter row that stores a session's realm


class Rule(NamedTuple):
    """An ACL rule. In the filter ``topic``, %u stands for the user name and %c for the client id.

    It selects clients by name patterns with * and ?, and by role; "" matches any value or none.
    """

    allow: bool
    access: int  # READ | WRITE
    topic: str
    username: str = ""
    client_id: str = ""
    role: str = ""


DEVICE: Final = "device"
APPLICATION: Final = "application"
OPERATOR: Final = "operator"
# In a rule, the role of clients without a user name. On a network, they also share a device's login of this name.
ANONYMOUS: Final = "$anonymous"
SPARKPLUG_HOST: Final = "sparkplug-host"
VIEW_ONLY: Final = "gateway-viewer"  # the role viewer, as it is stored
_ALL_FOR_ANONYMOUS: Final = Rule(True, READ | WRITE, "#", ANONYMOUS)


ROLES: Final[dict[str, list[Rule]]] = {
    DEVICE: [
        Rule(True, WRITE, "#"),
        *[Rule(False, WRITE, topic) for topic in COMMANDS + STATES],
        *[Rule(True, READ, topic) for topic in COMMANDS + STATES],
        *[Rule(True, READ, topic) for topic in ("%u/#", "+/%u/#")],  # never %c: the client chooses its id
    ],
    APPLICATION: [Rule(True, READ, "#")],
    SPARKPLUG_HOST: [
        *[Rule(True, READ, topic) for topic in ("spBv1.0/#", "STATE/#")],
        *[Rule(True, WRITE, topic) for topic in COMMANDS + STATES],
    ],
    OPERATOR: [
        Rule(True, READ | WRITE, "#"),
        Rule(True, READ, "$SYS/#"),
        Rule(True, READ, "$sparkplug/#"),
    ],
}
"""The built-in roles. Rules in the settings can extend them or define others."""


def sender_rule(login: str, filter: str) -> Rule:
    """Return the rule that lifts another machine's claim to exactly this filter, and no narrower claim within it.

    The rule has no effect under another role than device.
    """
    return Rule(True, WRITE, filter, login, role=DEVICE)


def is_sender_rule(rule: Rule) -> bool:
    return rule.username != "" and rule == sender_rule(rule.username, rule.topic)


@final
class Permissions:
    """One client's permissions; immutable."""

    def __init__(self, username: str, client_id: str, rules: list[Rule]) -> None:
        self.writable: list[str] = []
        self.unwritable: list[str] = []
        self.readable: list[str] = []
        self.unreadable: list[str] = []
        self.only_views: bool = any(rule.role == VIEW_ONLY and not rule.allow for rule in rules)
        self.login: str = username or ANONYMOUS
        self.client_id = client_id
        # Only for a device, which may act for another machine only as far as one of these two allows:
        self.beyond_role: Permissions | None = None  # what other rules than sender rules allow it beside its role
        self.lifted_claims: set[str] = set()  # the filters of its sender rules
        self.revoked: bool = False  # the user was removed
        self.wide: bool = False  # the client may subscribe to more than it may read
        # To read below this prefix, a client must also be allowed to read the Sparkplug source.
        self.decoded_prefix: str = ""
        self._whole: dict[str, bool] = {}  # the cache of ``may_read_all``
        for rule in rules:
            filters = filters_of(rule, username, client_id)
            if rule.access & WRITE:
                (self.writable if rule.allow else self.unwritable).extend(filters)
            if rule.access & READ:
                (self.readable if rule.allow else self.unreadable).extend(filters)
        self._reads_all: bool = "#" in self.readable and not self.unreadable

    def may_write(self, topic: str) -> bool:
        """Check a publish; a delayed message is checked against its target topic."""
        if topic.startswith(DELAYED):
            levels = topic.split("/", 2)
            topic = levels[2] if len(levels) == 3 else topic
        return not _any_matches(self.unwritable, topic) and _any_matches(self.writable, topic)

    def lifts(self, claimed: str, topic: str) -> bool:
        """Tell whether a device may publish on a topic that another machine claims by the filter ``claimed``."""
        return claimed in self.lifted_claims or (self.beyond_role is not None and self.beyond_role.may_write(topic))

    def may_read(self, topic: str) -> bool:
        """Check whether a delivery is allowed. A ``$sparkplug/certificates`` topic is checked as the topic of its
        birth.
        """
        return self.may_subscribe(topic, False) and self._may_read_sources(topic, False)

    def _may_read_sources(self, filter: str, shared: bool) -> bool:
        if not self.decoded_prefix:
            return True
        return all(self._allows(source, shared) for source in sources_of(self.decoded_prefix, filter))

    def grants(self, filter: str, shared: bool) -> bool:
        """Check whether a SUBSCRIBE is allowed. A shared subscription's filter must not be wider than the ACL, because
        the group picks a member before the ACL applies.
        """
        return (self.wide and not shared) or self.may_subscribe(filter, shared)

    def may_subscribe(self, filter: str, shared: bool) -> bool:
        """Check that one rule allows the whole filter and that no rule denies all of it.

        Denied topics within the filter are withheld at delivery. A shared subscription is refused if any deny rule
        overlaps its filter, because its members may have different permissions.
        """
        return self._allows(filter, shared) and (not shared or self._may_read_sources(filter, True))

    def _allows(self, filter: str, shared: bool) -> bool:
        asked = filter[len(CERTIFICATES) :] if filter.startswith(CERTIFICATES) else filter
        for denied in self.unreadable:
            if covers(denied, asked) or covers(denied, filter):
                return False
        if shared and overlaps_denial(self.unreadable, filter):
            return False
        beyond_role = self.beyond_role
        if shared and beyond_role is not None and any(overlap(commands, filter) for commands in COMMANDS):
            return beyond_role.may_subscribe(filter, True)  # a group picks a member without asking whose node it is
        return any(covers(allowed, asked) or covers(allowed, filter) for allowed in self.readable)

    def may_read_all(self, filter: str) -> bool:
        """Tell whether every topic of the filter is readable. The result is cached, since shared groups check it for
        each message.
        """
        allowed = self._whole.get(filter)
        if allowed is None:
            if len(self._whole) >= CACHED_FILTERS_MAX:
                self._whole.clear()
            allowed = self.may_subscribe(filter, True)
            self._whole[filter] = allowed
        return allowed

    def withholds(self, topic: str) -> bool:
        """Tell whether a message that matches a subscription must not be delivered."""
        if self._reads_all and not topic.startswith("$"):
            return False
        return not self.may_read(topic)


def reads_at_least(rights: Permissions | None, other: Permissions | None) -> bool:
    """Tell whether ``rights`` allow every topic that ``other`` may read; None = unrestricted."""
    if rights is None or other is None:
        return rights is None
    if any(denied not in other.unreadable for denied in rights.unreadable):
        return False
    return all(_any_covers(rights.readable, filter) for filter in other.readable)


def _any_covers(filters: list[str], inner: str) -> bool:
    return any(covers(outer, inner) for outer in filters)


@final
class Acl:
    """All ACL rules. Any ``general`` rule (from the settings) makes deny the default for every client,
    unless it is for the user ANONYMOUS.

    The per-user rules in ``own`` and the ``roles`` (by user name) restrict only the users that they name.
    """

    def __init__(self, general: list[Rule], own: list[Rule], roles: dict[str, str]) -> None:
        self.roles = roles
        # If closed, a client without rules may do nothing.
        self.closed: bool = any(rule.username != ANONYMOUS for rule in general)
        self._by_user: dict[str, list[Rule]] = {}
        self._others: list[Rule] = []
        for rule in general + own:
            if rule.username and is_plain(rule.username):
                self._by_user.setdefault(rule.username, []).append(rule)
            else:
                self._others.append(rule)

    def rules_of(self, username: str, client_id: str) -> list[Rule]:
        """Return a client's rules; the user name "" means anonymous."""
        return self._added_rules(username, client_id) + ROLES.get(self.roles.get(username, "") if username else "", [])

    def _added_rules(self, username: str, client_id: str) -> list[Rule]:
        """Return a client's rules, without those of a built-in role."""
        role = self.roles.get(username, "") if username else ANONYMOUS
        found: list[Rule] = []
        for rule in self._by_user.get(username, []) + self._others if username else self._others:
            if rule.role and rule.role != role:
                continue
            if rule.client_id and not matches(client_id, rule.client_id):
                continue
            if rule.username and (not username or not matches(username, rule.username)):
                continue
            found.append(rule)
        return found

    def of(self, username: str, client_id: str) -> Permissions | None:
        """Return a client's permissions; None = unrestricted."""
        if username and self.roles.get(username) == DEVICE:
            return _of_device(username, client_id, self._added_rules(username, client_id))
        rules = self.rules_of(username, client_id)
        if not rules and not self.closed and username not in self.roles:
            return None
        return Permissions(username, client_id, rules)

    def of_unverified(self, username: str, client_id: str) -> Permissions | None:
        """Return the permissions of a client with an unverified user name: never more than those of an anonymous
        client.
        """
        if not username or self.of("", client_id) is None:
            return self.of(username, client_id)
        return Permissions(username, client_id, self.rules_of_unverified(username, client_id))

    def of_network_client(self, username: str, client_id: str) -> Permissions | None:
        """Like ``of_unverified``, on a network. The client is a device, unless rules restrict anonymous clients, or
        allow them everything.
        """
        of_login = [
            rule
            for rule in self._by_user.get(ANONYMOUS, [])
            if rule.role in ("", DEVICE) and (not rule.client_id or matches(client_id, rule.client_id))
        ]
        has_all_rights = _ALL_FOR_ANONYMOUS in of_login and all(rule.allow for rule in of_login)
        if has_all_rights or self.of("", client_id) is not None:
            return self.of_unverified(username, client_id)
        denials = [rule for rule in self.rules_of(username, client_id) if not rule.allow]
        return _of_device("", client_id, of_login + denials)

    def rules_of_unverified(self, username: str, client_id: str) -> list[Rule]:
        """Return the rules behind ``of_unverified``."""
        if not username or self.of("", client_id) is None:
            return self.rules_of(username, client_id)
        anonymous = self.rules_of("", client_id)
        rules = [rule for rule in anonymous if rule.allow and rule.role != ANONYMOUS and "%u" not in rule.topic]
        rules.extend([rule for rule in anonymous if not rule.allow and rule.role == ANONYMOUS])
        rules.extend([rule for rule in self.rules_of(username, client_id) if not rule.allow])
        return rules

    def names(self, username: str) -> bool:
        """Tell whether this user has a role or is named by a rule."""
        return username in self.roles or any(rule.username != "" for rule in self.rules_of(username, ""))

    def may_lift(self, login: str, claimed: str) -> bool:
        """Tell whether a rule that names exactly this login could lift a claim. ``lifts`` decides for each message."""
        for rule in self._by_user.get(login, []):
            applies = rule.topic == claimed if is_sender_rule(rule) else covers(rule.topic, claimed)
            if applies and rule.allow and rule.access & WRITE:
                return True
        return False

    def lifts(self, login: str, client_id: str, claimed: str, topic: str) -> bool:
        """Tell whether a client could now publish on a topic that another machine claims by the filter ``claimed``."""
        permissions = self.of_network_client("", client_id) if login == ANONYMOUS else self.of(login, client_id)
        if permissions is None:
            return login == ANONYMOUS  # any other login has lost its role, and may have been removed
        is_device = permissions.beyond_role is not None
        return permissions.may_write(topic) and (not is_device or permissions.lifts(claimed, topic))

    def anyone_may_write(self, client_id: str, topic: str) -> bool:
        """Tell whether some user with this client id could publish on the topic."""
        if _any_matches(Permissions("", client_id, self.rules_of("", client_id)).unwritable, topic):
            return False
        if not self.closed:
            return True
        rules = list(self._others)
        for own in self._by_user.values():
            rules.extend(own)
        for role in set(self.roles.values()):
            rules.extend(ROLES.get(role, []))
        return _any_matches([_any_name(rule.topic) for rule in rules if rule.allow and rule.access & WRITE], topic)


def _of_device(username: str, client_id: str, added: list[Rule]) -> Permissions:
    permissions = Permissions(username, client_id, added + ROLES[DEVICE])
    permissions.beyond_role = Permissions(username, client_id, [rule for rule in added if not is_sender_rule(rule)])
    permissions.lifted_claims = {rule.topic for rule in added if is_sender_rule(rule)}
    return permissions


def filters_of(rule: Rule, username: str, client_id: str) -> list[str]:
    """Return the topic filters of a rule for one client.

    If the user name or client id is not a valid topic level, an allow rule grants nothing and a deny rule applies to
    every name.
    """
    topic = rule.topic
    filter = expand(topic, username, client_id)
    if filter:
        return [filter]
    if rule.allow or ("%u" in topic and not username) or ("%c" in topic and not client_id):
        return []
    return [_any_name(topic), _substitute(topic, username.replace("#", "+"), client_id.replace("#", "+"))]


def expand(topic: str, username: str, client_id: str) -> str:
    """Substitute %u and %c. Return "" if a name is not one plain topic level, since it could widen the filter."""
    if "%" not in topic:
        return topic
    if ("%u" in topic and not _fits_level(username)) or ("%c" in topic and not _fits_level(client_id)):
        return ""
    return _substitute(topic, username, client_id)


def _fits_level(name: str) -> bool:
    return not (not name or name.startswith("$") or "/" in name or "+" in name or "#" in name)


def _substitute(topic: str, username: str, client_id: str) -> str:
    return username.join([part.replace("%c", client_id) for part in topic.split("%u")])


def _any_name(topic: str) -> str:
    return "/".join(["+" if "%u" in level or "%c" in level else level for level in topic.split("/")])


def overlaps_denial(denials: list[str], filter: str) -> bool:
    """Tell whether the filter matches a denied topic, or the Sparkplug certificate that is a copy of one."""
    for denied in denials:
        if overlap(denied, filter) or (overlap(denied, "spBv1.0/#") and overlap(CERTIFICATES + denied, filter)):
            return True
    return False


def _any_matches(filters: list[str], topic: str) -> bool:
    return any(filter_matches(filter, topic) for filter in filters)


def covers(outer: str, inner: str) -> bool:
    """Whether every topic that the filter ``inner`` matches is matched by ``outer``; a topic is a filter, too."""
    if inner.startswith("$") and outer.startswith(("+", "#")):
        return False
    wanted = inner.split("/")
    count = len(wanted)
    i = 0
    for level in outer.split("/"):
        if level == "#":
            return True
        if i == count or wanted[i] == "#" or (level != "+" and level != wanted[i]):
            return False
        i += 1
    return i == count


@final
class Realm:
    """A set of listeners with their own users and rules. ``acl`` includes the roles of the gateway's users; None =
    unrestricted.

    With ``foreign_users``, names do not come from the gateway's password file. They get ``foreign_acl`` instead, so
    that nobody inherits the role of a gateway user with the same name. With ``trusts_names``, user names are accepted
    without verification.
    """

    def __init__(self, users: Users, acl: Acl | None) -> None:
        self.users = users
        self.acl = acl
        self.foreign_users: bool = False
        self.foreign_acl: Acl | None = None
        self.trusts_names: bool = False
        self.is_on_network: bool = False  # some listener is not local
