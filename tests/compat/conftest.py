from pathlib import Path

import pytest

from tests.compat.release import BEFORE_STEPS, LATEST, extract


@pytest.fixture(scope="session")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the code of the latest release."""
    return extract(tmp_path_factory.mktemp("released"), LATEST)


@pytest.fixture(scope="session")
def before_steps(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the code of an older release. It only makes data, and never runs after this version."""
    return extract(tmp_path_factory.mktemp("before_steps"), BEFORE_STEPS)
