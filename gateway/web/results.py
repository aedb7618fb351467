"""The result of a save, which the visitor's next page shows with its Undo button."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple, final

from gateway.manage.draft import Change

KEPT_MAX: Final = 100  # a browser fetches its result at once, but a program may never do so


class Result(NamedTuple):
    done: str
    change: Change
    notes: Sequence[Any] = ()  # the Notes and Links of the form
    links: Sequence[Any] = ()


@final
class Results:
    def __init__(self) -> None:
        self._by_session: dict[str, Result] = {}

    def keep(self, session: str, result: Result) -> None:
        self._by_session[session] = result
        if len(self._by_session) > KEPT_MAX:
            del self._by_session[next(iter(self._by_session))]

    def take(self, session: str) -> Result | None:
        return self._by_session.pop(session, None)
