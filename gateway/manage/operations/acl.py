"""Publish and subscribe permissions."""

from typing import Final, Literal, TypedDict

from gateway.broker.machines.owners import owners_of
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.auth.tokens import ADMIN
from gateway.common.base.acl import READ, ROLES, WRITE, Acl, Permissions, Rule, filters_of
from gateway.common.base.decoded_topics import sources_of
from gateway.common.base.topics import check_filter, split_share
from gateway.common.errors import UsageError
from gateway.common.problems.problem import argument
from gateway.common.settings.rule_kinds import ACCESS, AclRules
from gateway.common.settings.table import Settings
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation

_KIND: Final = AclRules()


class Verdict(TypedDict):
    allowed: bool
    why: str


@operation("GET", "/acl", ADMIN)
def list_(gateway: Gateway) -> list[dict[str, str | int]]:
    """List the rules from the settings file, from this API (numbered) and from roles."""
    own = Access(gateway.settings.access_file).rules
    rows: list[dict[str, str | int]] = [{"from": "settings", **_KIND.row(rule)} for rule in gateway.settings.acl]
    for realm in gateway.settings.realm:
        rows += [{"from": f"realm {realm.name}", **_KIND.row(rule)} for rule in realm.acl or ()]
    rows += [{"number": number, "from": "acl", **_KIND.row(rule)} for number, rule in enumerate(own, 1)]
    for role, rules in ROLES.items():
        rows += [{"from": "role", **_KIND.row(rule), "role": role} for rule in rules]
    return rows


@operation("POST", "/acl", ADMIN)
def add(
    gateway: Gateway,
    effect: Literal["allow", "deny"],
    access: str,
    topic: str,
    user: str = "",
    client_id: str = "",
    role: str = "",
) -> dict[str, str]:
    """Allow or deny `access` (read, write or readwrite) to a topic filter. Deny rules override allow rules."""
    if access not in ACCESS:
        raise UsageError(f"{access}: expected read, write or readwrite")
    try:
        rule = _KIND.parse_rule(
            {effect: access, "topic": topic, "username": user, "client_id": client_id, "role": role}
        )
    except ValueError:
        raise UsageError(f"{topic}: expected a topic filter without $share") from None
    file = Access(gateway.settings.access_file)
    with file.change():
        was_restricted = _is_restricted(gateway.settings, file, rule)
        if rule not in file.rules:
            file.rules.append(rule)
    gateway.reload_users()
    # Rules select by the stored role, and admins and viewers are stored under other names.
    members = [name for name in file.roles if file.role_of(name) == role]
    if any(file.roles[name] != role for name in members):
        gateway.warn(f"this rule does not apply to users with the built-in role {role}; name them with --user")
    elif not rule.allow and not was_restricted and _is_restricted(gateway.settings, file, rule):
        # Not --client-id, because any user can choose any id.
        who = f"--role {argument(role)}" if role and not user else f"--user {argument(user or 'USER')}"
        gateway.warn(
            "a client with only deny rules and no role may do nothing; "
            f"if no rule allows what it needs: forebay acl allow readwrite FILTER {who}"
        )
    return _KIND.row(rule)


@operation("DELETE", "/acl", ADMIN)
def remove(gateway: Gateway, number: int) -> dict[str, str]:
    """Remove a rule by its number in the list, and return it."""
    file = Access(gateway.settings.access_file)
    with file.change():
        if not 1 <= number <= len(file.rules):
            raise UsageError(f"{number}: expected the number of a rule in forebay acl list")
        rule = file.rules.pop(number - 1)
    gateway.reload_users()
    return _KIND.row(rule)


@operation("GET", "/acl/check", ADMIN)
def check(gateway: Gateway, access: str, topic: str, user: str = "", client_id: str = "", realm: str = "") -> Verdict:
    """Check whether a client may read a filter or write a topic, and name the deciding rule."""
    settings = gateway.settings
    if access not in ("read", "write"):
        raise UsageError(f"{access}: expected read or write")
    try:
        share, plain = split_share(topic)
    except ValueError:
        share = plain = ""
    if not check_filter(plain, 0) or (access == "write" and (share or "+" in plain or "#" in plain)):
        raise UsageError(f"{topic}: expected {'a topic' if access == 'write' else 'a topic filter'}")
    file = Access(settings.access_file)
    acl = _acl_of(settings, file, realm)
    rights = None if acl is None else acl.of(user, client_id)
    rules = [] if acl is None else acl.rules_of(user, client_id)
    note = ""
    if acl is not None and _is_unverified(settings, realm, is_restricted=rights is not None):
        rights = acl.of_unverified(user, client_id)
        if (unverified := acl.rules_of_unverified(user, client_id)) != rules:
            rules, note = unverified, "; no password is checked, so the limits of anonymous clients apply"
    if user in file.removed and user not in Passwords(settings.passwords).names():
        return {"allowed": False, "why": "the user was removed"}
    if why := _decoded_refusal(settings.limits().decoded_prefix, rights, access, plain, share != ""):
        return {"allowed": False, "why": why}
    if acl is None or rights is None:
        return {"allowed": True, "why": "no rule applies to this client"}
    may = rights.may_write(plain) if access == "write" else rights.may_subscribe(plain, share != "")
    if may and (why := _of_another_machine(settings, file, rights, access, plain)):
        return {"allowed": False, "why": why}
    why = _why(rules, user, client_id, ACCESS[access], plain, share != "", may)
    if not may and access == "read" and not share and settings.acl_wide_subscriptions:
        why += "; a subscription is granted, but receives only the allowed topics"
    return {"allowed": may, "why": why if may else why + note}


def _of_another_machine(settings: Settings, file: Access, rights: Permissions, access: str, topic: str) -> str:
    """Say which machine's topic a device may not write, or return "". Only the broker knows which nodes are online."""
    if access != "write":
        return ""
    claim = owners_of(settings, set(Passwords(settings.passwords).names()), file.roles).refusing(rights, topic)
    return "" if claim is None else f"{claim.filter} belongs to {claim.machine}, so its messages are refused and kept"


def _is_restricted(settings: Settings, file: Access, rule: Rule) -> bool:
    """Tell whether any rule or role applies to the client that ``rule`` names. A pattern serves as its own example."""
    acl = file.acl(settings.acl)
    return acl is not None and acl.of(rule.username, rule.client_id) is not None


def _is_unverified(settings: Settings, realm: str, is_restricted: bool) -> bool:
    """Tell whether the broker can neither check nor trust a user name. A certificate is assumed where one counts."""
    row = next((row for row in settings.realm if row.name == realm), None)
    certificate_user = (row.certificate_user if row else None) or settings.tls_certificate_user
    if settings.tls_client_ca is not None and certificate_user != "off":
        return False
    if row is not None and row.has_other_users(settings.passwords):
        return row.check_passwords is False and not is_restricted
    return not settings.passwords.exists()


def _acl_of(settings: Settings, file: Access, realm: str) -> Acl | None:
    if not realm:
        return file.acl(settings.acl)
    row = next((row for row in settings.realm if row.name == realm), None)
    if row is None:
        raise UsageError(f"{realm}: expected the name of a [[realm]]")
    rules = settings.acl if row.acl is None else row.acl
    return file.acl_for_others(rules) if row.has_other_users(settings.passwords) else file.acl(rules)


def _decoded_refusal(prefix: str, rights: Permissions | None, access: str, topic: str, shared: bool) -> str:
    """Return why a client may not access a decoded Sparkplug topic, regardless of that topic's own ACL rules; "" if
    nothing forbids it.
    """
    if prefix and access == "write" and topic.startswith(prefix + "/"):
        return "only the gateway publishes decoded topics"
    if prefix and access == "read" and rights is not None and (shared or not {"+", "#"} & set(topic)):
        for source in sources_of(prefix, topic):
            if not rights.may_subscribe(source, shared):
                return f"it is decoded from {source}, which this client may not read"
    return ""


def _why(rules: list[Rule], user: str, client_id: str, access: int, topic: str, shared: bool, may: bool) -> str:
    """Describe the deciding rule."""
    for rule in rules:
        if rule.allow == may and rule.access & access and filters_of(rule, user, client_id):
            all_else = [] if may else [Rule(True, READ | WRITE, topic)]
            rights = Permissions(user, client_id, [*all_else, rule])
            decides = rights.may_write(topic) if access == WRITE else rights.may_subscribe(topic, shared)
            if decides == may:
                return _KIND.show_one(rule)
    return "no rule allows it"
