"""Durations are formatted in the unit that their names state: ``eta_s`` is in seconds, ``oldest_ms`` in ms."""

import ast
import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
SECONDS = re.compile(r"(_s|_S|\bseconds)\b")
MILLISECONDS = re.compile(r"_(ms|MS)\b")
TAKES_SECONDS = {"span": False, "in_one_unit": True}


def formatted_durations(source):
    """Yield the text of each call's argument, and whether its function takes seconds."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in TAKES_SECONDS:
            yield ast.unparse(node.args[0]), TAKES_SECONDS[node.func.id]


def test_a_duration_is_converted_exactly_if_it_has_the_other_unit():
    checked = 0
    for path in (ROOT / "gateway").rglob("*.py"):
        source = path.read_text()
        if "util.units import" not in source:
            continue
        for argument, takes_seconds in formatted_durations(source):
            same, other = (SECONDS, MILLISECONDS) if takes_seconds else (MILLISECONDS, SECONDS)
            if same.search(argument) or other.search(argument):
                assert ("1000" in argument) == bool(other.search(argument)), f"{path}: {argument}"
                checked += 1
    assert checked > 50
