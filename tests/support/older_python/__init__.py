"""Run Forebay on Python 3.14, which is the latest that the fuzzer supports and that conda-forge has for Windows."""

import ast
import copy
import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

VERSION: Final = "3.14"
PACKAGES: Final = ("gateway", "sparkplug", "firmware_profiles")
_HERE: Final = Path(__file__).parent


def download(home: Path, platform: str) -> None:
    """Install that Python from conda-forge, for a platform such as ``win-64``."""
    shutil.rmtree(home, ignore_errors=True)
    create = f"micromamba create --yes --quiet --platform {platform} --override-channels --channel conda-forge"
    subprocess.run([*create.split(), "--prefix", home, f"python={VERSION}"], stdout=sys.stderr, check=True)


def install(folder: Path, *arguments: str) -> None:
    """Install wheels for that Python into a folder, without their dependencies."""
    pip = f"-m pip install --quiet --no-deps --no-compile --upgrade --only-binary :all: --python-version {VERSION}"
    subprocess.run([sys.executable, *pip.split(), "--target", folder, *arguments], check=True)


def copy_source(folder: Path, tree: Path = _HERE.parents[2]) -> None:
    """Make a copy of the packages that runs with ``folder`` first in PYTHONPATH.

    Its lazy imports are moved to a table, from which ``startup.py`` runs each at the first use of its name. Lines keep
    their numbers.
    """
    table = {}
    for package in PACKAGES:
        shutil.rmtree(folder / package, ignore_errors=True)
        shutil.copytree(tree / package, folder / package, ignore=shutil.ignore_patterns("__pycache__", "*.so"))
        for file in (folder / package).rglob("*.py"):
            if imports := _take_lazy_imports(file):
                table[".".join(file.relative_to(folder).with_suffix("").parts).removesuffix(".__init__")] = imports
    (folder / "lazy_imports.json").write_text(json.dumps(table))
    shutil.copy(_HERE / "startup.py", folder / "sitecustomize.py")


def _take_lazy_imports(file: Path) -> dict[str, str]:
    """Blank the file's lazy imports, and return the ordinary statements that bind each name."""
    source = file.read_text()
    if "lazy " not in source:
        return {}
    lines = source.split("\n")
    imports: dict[str, str] = {}
    for statement in ast.parse(source, file).body:
        if isinstance(statement, ast.Import | ast.ImportFrom) and statement.is_lazy:
            for alias in statement.names:
                name = alias.asname or alias.name.partition(".")[0]
                single = copy.replace(statement, names=[alias], is_lazy=0)
                imports[name] = f"{imports.get(name, '')}{ast.unparse(single)}\n"
            for number in range(statement.lineno - 1, statement.end_lineno):
                lines[number] = ""
    file.write_text("\n".join(lines))
    return imports
