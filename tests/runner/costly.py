"""``--without-costly`` leaves out the fast tests that costly.txt lists, but keeps the first of several cases."""

from collections import Counter
from pathlib import Path

import pytest

LIST = Path("tests/runner/costly.txt")


def pytest_addoption(parser):
    parser.addoption("--without-costly", action="store_true", help=f"leave out the tests of {LIST}")


def _test_of(case):
    return case.nodeid.removeprefix("tests/").partition("[")[0]


@pytest.hookimpl(trylast=True)  # after the markers have selected the cases of this tier
def pytest_collection_modifyitems(config, items):
    if not config.option.without_costly:
        return
    costly = set((config.rootpath / LIST).read_text().splitlines())
    needs_sample = {test for test, cases in Counter(map(_test_of, items)).items() if cases > 1}
    kept = []
    for case in items:
        test = _test_of(case)
        if test not in costly or test in needs_sample:
            kept.append(case)
            needs_sample.discard(test)
    items[:] = kept
