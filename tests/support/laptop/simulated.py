"""Run a script as if on Windows or macOS: ``python simulated.py win32|darwin SCRIPT ARGUMENTS``.

Forebay's own modules then see only the part of the standard library that this system has. That part is taken from
typeshed, which comes with mypy, and a test compares it with a real Windows Python. Behaviour is not simulated.
"""

import ast
import builtins
import functools
import importlib.util
import runpy
import sys
import types
from pathlib import Path

MODULES = ("asyncio", "ctypes", "errno", "mmap", "os", "select", "signal", "socket", "stat", "sys", "time")
UNIX_MODULES = ("fcntl", "grp", "pwd", "resource", "termios")


@functools.cache
def missing_names(module, platform):
    """Return the names that a module has on Linux, but not on this platform."""
    stubs = Path(importlib.util.find_spec("mypy").origin).parent / "typeshed/stdlib"
    stub = stubs / module / "__init__.pyi" if (stubs / module).is_dir() else stubs / f"{module}.pyi"
    statements = ast.parse(stub.read_bytes()).body
    missing = set(_declared(statements, "linux")) - set(_declared(statements, platform))
    if module == "asyncio" and platform == "win32":  # its stub imports them with a star
        missing |= {"open_unix_connection", "start_unix_server"}
    return missing


def _declared(statements, platform):
    system = types.SimpleNamespace(platform=platform, version_info=sys.version_info)
    for statement in statements:
        match statement:
            case ast.If(test=test, body=body, orelse=otherwise):
                yield from _declared(body if eval(ast.unparse(test), {"sys": system}) else otherwise, platform)
            case ast.FunctionDef(name=name) | ast.ClassDef(name=name):
                yield name
            case ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]):
                yield name
            case ast.ImportFrom(names=aliases):
                yield from (alias.asname or alias.name for alias in aliases)


class View:
    """A module as it is on another platform."""

    def __init__(self, module, platform):
        vars(self).update(_module=module, _platform=platform)
        if module is sys:
            vars(self)["platform"] = platform
        elif module.__name__ == "os" and platform == "win32":
            vars(self)["name"] = "nt"

    def __getattr__(self, name):
        if name in missing_names(self._module.__name__, self._platform):
            raise AttributeError(f"module {self._module.__name__!r} has no attribute {name!r}", obj=self._module)
        return getattr(self._module, name)

    def __setattr__(self, name, value):
        setattr(self._module, name, value)


def pretend(platform):
    real_import = builtins.__import__

    def importing(name, globals=None, *rest, **more):
        if not str((globals or {}).get("__name__")).startswith(("gateway", "sparkplug")):
            return real_import(name, globals, *rest, **more)
        if name == "uvloop" or (name in UNIX_MODULES and platform == "win32"):
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
        if name == "msvcrt" and platform == "win32":
            return types.SimpleNamespace(LK_NBLCK=2, locking=lambda *_: None)
        module = real_import(name, globals, *rest, **more)
        return View(module, platform) if name in MODULES or name in UNIX_MODULES else module

    builtins.__import__ = importing


if __name__ == "__main__":
    pretend(sys.argv[1])
    sys.argv = sys.argv[2:]
    runpy.run_path(sys.argv[0], run_name="__main__")
