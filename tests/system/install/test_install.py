"""Install with pip outside the checkout, as a user does, and collect data with four commands."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.process.cli_gateway import Installed
from tests.support.process.harness import REPO

pytestmark = pytest.mark.timeout(1800)


def run(*line: str | Path, cwd: Path, **env: str) -> str:
    clean = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "HATCH_", "GIT_"))}
    done = subprocess.run(line, cwd=cwd, env=clean | env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def sdist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("sdist")
    run(sys.executable, "-m", "hatchling", "build", "-t", "sdist", "-d", folder, cwd=REPO)
    (archive,) = folder.iterdir()
    return archive


@pytest.fixture
def unpacked(sdist: Path, tmp_path: Path) -> Path:
    run("tar", "-xf", sdist, cwd=tmp_path)
    return tmp_path / sdist.name.removesuffix(".tar.gz")


def four_commands(tmp_path: Path, source: str | Path, kind: str, **env: str) -> None:
    run(sys.executable, "-m", "venv", "--without-pip", "venv", cwd=tmp_path)
    pip = (sys.executable, "-m", "pip", "--python", "venv/bin/python")
    run(*pip, "install", "--no-compile", "--disable-pip-version-check", source, cwd=tmp_path, **env)
    gateway = Installed(tmp_path / "gateway", [str(tmp_path / "venv/bin/forebay")])
    gateway.init()
    printed = gateway.run("collector", "add", "other", "historian", "--topic", "line/#")
    with gateway:  # forebay run
        with gateway.plc() as plc:
            for number in range(20):
                plc.publish_done("line/count", b"%d" % number)
        (password,) = re.findall(r"^  password +(\S+)$", printed, re.MULTILINE)
        (address,) = re.findall(r"^  address +(\S+), port (\d+)$", printed, re.MULTILINE)
        got = run(
            "mosquitto_sub",
            "-h",
            address[0],
            "-p",
            address[1],
            "--cafile",
            "var/ca/ca.crt",
            "-u",
            "historian",
            "-P",
            password,
            "-i",
            "historian",
            "-c",
            "-q",
            "1",
            "-t",
            "line/#",
            "-C",
            "20",
            "-W",
            "60",
            cwd=gateway.folder,
        )
    assert got.split() == [str(number) for number in range(20)]
    assert gateway.run("--version").endswith(f"({kind})\n")


def test_sdist_contains_the_files_that_make_needs(unpacked: Path) -> None:
    assert "tools/setup" in run("make", "-n", "run", "test", "image", cwd=unpacked)
    for folder in ("images", "requirements", "systemd", "tools"):
        wanted = {path.relative_to(REPO) for path in (REPO / folder).rglob("*") if "__pycache__" not in path.parts}
        assert [path for path in wanted if not os.path.lexists(unpacked / path)] == []


@pytest.mark.needs("mosquitto_sub", "git")
def test_install_from_a_git_url_needs_no_compiler_and_works(unpacked: Path, tmp_path: Path) -> None:
    git = ("git", "-c", "user.name=test", "-c", "user.email=test@example.invalid")
    sources = (".", ":!tests")  # a wheel has no tests, which are most of the files
    for words in (("init", "-q"), ("config", "core.compression", "0"), ("add", *sources), ("commit", "-qm", "Sources")):
        run(*git, *words, cwd=unpacked)
    four_commands(tmp_path, f"git+file://{unpacked}", "interpreted", CC="/nonexistent/cc")
    assert list(tmp_path.glob("venv/lib/*/site-packages/gateway/web/site/index.html")), "the manual is installed"


@pytest.mark.needs("mosquitto_sub", "gcc")
def test_install_compiles_on_request_and_leaves_the_sources_clean(unpacked: Path, tmp_path: Path) -> None:
    """Only two modules are compiled here. The build that the other tests run on has compiled them all."""
    project = unpacked / "pyproject.toml"
    text, found = re.subn(
        r'include = \[[^]]*"/gateway/broker/core/[^]]*\]',
        'include = ["/gateway/broker/core/router.py", "/sparkplug/scan.py"]',
        project.read_text().replace('opt_level = "3"', 'opt_level = "0"'),
    )
    assert found == 1
    project.write_text(text)
    four_commands(tmp_path, unpacked, "compiled", HATCH_BUILD_HOOKS_ENABLE="1")
    assert list(unpacked.rglob("*.so")) == []
