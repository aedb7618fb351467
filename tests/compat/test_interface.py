"""The public interface of the latest release still exists. Additions pass; other changes must be in breaks.py."""

import re
from pathlib import Path

import pytest

from tests.compat import breaks
from tests.compat.interface import PINNED, broken, describe
from tests.compat.release import LATEST
from tests.support.process.harness import REPO, gateway_root


def test_released_interface_still_exists(released: Path) -> None:
    missing = broken(PINNED.read_text(), describe(gateway_root(), REPO, released))
    breaks.assert_lists_exactly(breaks.OF_INTERFACE, missing)


@pytest.mark.fast
def test_the_upgrade_notes_name_each_break() -> None:
    notes = (REPO / "docs/change/upgrade-notes.md").read_text().partition(f"## To {LATEST}")[0]
    named = re.sub(r"\s+", " ", notes)
    assert [words for words in (breaks.OF_INTERFACE | breaks.OF_ANSWERS).values() if words not in named] == []


@pytest.mark.fast
@pytest.mark.parametrize("found", [[], ["cli run", "cli stop"]])
def test_unlisted_and_stale_breaks_fail(found: list[str]) -> None:
    breaks.assert_lists_exactly({"cli run": "words"}, ["cli run"])
    with pytest.raises(AssertionError):
        breaks.assert_lists_exactly({"cli run": "words"}, found)


@pytest.mark.fast
@pytest.mark.parametrize(
    ("pinned", "current", "compatible"),
    [
        ("cli run", "cli new\ncli run", True),
        ("cli run", "cli new", False),
        ("json status .a = number", "json status .a = string", False),
        ("json status .a = number", "json status .a = null", True),
        ("json status .a = null", "json status .b = null", False),
        ("python f(a) = position 0", "python f(a) = position 1", False),
        ("python f requires = a b", "python f requires = a", True),
        ("python f requires", "python f requires = a", False),
    ],
)
def test_comparison_flags_only_incompatible_interface_changes(pinned: str, current: str, compatible: bool) -> None:
    assert (not broken(pinned, current)) == compatible
