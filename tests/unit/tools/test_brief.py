"""The short output of make test, and the tests that it leaves out."""

import subprocess
import sys

import pytest

from tests.support.process.harness import REPO

pytestmark = pytest.mark.slow  # a fault in the fast tier's reports could hide this file's failure

TESTS = """
import pytest
from tests.support.peers.required import require

@pytest.fixture
def bad_setup(): raise OSError
@pytest.fixture
def bad_teardown():
    yield
    raise OSError

def test_setup(bad_setup): ...
def test_teardown(bad_teardown): ...
def test_call(): assert False
def test_tool(): require("no-such-tool")
@pytest.mark.skip(reason="needs root")
def test_root(): ...
def test_costly(): ...
@pytest.mark.parametrize("seed", range(300))
def test_seeds(seed): ...
"""


@pytest.mark.parametrize(("options", "passed"), [([], 302), (["--without-costly"], 2)])
def test_each_failure_is_shown_and_the_last_line_says_what_was_skipped(tmp_path, options, passed):
    (tmp_path / "tests/runner").mkdir(parents=True)
    (tmp_path / "tests/test_it.py").write_text(TESTS)
    (tmp_path / "tests/runner/costly.txt").write_text("test_it.py::test_costly\ntest_it.py::test_seeds\n")
    plugins = ["-pxdist.plugin", "-ptests.runner.brief", "-ptests.runner.costly", "-ptests.runner.shares"]
    line = [sys.executable, "-m", "pytest", *plugins, "-n1", "--shares", "--brief", "-q", "--tb=no", *options]
    env = {"PYTHONPATH": str(REPO), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(line, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
    *_, totals, last = done.stdout.splitlines()
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
    assert totals.startswith(f"1 failed, {passed} passed, 2 skipped, 2 errors")
    assert "." * 5 not in done.stdout
    assert "1 for missing tools ('tools/prepare-debian fast' installs them); 1 that only root can run" in last
    assert ("ALL=1" in last) == bool(options)
