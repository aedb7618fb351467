"""The simulation must find known faults when their fixes are undone."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.property.simulation import reverts

pytestmark = pytest.mark.both_builds

ROOT = Path(__file__).parents[2]


@pytest.mark.slow
@pytest.mark.parametrize("name", reverts.REVERTS)
def test_the_simulation_catches_a_reverted_fix(name: str) -> None:
    command = [sys.executable, "-m", reverts.__name__, name]
    env = os.environ | {"PYTHONPATH": str(ROOT)}
    result = subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    print(result.stdout)
    assert result.stdout.startswith("caught by seed")
