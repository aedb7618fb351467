"""No modules under gateway/ import each other, not even inside functions or for type checking."""

import ast
from collections.abc import Iterator
from graphlib import TopologicalSorter
from pathlib import Path

ROOT = Path(__file__).parents[2]


def imported(node: ast.AST, modules: dict[str, Path]) -> Iterator[str]:
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        assert node.module and not node.level, "relative import"
        for alias in node.names:
            name = f"{node.module}.{alias.name}"
            yield name if name in modules else node.module
    else:
        for child in ast.iter_child_nodes(node):
            yield from imported(child, modules)


def test_no_run_time_import_cycle() -> None:
    modules = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
        for path in ROOT.glob("gateway/**/*.py")
    }
    graph = {name: set(imported(ast.parse(path.read_text()), modules)) for name, path in modules.items()}
    assert "gateway.core.timers" in graph["gateway.core.router"]
    TopologicalSorter(graph).prepare()  # raises CycleError, which names the cycle
