"""A new mock needs a spec.

A mock without a spec has every attribute, so its test still passes after the real class has changed. The older mocks
without a spec are counted in mocks_without_spec.txt, and those counts may only fall.
"""

import ast
import re
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
ALLOWED_FILE = Path(__file__).with_name("mocks_without_spec.txt")

MOCK_CLASS = re.compile(r"((unittest\.)?mock\.)?(NonCallable)?(Magic|Async)?Mock")
PATCH = re.compile(r"((unittest\.)?mock\.)?patch(?P<object>\.object)?")
SPEC_KEYWORDS = {"spec", "spec_set", "wraps"}
PATCH_KEYWORDS = SPEC_KEYWORDS | {"autospec", "new"}


def dotted_name(node: ast.expr) -> str:
    if isinstance(node, ast.Attribute):
        return f"{dotted_name(node.value)}.{node.attr}"
    return node.id if isinstance(node, ast.Name) else ""


def lacks_spec(call: ast.Call) -> bool:
    name = dotted_name(call.func)
    keywords = {keyword.arg for keyword in call.keywords}
    if MOCK_CLASS.fullmatch(name):
        return not call.args and not keywords & SPEC_KEYWORDS  # the first argument is the spec
    if patch := PATCH.fullmatch(name):
        target_arguments = 2 if patch["object"] else 1
        has_replacement = len(call.args) > target_arguments
        return not has_replacement and not keywords & PATCH_KEYWORDS
    return False


def lines_without_spec(source: str) -> list[int]:
    """Return the line of each mock that has no spec."""
    if not re.search(r"unittest(\.| import .*)mock", source):  # parsing every file would take seconds
        return []
    return sorted(
        node.lineno for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call) and lacks_spec(node)
    )


def read_allowed() -> dict[str, int]:
    rows = [line.split() for line in ALLOWED_FILE.read_text().splitlines() if not line.startswith("#")]
    return {path: int(count) for path, count in rows}


def complaints(found: dict[str, list[int]], allowed: dict[str, int]) -> list[str]:
    """Compare the mocks without a spec with the allowed counts. A file keeps its count in another folder."""
    unused = {path: count for path, count in allowed.items() if path not in found}
    result = []
    for path, lines in found.items():
        count = allowed.get(path, 0)
        if path not in allowed:
            namesakes = [old for old in unused if Path(old).name == Path(path).name and unused[old] == len(lines)]
            count = unused.pop(namesakes[0]) if namesakes else 0
        if len(lines) > count:
            result.append(
                f"tests/{path} has {len(lines)} mocks without a spec (lines {lines}), but may have {count}. "
                "Use the real object, create_autospec(real), Mock(spec=RealClass) or patch(..., autospec=True)."
            )
        elif len(lines) < count:
            result.append(f"Lower the count of {path} to {len(lines)} in {ALLOWED_FILE.name}.")
    return result + [f"Remove the line of {path} from {ALLOWED_FILE.name}." for path in unused]


def test_new_mocks_have_a_spec():
    found = {}
    for path in sorted(TESTS.rglob("*.py")):
        if "node_modules" not in path.parts and (lines := lines_without_spec(path.read_text())):
            found[path.relative_to(TESTS).as_posix()] = lines
    if wrong := complaints(found, read_allowed()):
        pytest.fail("\n".join(wrong), pytrace=False)


@pytest.mark.parametrize(
    ("code", "count"),
    [
        ("Mock(), mock.MagicMock(size=3), AsyncMock(return_value=Mock())", 4),
        ("Mock(Log), Mock(spec=Log), MagicMock(spec_set=Log), AsyncMock(wraps=send), CloudMock()", 0),
        ("mock.patch('os.sync'), patch.object(os, 'sync', return_value=1)", 2),
        ("mock.patch('os.sync', print), patch.object(os, 'sync', autospec=True), client.patch('/')", 0),
    ],
)
def test_only_mocks_without_a_spec_are_counted(code, count):
    assert len(lines_without_spec(f"from unittest import mock\n{code}")) == count


@pytest.mark.parametrize(
    ("found", "advice"),
    [
        ({"a/test_x.py": [1, 2]}, []),
        ({"moved/test_x.py": [1, 2]}, []),
        ({"a/test_x.py": [1, 2, 3]}, ["may have 2"]),
        ({"a/test_x.py": [1, 2], "copied/test_x.py": [1, 2]}, ["may have 0"]),
        ({"a/test_x.py": [1]}, ["Lower the count"]),
        ({}, ["Remove the line"]),
    ],
)
def test_counts_may_only_fall_and_follow_a_moved_file(found, advice):
    for expected, complaint in zip(advice, complaints(found, {"a/test_x.py": 2}), strict=True):
        assert expected in complaint
