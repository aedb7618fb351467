import os
import sys

import pytest

from tests.bench import measuring
from tests.support.process.harness import REPO

sys.path.append(str(REPO))  # tools is not installed


@pytest.fixture(autouse=True)
def moderate_priority(monkeypatch):
    """At the highest priority, a benchmark's broker and load would stop all other tests on a machine with two cores."""
    monkeypatch.setattr(measuring, "NICE", os.getpriority(os.PRIO_PROCESS, 0) - 12)
