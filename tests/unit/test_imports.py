"""Modules under gateway/ have no import cycles at run time. The services have none even in type-checking imports."""

import ast
from collections.abc import Iterator
from graphlib import TopologicalSorter
from pathlib import Path

ROOT = Path(__file__).parents[2]


def imported(node: ast.AST, modules: dict[str, Path], with_types: bool) -> Iterator[str]:
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        assert node.module and not node.level, "relative import"
        for alias in node.names:
            name = f"{node.module}.{alias.name}"
            yield name if name in modules else node.module
    elif not isinstance(node, ast.expr):  # an expression holds no import statement
        skipped = not with_types and isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
        for child in node.orelse if skipped else ast.iter_child_nodes(node):
            yield from imported(child, modules, with_types)


def test_gateway_modules_have_no_run_time_import_cycle() -> None:
    modules = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
        for path in ROOT.glob("gateway/**/*.py")
    }
    graph = {
        name: set(imported(ast.parse(path.read_text()), modules, name.startswith("gateway.broker.services.")))
        for name, path in modules.items()
    }
    assert "gateway.broker.core.timers" in graph["gateway.broker.core.router"]
    TopologicalSorter(graph).prepare()  # raises CycleError, which names the cycle
