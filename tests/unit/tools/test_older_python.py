"""The copy of the source for Python 3.14 imports each module when the original does."""

import subprocess
import sys
from pathlib import Path

from tests.support import older_python

USER = """
lazy import not_on_this_system
lazy import xml.dom
lazy import xml.sax
lazy from gateway.other import (
    AT_TOP,
    Shape as Renamed,
)
lazy from gateway.late import exported, value

def shadowed(value):
    return value

def matches(thing: not_on_this_system.Thing):
    match thing:
        case Renamed():
            return value, xml.dom.__name__, xml.sax.__name__

print("before", AT_TOP)
"""
SCRIPT = """
from gateway import other, user
print(user.shadowed("argument"), user.matches.__code__.co_firstlineno, hasattr(user, "unknown"))
print(user.matches(other.Shape()))
from gateway.user import exported
print(exported, {"a": 1} | frozendict(b=2), frozendict(a=1) in {frozendict(a=1)})
"""


def test_the_copy_behaves_like_the_original(tmp_path: Path) -> None:
    tree, copy = tmp_path / "tree", tmp_path / "copy"
    for package in older_python.PACKAGES:
        (tree / package).mkdir(parents=True)
        (tree / package / "__init__.py").touch()
    (tree / "gateway/user.py").write_text(USER)
    (tree / "gateway/other.py").write_text("AT_TOP = 1\nclass Shape: pass\n")
    (tree / "gateway/late.py").write_text("from gateway.user import matches\nprint('late')\nvalue, exported = 2, 3\n")
    older_python.copy_source(copy, tree)

    def output(folder: Path) -> str:
        return subprocess.check_output([sys.executable, "-Pc", SCRIPT], env={"PYTHONPATH": str(folder)}, text=True)

    assert "lazy" not in (copy / "gateway/user.py").read_text()
    assert output(copy) == output(tree)
