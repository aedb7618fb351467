import fcntl
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.compat.release import RELEASES, extract


@pytest.fixture(scope="session")
def source_of(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], Path]:
    """Map a released version to the folder with its code. The workers share it, and with it the bytecode."""
    top = tmp_path_factory.getbasetemp()
    top = top.parent if "PYTEST_XDIST_WORKER" in os.environ else top

    def source(version: str) -> Path:
        folder = top / f"released-{version}"
        with (top / "released.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not folder.exists():
                extract(tmp_path_factory.mktemp("released"), version).rename(folder)
        return folder

    return source


@pytest.fixture(params=RELEASES)
def version(request: pytest.FixtureRequest) -> str:
    """Run a test once for each released version. ``parametrize("version", [...])`` selects a subset."""
    return request.param


@pytest.fixture
def released(source_of: Callable[[str], Path], version: str) -> Path:
    return source_of(version)
