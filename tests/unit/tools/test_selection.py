"""Which tests a tier runs."""

import subprocess
import sys

import pytest

from tests.runner.selection import FOLDERS
from tests.support.peers.required import require
from tests.support.process.harness import REPO


def test_each_marked_folder_exists():
    assert [name for names in FOLDERS.values() for name in names if not (REPO / "tests" / name).is_dir()] == []


def collect(folder, files, *options):
    for name, text in files.items():
        path = folder / f"tests/{name}.py"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    line = [sys.executable, "-m", "pytest", "-p", "tests.runner.selection", "--co", "-q", *options]
    env = {"PYTHONPATH": str(REPO), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(line, cwd=folder, env=env, capture_output=True, text=True, check=False)


def test_tier_imports_only_its_files_and_refuses_a_marker_that_the_other_would_miss(tmp_path):
    files = {
        "system/test_marked": "import pytest\n@pytest.mark.fast\ndef test_it(): ...",
        "system/test_slow": "import nothing",
        "unit/test_hidden": "from pytest import mark as alias\n@alias.slow\ndef test_it(): ...",
    }
    shown = collect(tmp_path, files, "--tier=fast").stdout
    assert shown.startswith("tests/system/test_marked.py::test_it\n\n")
    assert "test_slow" not in shown
    assert "slow in the file of test_it itself" in shown


def test_feature_selects_the_files_with_its_word_in_their_path(tmp_path):
    names = ["compat/test_inputs", "system/inputs/test_s7", "system/outputs/test_table"]
    shown = collect(tmp_path, dict.fromkeys(names, "def test_it(): ..."), "--tier=slow", "--feature=inputs").stdout
    assert shown.startswith("tests/compat/test_inputs.py::test_it\ntests/system/inputs/test_s7.py::test_it\n\n")


@pytest.mark.parametrize("name", ["gate.txt", "costly.txt"])
def test_each_listed_test_exists(name):
    """With several workers, pytest would not say which one is missing."""
    lines = (REPO / "tests/runner" / name).read_text().splitlines()
    for line in lines:
        if line and not line.startswith("#"):
            file, _, case = line.partition("::")
            assert (REPO / "tests" / file).exists(), line
            if case:
                assert f"def {case.partition('[')[0]}(" in (REPO / "tests" / file).read_text(), line


@pytest.mark.parametrize(("in_ci", "outcome"), [("", pytest.skip.Exception), ("1", pytest.fail.Exception)])
def test_missing_peer_fails_only_in_ci(monkeypatch, in_ci, outcome):
    monkeypatch.setenv("FOREBAY_REQUIRE_PEERS", in_ci)
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match="no-such-peer is not installed") as raised:
        require("no-such-peer", "sh")
    assert raised.type is outcome
