"""Backups of a small gateway, and helpers that modify them."""

import sqlite3
import tarfile
from collections.abc import Callable
from io import BytesIO
from pathlib import Path

from gateway.broker_access.backup import Manifest, take


def quiet(done: int, total: int) -> None:
    assert 0 <= done <= total


def taken(data: Path, target: Path) -> Manifest:
    return take(data, {data / "passwd": data / "passwd"}, target, "1.2.3", "2026-01-01T00:00:00Z", quiet)


def with_meta(database: Path, key: str, value: object) -> None:
    with sqlite3.connect(database) as connection:
        connection.execute("INSERT OR REPLACE INTO meta (key, value) VALUES (?, ?)", (key, value))
    connection.close()


def with_manifest(target: Path, edit: Callable[[str], str]) -> None:
    """Change the text of a backup's manifest."""
    with tarfile.open(target) as tar:
        entries = [(entry, found.read()) for entry in tar if (found := tar.extractfile(entry)) is not None]
    with tarfile.open(target, "w") as tar:
        for entry, content in entries:
            text = edit(content.decode()).encode() if entry.name == "manifest.json" else content
            entry.size = len(text)
            tar.addfile(entry, BytesIO(text))
