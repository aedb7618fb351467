"""Let tools/setup reuse compiled modules whose inputs have not changed.

``compiled.py key TREE`` prints a hash of the compiler's inputs.
``compiled.py merge COMPILED PURE`` adds the extension modules of the wheel COMPILED to the wheel PURE.
"""

import ast
import copy
import hashlib
import importlib.metadata
import os
import shlex
import subprocess
import sys
import sysconfig
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final
from zipfile import ZipFile

BUILD_PACKAGES: Final = ("mypy", "librt", "hatch-mypyc", "setuptools")
FLAGS: Final = "tools/build_hook.py"
BUILD_VARIABLES: Final = ("CC", "CFLAGS", "CPPFLAGS", "LDFLAGS", "LDSHARED")


def mypyc_options(tree: Path) -> Any:
    project = tomllib.loads((tree / "pyproject.toml").read_text())
    return project["tool"]["hatch"]["build"]["targets"]["wheel"]["hooks"]["mypyc"]


def imported_files(tree: Path, source: Path) -> Iterator[Path]:
    for node in ast.walk(ast.parse(source.read_bytes(), source)):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module:  # ruff bans relative imports
            names = [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
        else:
            continue
        for name in names:
            base = tree.joinpath(*name.split("."))
            yield from filter(Path.is_file, (base.with_suffix(".py"), base.with_suffix(".pyi"), base / "__init__.py"))


def sources(tree: Path) -> list[Path]:
    """List the compiled source files and their imports, since mypyc builds imported constants and types into its
    output.
    """
    pending = [path for pattern in mypyc_options(tree)["include"] for path in tree.glob(pattern.lstrip("/"))]
    found: set[Path] = set()
    while pending:
        path = pending.pop()
        if path not in found:
            found.add(path)
            pending += imported_files(tree, path)
    return sorted(found)


def toolchain() -> list[str]:
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC"))
    try:
        version = subprocess.run([*compiler, "--version"], capture_output=True, text=True, check=False).stdout
    except FileNotFoundError:
        version = ""  # the build fails next and reports it
    return [
        version,
        sys.version,
        sysconfig.get_config_var("EXT_SUFFIX"),
        *map(importlib.metadata.version, BUILD_PACKAGES),
        *(os.environ.get(name, "") for name in BUILD_VARIABLES),
    ]


def key(tree: Path) -> str:
    files = [(str(path.relative_to(tree)), path.read_bytes()) for path in (*sources(tree), tree / FLAGS)]
    return hashlib.sha256(repr((toolchain(), mypyc_options(tree), files)).encode()).hexdigest()[:16]


def merge(compiled: Path, pure: Path) -> None:
    """Replace the pure wheel by one that also has the extension modules and the platform tag of the compiled one."""
    release, tag = pure.name.split("-")[:2], compiled.name.split("-")[2:]
    output = pure.with_name("-".join(release + tag))
    with ZipFile(compiled) as cached, ZipFile(pure) as fresh, ZipFile(output, "w") as merged:
        old, new = ("-".join(wheel.name.split("-")[:2]) + ".dist-info" for wheel in (compiled, pure))
        rows = []
        for wheel, info in ((cached, old), (fresh, new)):
            for row in wheel.read(f"{info}/RECORD").decode().splitlines(keepends=True):
                name = row.partition(",")[0]
                if name.endswith((".so", ".dist-info/WHEEL")) == (wheel is cached):
                    rows.append(row.replace(info, new))
                    if name != f"{info}/RECORD":
                        entry, content = copy.copy(wheel.getinfo(name)), wheel.read(name)
                        entry.filename = name.replace(info, new)
                        merged.writestr(entry, content)
        merged.writestr(f"{new}/RECORD", "".join(rows))
    pure.unlink()


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["key", directory]:
            print(key(Path(directory)))
        case ["merge", *wheels] if len(wheels) == 2:
            merge(*map(Path, wheels))
        case _:
            sys.exit(__doc__)
