"""The assignment of tests to tiers."""

import pytest

from tests import tiers
from tests.support.process.harness import REPO


@pytest.mark.parametrize("pattern", [*tiers.SLOW, *tiers.SMOKE, *tiers.BOTH_BUILDS, *tiers.NO_FORK])
def test_each_tier_pattern_matches_existing_tests(pattern: str) -> None:
    """Without this check, a rename would silently remove a test from the smoke tier or the compiled run."""
    path, _, function = pattern.partition("[")[0].partition("::")
    files = list((REPO / "tests").glob(path))
    assert files
    assert not function or f"def {function}(".partition("*")[0] in files[0].read_text()


@pytest.mark.parametrize(
    ("test_id", "expected"),
    [
        ("conformance/test_wills.py::test_new[memory-5]", ["both_builds"]),
        ("conformance/test_wills.py::test_new[tcp-5]", ["slow"]),
        ("system/test_new.py::test_new", ["slow"]),
        ("compat/test_interface.py::test_new", []),
        ("system/container/test_new.py::test_new", ["slow", "no_fork"]),
        ("new/test_new.py::test_new", []),
    ],
)
def test_tests_get_the_markers_of_their_tier(test_id: str, expected: list[str]) -> None:
    assert tiers.markers(f"tests/{test_id}") == expected
