"""Runs the fuzz target for FUZZ_ROUNDS (300) with FOREBAY_SEED: it must find nothing."""

import os
import subprocess
import sys

import pytest

from tests.fuzz.running import ROOT

ROUNDS = os.environ.get("FUZZ_ROUNDS", "300")


@pytest.mark.parametrize("rounds", ["100", ROUNDS], ids=["short", "full"])
@pytest.mark.timeout(120 + int(ROUNDS) // 10)
def test_fuzzing_history_files_finds_no_fault(tmp_path, rounds):
    line = [sys.executable, "-m", "tests.fuzz.fuzz_history", tmp_path, rounds, os.environ.get("FOREBAY_SEED", "1")]
    done = subprocess.run(line, capture_output=True, text=True, env=os.environ | {"PYTHONPATH": str(ROOT)})
    assert done.returncode == 0, done.stderr[-4000:]
