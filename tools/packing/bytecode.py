"""Write the bytecode of a package: ``bytecode.py TREE``, where TREE stands for the root of the installed system.

Each annotated function costs a second function in memory, which computes its annotations. That is about 7 MB in each
of a gateway's processes. So Forebay's own bytecode omits the annotations that nothing reads. The sources keep them.
"""

import ast
import importlib.util
import marshal
import sys
from pathlib import Path
from typing import Final

OWN_PACKAGES: Final = ("gateway", "sparkplug")
# Typer makes the commands from plain functions, and a user's consumer may inspect the library.
READ_WHOLE: Final = ("gateway/cli/", "gateway/consumer/")
# Any other decorator may read its function's annotations, as @operation does.
PLAIN_DECORATORS: Final = frozenset({"property", "staticmethod", "classmethod", "final", "override", "contextmanager"})
_UNCHECKED_HASH: Final = (1).to_bytes(4, "little")  # PEP 552: Python never compares such a file with its source


def write_all(folder: Path, tree: Path) -> None:
    for path in sorted(folder.rglob("*.py")):
        module = path.as_posix().rpartition("/site-packages/")[2]
        is_lean = module.partition("/")[0] in OWN_PACKAGES and not module.startswith(READ_WHOLE)
        _write(path, Path("/", path.relative_to(tree)), is_lean)


def _write(path: Path, installed_path: Path, is_lean: bool) -> None:
    source = path.read_bytes()
    code = compile(_lean(source) if is_lean else source, installed_path, "exec", dont_inherit=True)
    header = importlib.util.MAGIC_NUMBER + _UNCHECKED_HASH + importlib.util.source_hash(source)
    cached = Path(importlib.util.cache_from_source(path))
    cached.parent.mkdir(exist_ok=True)
    cached.write_bytes(header + marshal.dumps(code))


def _lean(source: bytes) -> ast.Module:
    syntax = ast.parse(source)
    for node in ast.walk(syntax):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            _drop_unread_annotations(node)
    return syntax


def _drop_unread_annotations(function: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
    if any(ast.unparse(decorator) not in PLAIN_DECORATORS for decorator in function.decorator_list):
        return
    function.returns = None
    for node in ast.walk(function.args):
        if isinstance(node, ast.arg):
            node.annotation = None


if __name__ == "__main__":
    root = Path(sys.argv[1])
    write_all(root / "opt/forebay/lib", root)
