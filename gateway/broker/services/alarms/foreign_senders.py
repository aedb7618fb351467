"""Name the devices whose messages are kept because they were sent as another machine."""

from collections.abc import Iterable, Iterator
from typing import Final

from gateway.common.base.wording import first_few
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.sources import ForeignSender
from gateway.common.util.units import count

_NAMED_MAX: Final = 3


def found(senders: Iterable[ForeignSender]) -> Iterator[Found]:
    for sender in senders:
        if claims := sender["claims"]:
            yield catalogue.FOREIGN_SENDER.found(
                sender["login"],
                other=first_few(sorted(set(claims.values())), _NAMED_MAX),
                topic=first_few(sorted(claims), _NAMED_MAX),
                messages=count(sender["messages"]),
            )
