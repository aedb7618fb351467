"""A table with one row per gateway."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NotRequired, TypedDict
lazy from concurrent.futures import ThreadPoolExecutor

import typer
lazy from rich.console import RenderableType

from gateway.cli.common.terminal import table
from gateway.cli.common.watch import show
from gateway.cli.fleet import Member
from gateway.manage.errors import failure_of

_AT_ONCE: Final = 16


class Outcome[T](TypedDict):
    """The result of one gateway's part of a command."""

    exit_code: int
    result: T | None  # None after an error
    error: NotRequired[str]


def outcome[T](action: Callable[[], T]) -> Outcome[T]:
    """Run one gateway's part of a command. An expected failure becomes its ``error``."""
    try:
        return {"exit_code": 0, "result": action()}
    except Exception as error:
        if (failure := failure_of(error)) is None:
            raise
        return {"exit_code": failure.exit_code, "result": None, "error": failure.message}


def ask_all[T](members: Sequence[Member], ask: Callable[[Member], T]) -> dict[str, Outcome[T]]:
    """Return each gateway's outcome by name. They are asked in parallel, so that timeouts do not add up."""
    if len(members) == 1:
        return {members[0].name: outcome(lambda: ask(members[0]))}
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        return dict(pool.map(lambda member: (member.name, outcome(lambda: ask(member))), members))


def summarize[T](
    members: Sequence[Member],
    ask: Callable[[Member], T],
    columns: Mapping[str, Callable[[T], str]],
    as_json: bool,
    every_s: float = 0,
    exit_code: Callable[[T], int] = lambda result: 0,
) -> None:
    """Print a row for each gateway, and exit with the highest exit code. ``columns`` make the cells from the result of
    ``ask``. A gateway that fails has its error in the last column.
    """
    outcomes: dict[str, Outcome[T]] = {}

    def refresh() -> object:
        outcomes.update(ask_all(members, ask))
        for outcome in outcomes.values():
            if outcome["result"] is not None:
                outcome["exit_code"] = exit_code(outcome["result"])
        return outcomes

    def draw(_: object) -> RenderableType:
        rows = []
        for name, outcome in outcomes.items():
            if outcome["result"] is None:
                rows.append([name, *"-" * (len(columns) - 1), f"failed: {outcome['error']}"])
            else:
                rows.append([name, *(cell(outcome["result"]) for cell in columns.values())])
        return table(("gateway", *columns), rows)

    show(refresh, draw, as_json, every_s)
    raise typer.Exit(max(outcome["exit_code"] for outcome in outcomes.values()))
