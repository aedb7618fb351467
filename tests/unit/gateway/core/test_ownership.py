"""Only the owner of a piece of state changes its fields; other modules read them and call its methods."""

import ast
import re
from pathlib import Path

import pytest

GATEWAY = Path(__file__).parents[4] / "gateway"
OWNERS = {
    "inflight.py": r"\.inflight\.\w+|\.counted",
    "packet_ids.py": r"\.packet_ids\.\w+",
    "session_queue.py": r"\.queue\.\w+|\.qos0|\.qos12",
    "read_gate.py": r"\.gate\.\w+",
    "message_log.py": r"\.log\.\w+",
    "store_health.py": r"\.health\.\w+",
}
MUTATORS = {"append", "appendleft", "clear", "insert", "pop", "popitem", "popleft", "remove", "setdefault", "update"}


def changed_by(node: ast.AST) -> ast.AST | None:
    if isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load):
        return node if isinstance(node, ast.Attribute) else node.value
    return node.value if isinstance(node, ast.Attribute) and node.attr in MUTATORS else None


def violations(source: str, module: str) -> list[str]:
    """Find changes to owned fields, also through a local alias (but not through a parameter)."""
    owned = "|".join(pattern for owner, pattern in OWNERS.items() if owner != module)
    found = []
    for function in ast.walk(ast.parse(source)):
        if isinstance(function, ast.FunctionDef):
            nodes = list(ast.walk(function))
            aliases = {ast.unparse(n.targets[0]): ast.unparse(n.value) for n in nodes if isinstance(n, ast.Assign)}
            for target in filter(None, map(changed_by, nodes)):
                name, dot, rest = ast.unparse(target).partition(".")
                path = aliases.get(name, name) + dot + rest
                if re.search(f"({owned})$", path) and not re.fullmatch(r"self\.\w+", path):
                    found.append(path)
    return found


def test_only_owners_change_their_fields() -> None:
    for path in [*GATEWAY.glob("core/**/*.py"), *GATEWAY.glob("net/*.py")]:
        assert violations(path.read_text(), path.name) == [], path


@pytest.mark.parametrize(
    "code", ["s.inflight.used -= 1", "del s.inflight.by_id[1]", "r.qos0.clear()", "x = core.log; x.deferred.popleft()"]
)
def test_a_foreign_change_is_found(code: str) -> None:
    assert violations(f"def f(): {code}", "other.py")
