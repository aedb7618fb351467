"""List the devices that may publish for other machines, so that the owner can check that each is meant to."""

from collections.abc import Iterator
from typing import Final

from gateway.common.auth.policy import Access, AccessError
from gateway.common.base.acl import is_sender_rule
from gateway.common.base.wording import first_few
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.manage.doctor import checks
from gateway.manage.gateway import Gateway

_NAMED_MAX: Final = 10


@checks.costly
def check(gateway: Gateway) -> Iterator[Found]:
    try:
        rules = Access(gateway.settings.access_file).rules
    except AccessError:  # the broker goes on with the rules that it has
        return
    allowed: dict[str, list[str]] = {}
    for rule in filter(is_sender_rule, rules):
        allowed.setdefault(rule.username, []).append(rule.topic)
    for login, filters in allowed.items():
        yield catalogue.SENDS_FOR_OTHERS.found(login, topics=first_few(filters, _NAMED_MAX))
