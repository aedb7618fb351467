"""Terminal output: escaping, prompts, errors and progress bars."""

import io
import json
import re
import sys
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Annotated

import typer
lazy from rich.console import Console, RenderableType
lazy from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn
lazy from rich.table import Column, Table

from gateway.common.errors import UsageError
from gateway.common.util.safe_csv import utc_text

_NOT_ASCII = re.compile(r"[^\x00-\x7e]")
_PIPE_COLUMNS = 1000
_prints_json: ContextVar[bool] = ContextVar("prints_json", default=False)

JsonOption = Annotated[bool, typer.Option("--json", help="Print the result as JSON.")]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]


def use_utf8() -> None:
    """Write UTF-8 into files and pipes. Python would use the locale's encoding, which on Windows is a code page."""
    for stream in (sys.stdout, sys.stderr):
        # A Windows console takes UTF-8 already, but NUL passes for a terminal too.
        if isinstance(stream, io.TextIOWrapper) and (sys.platform == "win32" or not stream.isatty()):
            stream.reconfigure(encoding="utf-8", errors=stream.errors)


def stdout() -> Console:
    """Return a console for tables. Rows are not wrapped in a pipe or file, so that grep works."""
    return Console(highlight=False, markup=False, emoji=False, width=None if sys.stdout.isatty() else _PIPE_COLUMNS)


def table(
    headings: Sequence[str] | None, rows: Iterable[Iterable[object]], right: Container[str] = ()
) -> RenderableType:
    """Lay out rows, with control characters escaped. ``right`` names the columns to align right.

    Without headings, each row is a name and its value.
    """
    columns = [
        Column(heading, justify="right" if heading in right else "left", overflow="fold") for heading in headings or ()
    ]
    columns = columns or [Column(style="bold"), Column(overflow="fold")]
    made = Table(*columns, show_header=bool(headings), box=None, pad_edge=False)
    for row in rows:
        made.add_row(*(shown(str(cell)) for cell in row))
    return made


def plain_rows(rows: Sequence[tuple[str, str]]) -> str:
    """Lay out names and their values as ``table`` does, for a pipe or a file. That saves loading its library."""
    names = [shown(name) for name, _ in rows]
    width = max(map(len, names), default=0)
    return "\n".join(f"{name:{width}}  {shown(text)}".rstrip() for name, (_, text) in zip(names, rows, strict=True))


def time_of(ms: int | None) -> str:
    """Format a timestamp in UTC, or as a number if it is out of range."""
    return utc_text(ms) or "no time"


def shown(text: str) -> str:
    """Escape terminal control characters."""
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in text)


def json_text(value: object, indent: int | None = None) -> str:
    """Return readable JSON in which every character that a terminal would act on is escaped."""
    text = json.dumps(value, indent=indent, ensure_ascii=False, default=str)
    return _NOT_ASCII.sub(lambda found: found[0] if found[0].isprintable() else json.dumps(found[0])[1:-1], text)


def say(as_json: bool, line: str, /, **facts: object) -> None:
    """Print a command's result as a line of text or a JSON object."""
    typer.echo(json_text(facts) if as_json else line)


def print_error(line: str) -> None:
    """Print an error or a warning as one escaped line on stderr."""
    typer.echo(f"forebay: {shown(line)}", err=True)


def print_note(line: str, prefix: str = "forebay: ") -> None:
    """Print a line on stderr that needs no action, such as progress or the name of a file."""
    if wants_notes():
        typer.echo(prefix + shown(line), err=True)


def wants_notes() -> bool:
    """A script that asks for JSON gets only warnings on stderr, because cron mails whatever is written there."""
    return not _prints_json.get() or sys.stderr.isatty()


@contextmanager
def printing_json(is_json: bool) -> Iterator[None]:
    """Tell ``print_note`` whether the command in this block has ``--json``."""
    token = _prints_json.set(is_json)
    try:
        yield
    finally:
        _prints_json.reset(token)


def answer(question: str, instead: str) -> str:
    """Prompt on stderr and read a line. ``instead`` names the option that skips the prompt.

    Raises typer.Abort on Ctrl-C and UsageError if there is no input.
    """
    is_seen = sys.stdin is not None and sys.stdin.isatty()
    if is_seen:
        typer.echo(f"{shown(question)} ", err=True, nl=False)
    try:
        line = "" if sys.stdin is None else sys.stdin.readline()
    except UnicodeDecodeError:
        return ""
    except KeyboardInterrupt:
        raise typer.Abort from None
    if line:
        return line.strip()
    if is_seen:
        raise EOFError  # Ctrl-D: stopped, like Ctrl-C
    raise UsageError(f"cannot ask for confirmation without input: expected {instead}")


def confirm(question: str) -> None:
    """Ask for confirmation. Raises typer.Abort unless the answer is yes, and UsageError if there is no input."""
    if answer(f"{question} [y/N]", "--yes").lower() not in ("y", "yes"):
        raise typer.Abort


@contextmanager
def bar(title: str, wanted: bool = True) -> Iterator[Callable[[float, str], None]]:
    """Show a progress bar if stderr is a terminal. Yields a callback that takes a percentage and a note."""
    console = Console(stderr=True)
    hidden = not (wanted and console.is_terminal)
    with Progress(
        TextColumn("{task.description}"),
        BarColumn(),
        TextColumn("{task.percentage:3.0f} %"),
        TimeRemainingColumn(),
        TextColumn("{task.fields[note]}"),
        console=console,
        transient=True,
        disable=hidden,
    ) as progress:
        task = progress.add_task(title, total=100, note="")
        yield lambda percent, note: progress.update(task, completed=percent, note=note)
