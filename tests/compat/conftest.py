import functools
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.compat.release import RELEASES, extract


@pytest.fixture(scope="session")
def source_of(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], Path]:
    """Map a released version to the folder with its code."""
    return functools.cache(lambda version: extract(tmp_path_factory.mktemp("released"), version))


@pytest.fixture(params=RELEASES)
def version(request: pytest.FixtureRequest) -> str:
    """Run a test once for each released version. ``parametrize("version", [...])`` selects a subset."""
    return request.param


@pytest.fixture
def released(source_of: Callable[[str], Path], version: str) -> Path:
    return source_of(version)
