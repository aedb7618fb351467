"""Import paths from earlier releases. tests/compat/test_interface.py checks that the table is complete."""

import importlib
import pickle
import re
import subprocess
import sys

import pytest

from sparkplug._moved import MOVED
from tests.support.process.harness import REPO


@pytest.mark.parametrize("old", MOVED)
def test_old_import_path_resolves_to_the_moved_module(old):
    path, names = MOVED[old]
    released, moved = importlib.import_module(f"sparkplug.{old}"), importlib.import_module(f"sparkplug.{path}")
    assert released is moved
    assert moved.__spec__.name == f"sparkplug.{path}"
    assert all(getattr(released, before) is getattr(moved, now) for before, now in names.items())


def test_pickle_from_an_earlier_release_loads():
    from sparkplug._republish.sources import StoredBirth

    assert pickle.loads(b"csparkplug.origin\nKept\n.") is StoredBirth


def test_old_module_name_is_an_attribute_of_the_package():
    """In earlier releases, a program could use a submodule that only another module had imported."""
    code = "import sparkplug.payload; print(sparkplug.reading.__name__, hasattr(sparkplug, 'unknown'))"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "sparkplug._codec.decoder False\n"


def test_unknown_module_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("sparkplug.unknown")


def test_product_code_uses_no_old_import_path():
    old = re.compile(rf"from sparkplug(\.| import )({'|'.join(MOVED)})\b")
    files = [*REPO.glob("gateway/**/*.py"), *REPO.glob("sparkplug/**/*.py")]
    assert [file for file in files if old.search(file.read_text())] == []
