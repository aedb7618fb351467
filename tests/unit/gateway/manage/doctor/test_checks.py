"""One list of checks, and one catalogue, feed every view."""

import ast
import re
from pathlib import Path

from gateway.cli.monitor.finding_reference import with_table
from gateway.common.problems.catalogue import PROBLEMS, ROWS
from gateway.manage.doctor import checks
from tests.support.process.harness import REPO

DOCTOR = REPO / "gateway/manage/doctor"


def makers_of_findings(path: Path) -> list[str]:
    text = path.read_text()
    if not re.search(r"\bFinding\(", text):
        return []
    return [
        f"{path.name}: {getattr(statement, 'name', 'the module')}"
        for statement in ast.parse(text).body
        for node in ast.walk(statement)
        if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] == "Finding"
    ]


def test_only_one_function_constructs_a_finding():
    makers = [maker for path in (REPO / "gateway").rglob("*.py") for maker in makers_of_findings(path)]
    assert makers == ["finding.py: finding_of"]


def test_no_check_is_in_a_module_that_is_not_loaded():
    assert [name for name in checks._LOADED_ON_DEMAND if "@checks." in (DOCTOR / f"{name}.py").read_text()] == []


def test_rows_have_names_of_their_own():
    assert len({row.name for row in ROWS}) == len(ROWS)


def test_each_warning_and_note_has_a_check_and_no_alarm():
    used = set(re.findall(r"catalogue\.(\w+)", "".join(path.read_text() for path in DOCTOR.glob("*.py"))))
    of_doctor = [row for row in ROWS if row.name not in PROBLEMS]
    assert [row.name for row in of_doctor if row.name.upper() not in used] == []
    assert {row.diagnosis.severity for row in of_doctor} == {"warning", "note"}


def test_the_page_of_findings_has_no_outdated_line():
    """It may lack a new finding, which the manual's build adds."""
    page = (REPO / "docs/reference/doctor.md").read_text()
    assert set(page.splitlines()) <= set(with_table(page).splitlines()), "run make docs"
