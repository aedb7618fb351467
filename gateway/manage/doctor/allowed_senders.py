"""List the devices that may publish for other machines, so that the owner can check that each is meant to."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from gateway.common.auth.policy import Access
from gateway.common.base.acl import is_sender_rule
from gateway.common.base.wording import first_few
from gateway.common.problems.findings import GATEWAY, HERE, NOTE
from gateway.manage.doctor.finding import Finding

_NAMED_MAX: Final = 10


def filters_by_login(access: Access) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for rule in access.rules:
        if is_sender_rule(rule):
            found.setdefault(rule.username, []).append(rule.topic)
    return found


def check(allowed: Mapping[str, Iterable[str]]) -> Iterator[Finding]:
    for login, filters in allowed.items():
        yield Finding(
            "sends_for_others",
            NOTE,
            f"{login} may publish for other machines, on {first_few(list(filters), _NAMED_MAX)}",
            "an admin has allowed that, or the login has published there before the gateway's update",
            "if it is no hub or replacement, find its rules with forebay acl list, and run forebay acl remove NUMBER",
            GATEWAY,
            HERE,
        )
