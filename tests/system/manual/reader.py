"""Follow a page of the manual: run its commands and queries, and compare what they print with what the page shows.

- A fenced ``sh`` block has commands, and a fenced ``sql`` block a query. An indented block is not run.
- A ``text`` block after either one, with only prose in between, shows its output. Times and counts may differ, and
  ``...`` stands for any text. In the result of a query, only the times may differ.
- A line ``<!-- test: EVENT -->`` makes something happen in the plant, as a test's ``events`` define.
"""

import contextlib
import io
import os
import re
import shlex
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import psycopg
from rich.console import Console
from typer.main import get_command

from gateway.cli import fleet
from gateway.cli.main import app, main
from tests.support.process.command import pass_on_interrupt, reusing_commands
from tests.support.process.harness import REPO

WAIT_S = 150
# These commands change nothing, so they are repeated until the gateway has caught up with the page.
LOOKS = re.compile(
    r"forebay (--gateway \S+ )?"
    r"(status|report(?! --acknowledge)|alarms|doctor|config diff|history (show|values)|"
    r"\w+ (list|show|nodes|peek|ladder))\b"
)
PARTS = re.compile(
    r"(?ms)^ *<!-- test: (?P<event>[^\n]+) -->$|^(?P<indent> *)```(?P<kind>\w*)\n(?P<body>.*?)^ *```$|^#"
)
TIME = r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d(:\d\d)?)?"
AMOUNT = r"-?\d[\d,.]*(e-?\d+)?( ?(ms|s|min|h|d|minutes?|hours?|days?|years?|B|[kKMGT]i?B)\b)?"


class Step(NamedTuple):
    kind: str  # event, sh or sql
    text: str
    shown: str | None = None


def steps_of(page: str) -> list[Step]:
    steps, awaits_output = [], False
    for part in PARTS.finditer((REPO / page).read_text()):
        body = re.sub(rf"(?m)^{part['indent']}", "", part["body"] or "")
        if part["event"]:
            steps.append(Step("event", part["event"]))
        elif part["kind"] in ("sh", "sql"):
            steps.append(Step(part["kind"], body.replace("\\\n", "")))
        elif part["kind"] == "text" and awaits_output:
            steps[-1] = steps[-1]._replace(shown=body)
        awaits_output = part["kind"] in ("sh", "sql")
    return steps


def comparable(text: str, with_counts: bool) -> str:
    text = re.sub(TIME, "TIME", text)
    if not with_counts:
        text = re.sub(r"password [\w-]{24}(?![\w-])", "password SECRET", text)
        text = re.sub(r"(?<![\w/.])" + AMOUNT, "N", text)
        text = re.sub(r"N( N)+", "N", text)
    return re.sub(r"\s+", " ", text).strip()


def agrees(shown: str, printed: str, with_counts: bool = False) -> bool:
    pieces = (re.escape(piece.strip()) for piece in comparable(shown, with_counts).split("..."))
    return re.fullmatch(".*".join(pieces), comparable(printed, with_counts)) is not None


class Terminal(io.TextIOWrapper):
    def isatty(self) -> bool:
        return True


class Reader:
    """``places`` maps the page's addresses to those of the test. ``stand_ins`` do the work of other programs."""

    def __init__(self, database, places: dict[str, str]) -> None:
        self.database = database
        self.places = places
        self.options: list[str] = []  # that select the gateway
        self.events: dict[str, Callable[[], object]] = {}
        self.stand_ins: dict[str, Callable[[], object]] = {}
        self.differences: list[str] = []
        self.passwords: dict[str, str] = {}  # that commands have generated
        self.printed = ""

    def follow(self, page: str) -> None:
        steps = steps_of(page)
        assert steps, f"{page} has nothing to run"
        for step in steps:
            if step.kind == "event":
                self.events[step.text]()
            elif not self._is_as_shown(step):
                self.differences.append(f"{page} shows other output for:\n{step.text}It prints:\n{self.printed}")

    def _is_as_shown(self, step: Step) -> bool:
        is_query = step.kind == "sql"
        may_repeat = step.text.startswith(("SELECT", "WITH")) or all(map(LOOKS.match, step.text.splitlines()))
        end = time.monotonic() + WAIT_S
        while True:
            self.printed = self.query(step.text) if is_query else "".join(map(self.run, step.text.splitlines()))
            if step.shown is None or agrees(step.shown, self.printed, with_counts=is_query):
                return True
            if not may_repeat or time.monotonic() > end:
                return False
            time.sleep(1)

    def query(self, text: str) -> str:
        try:
            with self.database.connect() as connection:
                cursor = connection.execute(text)
                rows = [[column.name for column in cursor.description], *cursor.fetchall()]
        except psycopg.errors.UndefinedTable as error:  # the first value creates it
            return str(error)
        cells = [list(map(_as_in_psql, row)) for row in rows]
        widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
        return "".join(" | ".join(map(str.ljust, row, widths, strict=True)).rstrip() + "\n" for row in cells)

    def run(self, line: str) -> str:
        """Run one line, and return what it prints, with the page's addresses."""
        if line in self.stand_ins:
            self.stand_ins[line]()
            return ""
        program, *words = shlex.split(_replaced(line, self.places), comments=True)
        file = words[-1] if words[-2:-1] == [">"] else None
        if program == "echo" and file:
            Path(file).write_text(words[0] + "\n")
            return ""
        assert program == "forebay", f"no stand-in for: {line}"
        words = words[:-2] if file else words
        command = _command(words)
        names = {name for parameter in command.params for name in parameter.opts}
        is_for_this_computer = words[0] == "login"
        words = [*([] if is_for_this_computer else self.options), *words, *(["--yes"] if "--yes" in names else [])]
        user = words[words.index("--user") + 1] if "--user" in words else ""
        typed = {"FOREBAY_PASSWORD": self.passwords[user]} if user in self.passwords else {}
        with mock.patch.dict(os.environ, typed):
            code, out, everything = _forebay(words)
        self.passwords.update(re.findall(r"(?m)^(\w+): .*, password (\S+) \(shown only once", out))
        is_verdict = LOOKS.match(line) and code in (1, 4)
        assert code == 0 or is_verdict, f"{line}\nends with {code}:\n{everything}"
        if file:
            Path(file).write_text(out)
            everything = everything.replace(out, "")
        return _replaced(everything, {own: shown for shown, own in self.places.items()})


def _as_in_psql(cell: object) -> str:
    if isinstance(cell, bool):
        return "t" if cell else "f"
    return "" if cell is None else str(cell)


def _replaced(text: str, table: dict[str, str]) -> str:
    longest_first = sorted(table, key=len, reverse=True)
    return re.sub("|".join(map(re.escape, longest_first)), lambda found: table[found[0]], text)


def _command(words: list[str]):
    command, rest = get_command(app), fleet.split(words)[1]
    with reusing_commands():
        while hasattr(command, "get_command"):
            command = command.get_command(None, rest.pop(0))
    return command


class _Recorder(io.BytesIO):
    def __init__(self, screen: io.BytesIO) -> None:
        super().__init__()
        self._screen = screen

    def write(self, data) -> int:
        self._screen.write(data)
        return super().write(data)


def _forebay(words: list[str]) -> tuple[int, str, str]:
    """Run the command in this process, as at a terminal. Return its exit code, its stdout, and all that it prints."""
    screen = io.BytesIO()
    out = Terminal(_Recorder(screen), "utf-8", write_through=True)
    err = io.TextIOWrapper(_Recorder(screen), "utf-8", write_through=True)
    code = 0
    with (
        reusing_commands(),
        mock.patch.multiple(sys, argv=["forebay", *words], stdin=io.TextIOWrapper(io.BytesIO())),
        mock.patch.object(Console, "is_terminal", False),  # no colours and no progress bars
        contextlib.redirect_stdout(out),
        contextlib.redirect_stderr(err),
    ):
        try:
            main()
        except SystemExit as ended:
            code = ended.code
    pass_on_interrupt(code)
    return code, out.buffer.getvalue().decode(), screen.getvalue().decode()
