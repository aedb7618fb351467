"""The steps of the package's build that need no download. ``make package TASK=check`` tries the result."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from gateway.appliance.image.apt_sources import RELEASES
from gateway.appliance.image.plan import ARCHITECTURES
from tests.support.process.harness import REPO
from tools import deb
from tools.packing import bytecode, interpreter, wheel

# What the product makes from annotations and docstrings: the commands, and the operations with their schemas
DESCRIBE = """
import runpy
from gateway.manage.catalog import catalog
runpy.run_module("gateway.cli.command_reference", run_name="__main__")
print([(each.name, each.schema, each.downloads, each.function.__doc__) for each in catalog()])
"""


def test_the_carried_python_is_the_one_that_the_tests_run_on():
    assert (REPO / ".python-version").read_text().strip() == interpreter.VERSION


@pytest.mark.parametrize("release", RELEASES)
def test_each_carried_package_has_a_hash_for_each_architecture(release):
    for name in interpreter.PINS["releases"][release]["carried"]:
        hashes = interpreter.PINS["packages"][name]["sha256"]
        assert {architecture: len(digest) for architecture, digest in hashes.items()} == dict.fromkeys(
            ARCHITECTURES, 64
        )


@pytest.mark.needs("dpkg")
def test_a_cross_build_takes_the_settings_and_headers_of_its_target(tmp_path):
    other = next(name for name in ARCHITECTURES if name != wheel.own_architecture())
    machine = ARCHITECTURES[other]
    settings = tmp_path / interpreter.LIBRARY / f"_sysconfigdata__linux_{machine}-linux-gnu.py"
    settings.parent.mkdir(parents=True)
    settings.write_text("build_time_vars = {}\n")
    env = wheel.compiler_environment(other, tmp_path)
    assert [path.name for path in Path(env["PYTHONPATH"]).iterdir()] == [settings.name]
    assert (env["_PYTHON_SYSCONFIGDATA_NAME"], env["CC"]) == (settings.stem, f"{machine}-linux-gnu-gcc")
    assert f"-I{tmp_path}/include/python{interpreter.VERSION}" in env["CPPFLAGS"].split()


def run_from(site, program):
    env = {**os.environ, "PYTHONPATH": str(site)}
    return subprocess.check_output([sys.executable, "-P", "-c", program], env=env, text=True)


@pytest.mark.parametrize(
    ("module", "decorator", "is_kept"),
    [
        ("gateway/broker/part", "", False),
        ("gateway/broker/part", "@final", False),
        ("gateway/broker/part", "@command", True),
        ("gateway/cli/part", "", True),
        ("library/part", "", True),
    ],
)
def test_bytecode_omits_only_what_nothing_reads(tmp_path, module, decorator, is_kept):
    site = tmp_path / "site-packages"
    source = site / f"{module}.py"
    source.parent.mkdir(parents=True)
    (site / module.partition("/")[0] / "__init__.py").touch()
    prelude = "from typing import final\ncommand = final\nclass Row:\n    size: int\n"
    source.write_text(f"{prelude}{decorator}\ndef work(size: int): 'Work.'\n")
    bytecode.write_all(site, tmp_path)
    shown = "list(work.__annotations__), work.__doc__, list(Row.__annotations__)"
    printed = run_from(site, f"from {module.replace('/', '.')} import Row, work; print({shown})")
    assert printed == ("['size'] Work. ['size']\n" if is_kept else "[] None ['size']\n")


@pytest.mark.slow
def test_the_commands_and_the_api_are_the_same_on_the_shipped_bytecode(tmp_path):
    site = tmp_path / "site-packages"
    for package in (*bytecode.OWN_PACKAGES, "firmware_profiles"):
        shutil.copytree(REPO / package, site / package, ignore=shutil.ignore_patterns("__pycache__"))
    bytecode.write_all(site, tmp_path)
    assert run_from(site, DESCRIBE) == run_from(REPO, DESCRIBE)


@pytest.mark.slow
def test_shell_completion_scripts_are_found_and_work(tmp_path: Path) -> None:
    deb._completions(tmp_path, Path(sys.executable))
    found = {path: (tmp_path / path).read_text() for path in deb.COMPLETIONS.values()}
    assert found[deb.COMPLETIONS["zsh"]].startswith("#compdef forebay\n")
    assert "nospace" in found[deb.COMPLETIONS["bash"]]
    (tmp_path / "forebay").write_text(f'#!/bin/sh\nexec "{sys.executable}" -P -m gateway "$@"\n')
    (tmp_path / "forebay").chmod(0o755)
    line = f". {tmp_path / deb.COMPLETIONS['bash']}; COMP_WORDS=(forebay sess) COMP_CWORD=1"
    done = subprocess.run(
        ["bash", "-c", f"{line}; _forebay_completion forebay; echo $COMPREPLY"],
        env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}", "PYTHONPATH": str(REPO)},
        capture_output=True,
        text=True,
    )
    assert (done.stdout, done.stderr) == ("sessions\n", "")
