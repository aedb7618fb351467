"""Name the logins that publish on other machines' topics, whether their messages are refused or passed on."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from gateway.broker.machines.records import Records
from gateway.broker.machines.sources import topics_text
from gateway.common.base.wording import first_few
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, Problem
from gateway.common.status.sources import ForeignSender, Visit
from gateway.common.util.units import count

_NAMED_MAX: Final = 3
_CLAIMS_MAX: Final = 100  # that a problem lists, for the pages of their machines


def refused(senders: Iterable[ForeignSender]) -> Iterator[Found]:
    for sender in senders:
        if claims := sender["claims"]:
            topic, messages = first_few(sorted(claims), _NAMED_MAX), count(sender["messages"])
            yield _found(catalogue.FOREIGN_SENDER, sender["login"], claims, topic=topic, messages=messages)


def passed_on(visits: Iterable[Visit], records: Callable[[], Records]) -> Iterator[Found]:
    by_sender: dict[str, dict[str, str]] = {}
    for visit in visits:
        if not visit["is_allowed"]:
            by_sender.setdefault(visit["login"], {})[visit["topic"]] = records().title_of_login(visit["owner"])
    for login, claims in by_sender.items():
        yield _found(catalogue.SECOND_SENDER, login, claims, topic=topics_text(sorted(claims), _NAMED_MAX))


def _found(problem: Problem, login: str, claims: Mapping[str, str], **fields: str) -> Found:
    """``claims`` has the machine of each filter."""
    other = first_few(sorted(set(claims.values())), _NAMED_MAX)
    return problem.found(login, other=other, claims=dict(sorted(claims.items())[:_CLAIMS_MAX]), **fields)
