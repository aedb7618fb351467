"""Repository rules that no other tool checks."""

import ast
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = ("gateway", "sparkplug")
WITH_CODE = ("gateway/__init__.py", "gateway/client/__init__.py", "sparkplug/__init__.py")


def modules(*folders: str) -> list[str]:
    return sorted(
        str(path.relative_to(ROOT))
        for folder in folders
        for path in (ROOT / folder).rglob("*.py")
        if "node_modules" not in path.parts
    )


def test_init_files_hold_no_code() -> None:
    for module in modules(*PACKAGES):
        if module.endswith("__init__.py") and module not in WITH_CODE:
            tree = ast.parse((ROOT / module).read_text())
            assert len(tree.body) == (1 if ast.get_docstring(tree) else 0), module


def test_nothing_follows_the_main_block() -> None:
    """A later definition exists for a test that imports the module, but not when the module runs as a program."""
    for module in modules(*PACKAGES, "tools"):
        block = (ROOT / module).read_text().partition('\nif __name__ == "__main__":\n')[2]
        assert not re.search(r"^\S", block, re.MULTILINE), module


def test_no_leftover_work_markers_are_in_the_code() -> None:
    markers = ("TO" + "DO", "FIX" + "ME", "XX" + "X", "HA" + "CK")
    for module in modules(*PACKAGES, "tests"):
        text = (ROOT / module).read_text()
        assert not [marker for marker in markers if marker in text and re.search(rf"\b{marker}\b", text)], module


def test_no_compiled_modules_are_in_the_source_tree() -> None:
    """A compiled file in the tree would silently be imported instead of the source beside it."""
    assert [str(path) for folder in PACKAGES for path in (ROOT / folder).rglob("*.so")] == []


def made(*arguments: str) -> str:
    return subprocess.run(["make", "-s", *arguments], cwd=ROOT, capture_output=True, text=True, check=True).stdout


def test_make_help_lists_every_target_and_begins_with_the_daily_ones() -> None:
    targets = re.findall(r"^(?!help)([a-z-]+):(?!.* =)", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert re.findall(r"^  make ([a-z-]+) +\S", made("help"), re.MULTILINE) == targets
    assert targets[:6] == ["run", "demo", "test", "test-slow", "lint", "format"]


def test_make_campaign_lists_every_campaign_and_each_names_tests_that_exist() -> None:
    recipes = (ROOT / "tests/campaigns/campaigns.mk").read_text()
    names = re.findall(r"^campaign-([a-z-]+):(?!.* = )", recipes, re.MULTILINE)
    assert re.findall(r"^  make campaign NAME=([a-z-]+) +\S", made("campaign", "NAME="), re.MULTILINE) == names
    assert [path for path in re.findall(r" (tests/\S+)", recipes) if not (ROOT / path).exists()] == []


def test_requirements_pin_versions_and_contain_no_urls() -> None:
    for path in (ROOT / "requirements").glob("*.txt"):
        text = path.read_text()
        assert "://" not in text
        assert "--index" not in text
        assert all("==" in line for line in text.splitlines() if line and not line.startswith(" "))


def test_ci_script_runs_lint_and_the_fast_tests_and_the_gate() -> None:
    lines = re.findall(r"^(?:nice -n \d+ )?make ([^#\n]*)", (ROOT / ".ci" / "run").read_text(), re.MULTILINE)
    assert {"lint", "test", "test-gate"} <= set(" ".join(lines).split())


def test_every_package_says_what_it_is_for() -> None:
    for module in modules(*PACKAGES):
        if module.endswith("__init__.py"):
            assert ast.get_docstring(ast.parse((ROOT / module).read_text())), module


def test_no_test_module_is_imported() -> None:
    """What tests share belongs in tests/support, or in a plainly named module beside them."""
    statement = re.compile(r"^ *(?:from|import) tests\b(?:[^\n(]*\([^)]*\)|.*)", re.MULTILINE)
    for module in modules("tests"):
        for found in statement.findall((ROOT / module).read_text()):
            assert not re.search(r"\btest_", found), f"{module}: {found}"
