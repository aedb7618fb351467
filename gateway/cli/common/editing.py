"""What each command that edits settings has: ``--dry-run``, a question when it matters, and the change in words."""

import dataclasses
import functools
import sys
from collections.abc import Callable, Iterator
from typing import Annotated, Any, Concatenate, final

import typer

from gateway.cli.common.command import Command, Invocation, with_options
from gateway.cli.common.row_lines import row_lines
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import YesOption, confirm, print_error, print_note, shown
from gateway.common.changes.wording import ROWS_STAY_DELETED
from gateway.common.errors import UsageError
from gateway.manage.draft import Change
from gateway.manage.operation import DRY_RUN, IF_DIGEST, Operation

DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Show the changes without saving them.")]


@final
@dataclasses.dataclass
class Editing(Invocation):
    """With ``--dry-run``, the command ends at its first operation that edits, unless it passes ``dry_run`` itself."""

    dry_run: DryRunOption = False
    yes: YesOption = False

    def __post_init__(self) -> None:
        self.change: Change | None = None
        self._untold: list[str] = []  # what is still to be said of it
        self._warned: set[str] = set()

    def call[**P, R](self, operation: Operation[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        if not operation.edits:
            if self.dry_run and operation.audited:
                raise UsageError(f"--dry-run: {operation.name} has no preview; nothing was changed")
            return super().call(operation, *args, **kwargs)
        arguments = operation.arguments(*args, **kwargs)
        if arguments.get(DRY_RUN):
            result: R = self._run(operation, arguments)
            self._untold = list(_foreseen(self.change)) if self.dry_run else []
            return result
        if self.dry_run:
            self._run(operation, arguments | {DRY_RUN: True})
            lines = (
                [*_foreseen(self.change), "Nothing was saved."] if self.change else ["The settings would not change."]
            )
            self.say("\n".join(map(shown, lines)), dry_run=True)
            raise typer.Exit
        agreed = self._agreed(operation, arguments)
        result = self._run(operation, arguments | ({IF_DIGEST: agreed["digest"]} if agreed else {}))
        self._untold = list(_outcome(self.change, agreed)) if self.change else []
        return result

    def say(self, line: str, /, **facts: object) -> None:
        """Print the result, followed by the change."""
        text = "\n".join([line, *(f"  {shown(told)}" for told in self._untold)])
        super().say(text, **(facts | {"change": self.change} if self.change else facts))
        if not self.as_json:
            self._untold = []

    def tell(self) -> None:
        """Print the change as the command's result."""
        for line in self._untold:
            typer.echo(shown(line))
        self._untold = []

    def finish(self) -> None:
        """Tell the change on stderr if stdout is for a program.

        A script hears of it only if it affects the data. With ``--json``, the result has the change instead.
        """
        matters = self.change is not None and (self.change["effects"] or self.change["not_returned"])
        for line in self._untold if matters or _is_at_terminal() else ():
            print_note(line, prefix="")

    def printed_json(self, result: object) -> bool:
        if isinstance(result, dict) and self.change is not None:
            result = {**result, "change": self.change}
        return super().printed_json(result)

    def _agreed(self, operation: Operation[Any, Any], arguments: dict[str, Any]) -> Change | None:
        """Ask a person at a terminal before a change that affects the data, and return its preview."""
        if self.yes or self.as_json or not _is_at_terminal():
            return None
        try:
            self._run(operation, arguments | {DRY_RUN: True})
        except UsageError:  # the change itself will report the error
            return None
        if self.change is None or not self.change["effects"]:
            return None
        for line in _foreseen(self.change):
            typer.echo(shown(line), err=True)
        confirm("Apply?")
        return self.change

    def _run(self, operation: Operation[..., Any], arguments: dict[str, Any]) -> Any:
        self.change = None
        return self.gateway.observed(self._warn_once, self._note).call(operation, **arguments)

    def _note(self, change: Change) -> None:
        self.change = change

    def _warn_once(self, line: str) -> None:
        if line not in self._warned:
            self._warned.add(line)
            print_error(line)


def edit_command[**P](
    app: typer.Typer | None = None, name: str | None = None
) -> Callable[[Callable[Concatenate[Editing, P], None]], Command]:
    """Like ``command``, for a command that edits the settings."""

    def declare(function: Callable[Concatenate[Editing, P], None]) -> Command:
        @functools.wraps(function)
        def run(cli: Editing, /, *args: P.args, **kwargs: P.kwargs) -> None:
            try:
                function(cli, *args, **kwargs)
            finally:
                cli.finish()

        declared = with_options(Editing)(run)
        return declared if app is None else app.command(name)(declared)

    return declare


def _is_at_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty()


def _foreseen(change: Change | None) -> Iterator[str]:
    if change is not None:
        yield from (*change["lines"], *row_lines(change), *change["effects"], *change["not_returned"])
        yield from (f"After an undo: {line}" for line in change["lasting"])


def _outcome(change: Change, preview: Change | None) -> Iterator[str]:
    if preview is None:
        yield from (*change["lines"], *row_lines(change), *change["effects"], *change["not_returned"])
    else:
        yield from (line for line in change["not_returned"] if line not in preview["not_returned"])
    if change["number"] is not None:
        yield for_target(f"To take this back: forebay undo {change['number']}")
        if ROWS_STAY_DELETED in change["lasting"]:  # the hint alone would promise too much
            yield f"After an undo: {ROWS_STAY_DELETED}"
