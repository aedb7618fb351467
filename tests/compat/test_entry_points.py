"""The programs that released units, containers and running brokers start with ``python -m`` keep their paths."""

import importlib
import importlib.util
import re
import subprocess
import sys
from pathlib import Path

import pytest

from gateway._moved import MOVED
from tests.compat.release import RELEASES
from tests.support.process.harness import REPO, beside_env


def programs(root: Path) -> list[str]:
    """List the modules of a source tree that can be run."""
    files = [path for path in root.glob("gateway/**/*.py") if is_program(path)]
    return sorted(".".join(path.relative_to(root).with_suffix("").parts) for path in files)


def is_program(path: Path) -> bool:
    return path.name == "__main__.py" or 'if __name__ == "__main__":' in path.read_text()


def assert_runnable(module: str) -> None:
    spec = importlib.util.find_spec(module)
    assert spec, module
    if spec.submodule_search_locations is not None:
        assert_runnable(f"{module}.__main__")
    else:
        assert is_program(Path(spec.loader.get_code(module).co_filename)), module


@pytest.mark.parametrize("version", list(RELEASES)[1:])  # 0.1.0 only starts gateway.cli.appliance
def test_every_program_of_a_release_can_still_be_run(released: Path) -> None:
    assert any(module.endswith(".root_service.__main__") for module in programs(released))
    for module in programs(released):
        assert_runnable(module)


def test_units_and_containers_start_programs_that_exist() -> None:
    files = [*REPO.glob("systemd/*"), *REPO.glob("images/overlay/**/systemd/**/*"), *REPO.glob("images/container/*")]
    text = "".join(path.read_text() for path in files if path.is_file())
    modules = set(re.findall(r'-m"?,? "?(gateway[\w.]*)', text))
    assert {"gateway.root_service", "gateway.container.health", "gateway.appliance.usb"} <= modules
    for module in modules:
        assert_runnable(module)


def test_former_path_runs_the_program(tmp_path: Path) -> None:
    env = beside_env() | {"FOREBAY_DATA_DIR": str(tmp_path)}
    line = [sys.executable, "-m", "gateway.container.health"]
    done = subprocess.run(line, env=env, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 1 and "no broker is running" in done.stdout


def test_former_path_imports_the_same_module() -> None:
    for former, present in [("core.base.topics", "common.base.topics"), ("core.router", "broker.core.router")]:
        assert importlib.import_module(f"gateway.{former}") is importlib.import_module(f"gateway.{present}")
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("gateway.core.unknown")


def test_every_former_path_leads_to_a_module() -> None:
    for former, present in MOVED.items():
        assert importlib.import_module(f"gateway.{former}").__name__ == f"gateway.{present}"
