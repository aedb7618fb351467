from pathlib import Path

import pytest

from tests.compat.release import LATEST, extract


@pytest.fixture(scope="session")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the code of the latest release."""
    return extract(tmp_path_factory.mktemp("released"), LATEST)
