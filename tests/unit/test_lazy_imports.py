"""A lazy import fails only at its first use, which may be on a rare path. So each one is tried here."""

import ast
import importlib
from pathlib import Path

from tests.support.process.harness import REPO

ONLY_ON_WINDOWS = {"msvcrt"}


def lazy_names(source: Path) -> list[str]:
    text = source.read_text()
    statements = ast.parse(text).body if "\nlazy " in text else []
    aliases = [alias for statement in statements if getattr(statement, "is_lazy", False) for alias in statement.names]
    return [alias.asname or alias.name.partition(".")[0] for alias in aliases]


def test_every_lazy_import_resolves() -> None:
    tried = 0
    for source in sorted([*REPO.glob("gateway/**/*.py"), *REPO.glob("sparkplug/**/*.py")]):
        module = ".".join(source.relative_to(REPO).with_suffix("").parts).removesuffix(".__init__")
        for name in set(lazy_names(source)) - ONLY_ON_WINDOWS:
            getattr(importlib.import_module(module), name)
            tried += 1
    assert tried > 300
