from pathlib import Path

import pytest

from tests.compat.release import extract


@pytest.fixture(scope="session")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return extract(tmp_path_factory.mktemp("released"))
