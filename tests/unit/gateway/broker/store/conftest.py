"""Fixtures that open stores, and close any that a test leaves open."""

import errno
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.broker.store.db.connection import DATABASE
from tests.unit.gateway.broker.store.opened import Opened


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "data" / "forebay.db"


@pytest.fixture
def opened(path: Path) -> Iterator[Callable[..., Opened]]:
    """Opens the database at ``path``; closes whatever is still open at the end."""
    all_of_them: list[Opened] = []

    def open_it(**options: Any) -> Opened:
        one = Opened(path, **options)
        all_of_them.append(one)
        return one

    yield open_it
    for one in all_of_them:
        one.close()


@pytest.fixture
def direct_commits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave no room for the journal, so that each commit goes straight to SQLite."""
    real_open = os.open

    def refuse_journal(file: Any, flags: int, *rest: Any, **options: Any) -> int:
        if str(file).endswith(".journal") and flags & os.O_CREAT:
            raise OSError(errno.ENOSPC, "No space left on device")
        return real_open(file, flags, *rest, **options)

    monkeypatch.setattr(os, "open", refuse_journal)  # compiled code calls its own methods directly


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """The data folder of a stopped gateway."""
    opened = Opened(tmp_path / "data" / DATABASE)
    opened.close()
    (tmp_path / "data" / "passwd").write_text("someone:hash\n")
    return tmp_path / "data"
