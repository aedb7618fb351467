from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.process.command import Forebay
from tests.support.process.managed_gateway import PASSWORD, Managed, managed
from tests.unit.gateway.cli.conftest import forebay as forebay


@pytest.fixture(autouse=True)
def own_logins(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


@pytest.fixture
def gateway(forebay: Forebay) -> Iterator[Managed]:
    """A new gateway, set up and saved as the login ``gw``."""
    with managed() as found:
        assert forebay(*found.login("gw", "--setup-code", found.code), stdin=PASSWORD.encode()).code == 0
        yield found
