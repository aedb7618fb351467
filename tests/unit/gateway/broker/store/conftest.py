"""Fixtures that open stores, and close any that a test leaves open."""

import errno
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.journal import Journal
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

    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(Journal, "open", refuse)


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """The data folder of a stopped gateway."""
    opened = Opened(tmp_path / "data" / DATABASE)
    opened.close()
    (tmp_path / "data" / "passwd").write_text("someone:hash\n")
    return tmp_path / "data"
