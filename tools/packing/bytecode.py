"""Write the bytecode of a package: ``bytecode.py TREE``, where TREE stands for the root of the installed system.

To save memory in each process of a gateway, Forebay's own bytecode omits the annotations and docstrings of functions
where nothing reads them. Each annotated function would cost a second function, which computes its annotations.
The standard library's bytecode has no docstrings. The sources keep everything.
"""

import ast
import importlib.util
import marshal
import sys
from pathlib import Path
from types import CodeType
from typing import Final

OWN_PACKAGES: Final = ("gateway", "sparkplug")
# Typer makes the commands from plain functions, and a user's consumer may inspect the library.
READ_WHOLE: Final = ("gateway/cli/", "gateway/consumer/")
# Any other decorator may read its function's annotations or docstring, as @operation does.
PLAIN_DECORATORS: Final = frozenset({"property", "staticmethod", "classmethod", "final", "override", "contextmanager"})
_UNCHECKED_HASH: Final = (1).to_bytes(4, "little")  # PEP 552: Python never compares such a file with its source


def write_all(folder: Path, tree: Path) -> None:
    for path in sorted(folder.rglob("*.py")):
        source = path.read_bytes()
        code = _compile(source, Path("/", path.relative_to(tree)))
        header = importlib.util.MAGIC_NUMBER + _UNCHECKED_HASH + importlib.util.source_hash(source)
        cached = Path(importlib.util.cache_from_source(path))
        cached.parent.mkdir(exist_ok=True)
        cached.write_bytes(header + marshal.dumps(code))


def _compile(source: bytes, installed_path: Path) -> CodeType:
    _, site_packages, module = installed_path.as_posix().rpartition("/site-packages/")
    if not site_packages:
        return compile(source, installed_path, "exec", optimize=2)  # the standard library, as with python -OO
    is_lean = module.partition("/")[0] in OWN_PACKAGES and not module.startswith(READ_WHOLE)
    return compile(_lean(source) if is_lean else source, installed_path, "exec")


def _lean(source: bytes) -> ast.Module:
    syntax = ast.parse(source)
    for node in ast.walk(syntax):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            _drop_what_is_unread(node)
    return syntax


def _drop_what_is_unread(function: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
    if any(ast.unparse(decorator) not in PLAIN_DECORATORS for decorator in function.decorator_list):
        return
    if ast.get_docstring(function, clean=False):
        function.body[0] = ast.copy_location(ast.Pass(), function.body[0])
    function.returns = None
    for node in ast.walk(function.args):
        if isinstance(node, ast.arg):
            node.annotation = None


if __name__ == "__main__":
    root = Path(sys.argv[1])
    write_all(root / "opt/forebay/lib", root)
