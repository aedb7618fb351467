"""The cache of compiled modules: when it is valid, and how it gets into a wheel."""

import runpy
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from zipfile import ZipFile

import pytest

from tests.support.process.harness import REPO, modules_to_compile

TOOL = runpy.run_path(str(REPO / "tools" / "compiled.py"))
FILES = {
    "gateway/broker/core/nested/queue.py": "from sparkplug import names\n",
    "sparkplug/names.py": "import sparkplug.constants\n",
    "sparkplug/constants.py": "",
    "gateway/cli/main.py": "import gateway.broker.core.nested.queue\n",
    "tools/build_hook.py": "",
}


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    shutil.copy(REPO / "pyproject.toml", tmp_path)
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


@pytest.mark.parametrize(
    ("name", "recompiles"),
    [
        ("gateway/broker/core/nested/queue.py", True),
        ("gateway/broker/core/new.py", True),
        ("sparkplug/constants.py", True),
        ("tools/build_hook.py", True),
        ("gateway/cli/main.py", False),
        ("pyproject.toml", False),
    ],
)
def test_cache_key_changes_with_compiled_sources_and_their_imports(tree: Path, name: str, recompiles: bool) -> None:
    before = TOOL["key"](tree)
    with (tree / name).open("a") as file:
        file.write("changed = 1\n")
    assert (TOOL["key"](tree) != before) == recompiles


def test_cache_key_changes_with_compiler_flags_and_options(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    keys = {TOOL["key"](tree)}
    monkeypatch.setenv("CPPFLAGS", "-DCHANGED")
    keys.add(TOOL["key"](tree))
    project = tree / "pyproject.toml"
    project.write_text(project.read_text().replace('opt_level = "3"', 'opt_level = "0"'))
    keys.add(TOOL["key"](tree))
    assert len(keys) == 3


def test_merge_takes_only_the_extension_modules_and_the_tag_from_the_cache(tmp_path: Path) -> None:
    wheels = {"a-1-cp311-cp311-linux.whl": ["a.so", "a.py", "removed.py"], "a-2-py3-none-any.whl": ["a.py"]}
    for wheel, names in wheels.items():
        version, info = wheel[2], f"{wheel[:3]}.dist-info"
        with ZipFile(tmp_path / wheel, "w") as archive:
            for name in (*names, f"{info}/WHEEL"):
                archive.writestr(name, version)
            rows = [f"{name},hash{version},1\n" for name in archive.namelist()]
            archive.writestr(f"{info}/RECORD", "".join([*rows, f"{info}/RECORD,,\n"]))
    TOOL["merge"](*(tmp_path / wheel for wheel in wheels))
    assert list(tmp_path.glob("a-2-*")) == [tmp_path / "a-2-cp311-cp311-linux.whl"]
    with ZipFile(tmp_path / "a-2-cp311-cp311-linux.whl") as merged:
        assert {name: merged.read(name) for name in merged.namelist()} == {
            "a.so": b"1",
            "a.py": b"2",
            "a-2.dist-info/WHEEL": b"1",
            "a-2.dist-info/RECORD": b"a.so,hash1,1\na-2.dist-info/WHEEL,hash1,1\n"
            b"a.py,hash2,1\na-2.dist-info/RECORD,,\n",
        }


@pytest.mark.slow
def test_the_core_passes_the_compilers_type_check_without_libraries_and_stubs(tmp_path: Path) -> None:
    """A package, an image and a wheel are built in environments that lack those of development."""
    project = tomllib.loads((REPO / "pyproject.toml").read_text())
    options = project["tool"]["hatch"]["build"]["targets"]["wheel"]["hooks"]["mypyc"]["mypy-args"]
    files = [name.replace(".", "/") + ".py" for name in modules_to_compile()]
    line = [sys.executable, "-m", "mypy", "--no-site-packages", "--cache-dir", tmp_path, *options, *files]
    checked = subprocess.run(line, cwd=REPO, capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout
