"""The option ``--out``, which saves what a command prints. Unlike ``>``, it gives UTF-8 in every shell."""

import contextlib
import dataclasses
import functools
import inspect
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, TextIO, final

import typer

from gateway.cli.common.command import Command, set_parameters
from gateway.cli.common.terminal import print_error, print_note
from gateway.common.errors import RefusedError
from gateway.common.util.files import BINARY


@final
@dataclasses.dataclass
class OutOptions:
    out: Annotated[Path | None, typer.Option(metavar="FILE", help="Save the output in this file.")] = None
    force: Annotated[bool, typer.Option("--force", help="With --out: overwrite an existing file.")] = False

    @contextlib.contextmanager
    def redirected(self, is_secret: bool = False) -> Iterator[None]:
        """Send the block's stdout to the file, if one was given. Raises RefusedError.

        The file is opened first, so that a password that is shown only once is not lost. If the block fails before it
        has printed anything, the file stays as it was.
        """
        if self.out is None:
            yield
            return
        is_new = not os.path.lexists(self.out)
        has_succeeded = False
        file = self._open(self.out, 0o600 if is_secret else 0o666)
        try:
            with contextlib.redirect_stdout(file):
                yield
            has_succeeded = True
        finally:
            with file:
                has_result = has_succeeded or file.tell() > 0
                if has_result:
                    file.truncate()
            if is_new and not has_result:
                self.out.unlink()
        print_note(f"{self.out}: written", prefix="")

    def _open(self, path: Path, mode: int) -> TextIO:
        if path.exists() and not path.is_file():
            raise RefusedError(f"{path}: expected a regular file")
        try:
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | BINARY | (0 if self.force else os.O_EXCL), mode)
        except FileExistsError:
            raise RefusedError(f"{path}: already exists; use --force to overwrite") from None
        except OSError as error:
            raise RefusedError(f"{path}: cannot be written: {error.strerror}") from None
        return open(descriptor, "w", encoding="utf-8", newline="")


def with_out(is_secret: bool = False) -> Callable[[Command], Command]:
    """Give a command these options; put it directly below ``@command``. Only its owner can read a new secret file."""

    def decorate(function: Command) -> Command:
        @functools.wraps(function)
        def run(*others: object, out: Path | None = None, force: bool = False, **given: object) -> None:
            if out is not None and out.suffix.lower() in (".xlsx", ".xls", ".ods"):
                print_error(f"{out}: this command writes text, not a workbook. Use another ending, such as .csv")
            with OutOptions(out, force).redirected(is_secret):
                function(*others, **given)

        set_parameters(
            run, [*inspect.signature(function).parameters.values(), *inspect.signature(OutOptions).parameters.values()]
        )
        return run

    return decorate
