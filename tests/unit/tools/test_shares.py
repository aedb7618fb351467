"""Workers that each collect only their own files."""

import re
import subprocess
import sys

import pytest

from tests.support.process.harness import REPO

pytestmark = pytest.mark.slow  # a fault in the fast tier's shares could leave this file out


def run_in_shares(folder, texts):
    (folder / "tests").mkdir()
    for number, text in enumerate(texts):
        (folder / f"tests/test_{number}.py").write_text(text)
    line = [sys.executable, "-m", "pytest", "-p", "xdist.plugin", "-p", "tests.runner.shares", "-n2", "--shares", "-rA"]
    env = {"PYTHONPATH": str(REPO), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(line, cwd=folder, env=env, capture_output=True, text=True, check=False)


def test_each_file_runs_once_and_one_that_cannot_be_imported_fails_the_run(tmp_path):
    done = run_in_shares(tmp_path, [*["def test_it(): ..."] * 5, "import nothing"])
    assert sorted(re.findall(r"PASSED tests/test_(\d)", done.stdout)) == list("01234")
    assert "ERROR tests/test_5.py" in done.stdout
    assert done.returncode == pytest.ExitCode.TESTS_FAILED


def test_a_worker_that_crashes_fails_the_run(tmp_path):
    crashing = "import os\ndef test_crash(): os._exit(0)\ndef test_next(): ..."
    done = run_in_shares(tmp_path, [crashing, "def test_it(): ..."])
    assert "FAILED tests/test_0.py::test_crash" in done.stdout
    assert done.returncode == pytest.ExitCode.TESTS_FAILED


def test_a_worker_that_crashes_while_it_collects_fails_the_run(tmp_path):
    done = run_in_shares(tmp_path, ["import os, time; time.sleep(2); os._exit(0)", "def test_it(): ..."])
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
