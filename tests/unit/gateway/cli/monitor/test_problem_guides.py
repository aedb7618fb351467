"""The guides to which the reference of problems leads."""

import pytest

from gateway.cli.monitor.problem_reference import page


@pytest.mark.parametrize("code", ["source_silent", "line_silent"])
def test_a_silent_machine_or_line_has_a_guide_of_its_own(code):
    section = page().partition(f"## `{code}`")[2].partition("\n## ")[0]
    assert "troubleshoot.md#a-machine-or-a-line-is-silent" in section
