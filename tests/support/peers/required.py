"""A test whose peer or tool is missing is skipped on a developer's machine, and fails in CI.

Use ``require`` or the marker ``needs`` for everything that tools/setup or tools/prepare-debian installs. Missing
privileges or hardware are a plain ``pytest.skip``.
"""

import os
import shutil

import pytest

from tests.support.peers import toolchains

MISSING = "a required peer is missing"


def require(*programs, missing=""):
    """End the test if one of the programs is absent or too old, or if ``missing`` says why another peer cannot run."""
    __tracebackhide__ = True
    path = os.environ.get("PATH", "") + ":/usr/sbin:/sbin"
    for program in programs:
        if program == "cc" or program in toolchains.OLDEST:
            missing = toolchains.missing(program) or missing
        elif shutil.which(program, path=path) is None:
            missing = f"{program} is not installed"
    if not missing:
        return
    if os.environ.get("FOREBAY_REQUIRE_PEERS"):
        pytest.fail(f"{MISSING}: {missing}", pytrace=False)
    pytest.skip(f"{MISSING}: {missing}")
