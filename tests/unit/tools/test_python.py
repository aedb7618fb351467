"""tools/python, which finds the interpreter for make."""

import shutil
import subprocess
import sys

import pytest

from tests.support.process.harness import REPO

WANTED = (REPO / ".python-version").read_text().strip()


@pytest.fixture
def programs(tmp_path):
    """The only folder on the PATH. Its python3 is too old, so it fails the question for its version."""
    for name in ("cat", "dirname"):
        (tmp_path / name).symlink_to(shutil.which(name))
    (tmp_path / "python3").symlink_to(shutil.which("false"))
    return tmp_path


def find(programs, **variables):
    return subprocess.run([REPO / "tools/python"], env={"PATH": programs, **variables}, capture_output=True, text=True)


def test_the_versioned_name_serves_if_python3_is_older(programs):
    (programs / f"python{WANTED}").symlink_to(sys.executable)
    assert find(programs).stdout == f"{programs}/python{WANTED}\n"


def test_one_sentence_says_how_to_get_a_missing_python(programs):
    done = find(programs)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.count("\n") == 1 and f"uv python install {WANTED}" in done.stderr


def test_a_named_python_is_not_replaced_by_another(programs):
    (programs / f"python{WANTED}").symlink_to(sys.executable)
    done = find(programs, PYTHON="python3")
    assert done.returncode == 1 and "which python3 is not" in done.stderr
