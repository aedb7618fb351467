"""The programs that our units, images and packages start."""

import importlib.util
import re
from pathlib import Path

import pytest

from gateway.common.installation.slots import REFUSED
from tests.support.process.harness import REPO

FILES = [path for folder in ("systemd", "images") for path in (REPO / folder).rglob("*") if path.is_file()]
# These units run during a refused trial too. They end the trial, or write nothing to the data partition.
HARMLESS = {"provision", "confirm", "boot-report", "firewall", "smart"}


@pytest.mark.slow
def test_each_module_that_is_started_can_be_imported_and_is_a_program():
    text = "".join(path.read_text(errors="replace") for path in [*FILES, *REPO.glob("tools/**/*.py")])
    names = set(re.findall(r'-m"?,?\s+"?(gateway[\w.]*)', text))
    assert {"gateway.appliance.root_service", "gateway.appliance.container.health", "gateway.cli.manual"} <= names
    for name in names:
        file = Path(importlib.import_module(name).__file__)
        if file.name == "__init__.py":
            assert importlib.util.find_spec(f"{name}.__main__"), name
        else:
            source = REPO / f"{name.replace('.', '/')}.py"
            assert 'if __name__ == "__main__":' in source.read_text(), name


def test_units_that_write_data_stay_off_only_if_the_trial_is_refused():
    units = {path.stem: path.read_text() for path in FILES if path.suffix == ".service"}
    writers = [
        name
        for name, text in units.items()
        if "/opt/forebay/bin/" in text and name.removeprefix("forebay-") not in HARMLESS
    ]
    assert {"forebay", "forebay-pair", "forebay-root"} <= set(writers)
    for name in writers:
        assert f"ConditionPathExists=!/{REFUSED}\n" in units[name], name
        assert "DefaultDependencies=no" not in units[name], f"{name} must start after sysinit.target"
        assert not re.search("^(Requires|Requisite|BindsTo)=.*forebay-provision", units[name], re.MULTILINE), name
    assert re.search("^Before=.* sysinit.target", units["forebay-provision"], re.MULTILINE)
