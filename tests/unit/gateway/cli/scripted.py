"""Run commands against a remote gateway whose answers are given, without a network and without waiting."""

import contextlib
import contextvars
import copy
import io
import re
import shlex
import sys
import time
from unittest import mock

import pytest

from gateway.cli.common import logins
from gateway.cli.common.remote import Remote
from gateway.cli.main import main
from gateway.common.status.broker import Status
from tests.support.process.command import Result, reusing_commands
from tests.support.records import whole


class Terminal(io.TextIOWrapper):
    def isatty(self):
        return True


class Scripted:
    """``answers`` has the result of each operation, or an error to raise, or a function of the addressed ``Remote``.

    A tuple has one answer for each call, and its last one repeats. Any other operation fails the test. Keys that
    a result must have are added with empty values.
    """

    def __init__(self, answers=None):
        self.answers = answers or {}
        self.calls = []
        self.saved_logins = []
        self.waited_s = 0

    def run(self, line, typed=None, gateways="line") -> Result:
        """Run a command line. With ``typed``, it runs at a terminal."""
        stream = io.TextIOWrapper if typed is None else Terminal
        out, err = (stream(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
        stdin = stream(io.BytesIO((typed or "").encode()), "utf-8")
        words = ["forebay", "--gateway", gateways, *shlex.split(line)]
        with (
            self.serving(),
            mock.patch.multiple(sys, argv=words, stdin=stdin, stdout=out, stderr=err),
            reusing_commands(),
            pytest.raises(SystemExit) as ended,
        ):
            contextvars.copy_context().run(main)
        return Result(ended.value.code, out.buffer.getvalue().decode(), err.buffer.getvalue().decode())

    @contextlib.contextmanager
    def serving(self):
        """Answer the calls of any ``Remote``, and yield one."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Remote, "call", lambda *args, **keys: self._answer(*args, **keys))
            patch.setattr(logins, "load", lambda name: Remote(f"{name}.local", 8443, "", name=name))
            patch.setattr(logins, "save", self.saved_logins.append)
            patch.setattr(time, "monotonic", lambda: 5000 + self.waited_s)
            patch.setattr(time, "sleep", self._sleep)
            yield logins.load("line")

    def sent(self, operation):
        """Return the arguments of each call of an operation, apart from those that have their defaults."""
        return [arguments for name, arguments in self.calls if name == operation]

    def _sleep(self, seconds):
        self.waited_s += seconds
        assert self.waited_s < 10_000, "the command does not end"

    def _answer(self, remote, operation, /, *args, **keys):
        answer = self.answers[operation.name]
        if keys.get("dry_run") and sys.stdin.isatty() and operation.edits and operation.name != "source_changes.retire":
            return None  # the preview before a question; it finds nothing to ask about
        if type(answer) is tuple:
            answer = answer[min(len(self.sent(operation.name)), len(answer) - 1)]
        arguments = operation.arguments(*args, **keys)
        if "upload" in arguments:
            arguments["upload"] = arguments["upload"].read()
        self.calls.append((operation.name, copy.deepcopy(arguments)))
        if callable(answer):
            answer = answer(remote)
        if isinstance(answer, BaseException):
            raise answer
        return whole(operation.function.__annotations__["return"], copy.deepcopy(answer))


def printed(result: Result) -> list[str]:
    """Return the lines of the output, with | between the cells of a table, and without the first day of 1970."""
    text = result.out.replace("1970-01-01T", "")
    return [re.sub(r" {2,}", "|", line.strip()) for line in text.splitlines() if line.strip()]


def healthy(**changes):
    """Return a status without faults, apart from the changes."""
    return whole(Status, changes)
