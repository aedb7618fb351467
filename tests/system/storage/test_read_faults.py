"""The store on a disk whose reads fail, in bursts or permanently in one sector."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.process.harness import beside_env, build_c
from tests.system.storage.read_faults import SCENARIOS


@pytest.fixture(scope="module")
def shim(tmp_path_factory: pytest.TempPathFactory) -> Path:
    source = Path(__file__).with_name("read_faults.c")
    return build_c(source, tmp_path_factory.mktemp("shim") / "read_faults.so", "-shared", "-fPIC")


@pytest.mark.parametrize("name", SCENARIOS)
def test_store_survives_read_faults(shim: Path, tmp_path: Path, name: str) -> None:
    env = {**beside_env(), "LD_PRELOAD": str(shim), "READ_FAULTS": str(tmp_path / "faults")}
    line = [sys.executable, "-P", "-m", "tests.system.storage.read_faults", name, str(tmp_path / "data" / "forebay.db")]
    done = subprocess.run(line, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-2500:]
