"""Runs the fuzz target for FUZZ_SECONDS (10): it must find nothing."""

import os
from pathlib import Path

import pytest

from tests.fuzz.running import fuzz

SECONDS = int(os.environ.get("FUZZ_SECONDS", "10"))


@pytest.mark.timeout(SECONDS + 120)
def test_fuzzing_sparkplug_payloads_finds_no_fault(tmp_path: Path) -> None:
    fuzz("fuzz_sparkplug.py", tmp_path, SECONDS, length_max=4096, coverage_min=200)
