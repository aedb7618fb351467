"""Find or make the builds that the paired comparison runs. A build is a folder from which ``gateway`` is imported."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from tests.support.process.harness import REPO, gateway_root

INSTALLED = "installed"
CACHE = REPO / "build" / "revisions"

# Runs in the broker as its sitecustomize. After each 20 ms of CPU time, it spins until the slowdown has its share.
SLOWDOWN = """
import atexit, signal, sys, time

wasted_s = 0.0

def waste(*_):
    global wasted_s
    began = time.thread_time()
    owed_s = {share} * (time.process_time() - wasted_s) - wasted_s
    while time.thread_time() - began < owed_s:
        pass
    wasted_s += time.thread_time() - began
    signal.setitimer(signal.ITIMER_PROF, 0.02)

if any(word.endswith("server.broker") for word in sys.orig_argv):  # a timer would outlive the exec of forebay run
    signal.signal(signal.SIGPROF, waste)
    signal.siginterrupt(signal.SIGPROF, False)
    signal.setitimer(signal.ITIMER_PROF, 0.02)
    atexit.register(signal.signal, signal.SIGPROF, signal.SIG_IGN)
"""


class BuildError(Exception):
    pass


def find(name: str) -> Path:
    """Return the build for ``installed``, for a folder, or for a git revision, which is compiled once."""
    if name == INSTALLED:
        return gateway_root()
    if Path(name, "gateway", "__init__.py").exists():
        return Path(name).resolve()
    line = ["git", "rev-parse", "--verify", "--quiet", f"{name}^{{commit}}"]
    commit = subprocess.run(line, cwd=REPO, capture_output=True, text=True, check=False).stdout.strip()
    if not commit:
        raise BuildError(f"{name}: expected {INSTALLED}, a git revision, or a folder that contains gateway/")
    if not (CACHE / commit).exists():
        compile_commit(commit, CACHE / commit)
    return CACHE / commit


def compile_commit(commit: str, target: Path) -> None:
    print(f"  compiling {commit[:8]}, which takes 5 to 17 minutes", file=sys.stderr, flush=True)
    CACHE.mkdir(parents=True, exist_ok=True)
    # Inside the checkout, mypy would find its pyproject.toml, and take modules from the working tree.
    with tempfile.TemporaryDirectory() as name:
        source, unpacked = Path(name, "source"), target.with_suffix(".part")
        subprocess.run(["git", "archive", "--prefix=source/", "-o", f"{source}.tar", commit], cwd=REPO, check=True)
        subprocess.run(["tar", "-xf", f"{source}.tar", "-C", name], check=True)
        line = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", name]
        env = os.environ | {"HATCH_BUILD_HOOKS_ENABLE": "1", "PYTHONPATH": str(compiler_of(source))}
        built = subprocess.run(line, cwd=source, env=env, capture_output=True, text=True, check=False)
        if built.returncode:
            raise BuildError(f"{commit[:8]} does not compile:\n{(built.stdout + built.stderr)[-2000:]}")
        with zipfile.ZipFile(next(Path(name).glob("*.whl"))) as wheel:
            wheel.extractall(unpacked)
        shutil.move(unpacked, target)


def compiler_of(source: Path) -> Path:
    """Install the mypy that a revision pins, since a later version may reject its types. Return the folder."""
    pin, folder = re.findall(r"mypy==[0-9.]+", (source / "pyproject.toml").read_text())[0], source.with_name("mypy")
    subprocess.run(
        [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", folder, pin], check=True
    )
    return folder


def is_compiled(build: Path) -> bool:
    return any((build / "gateway").rglob("router.*.so"))


def slowdown_environment(folder: Path, percent: float) -> dict[str, str]:
    """Return an environment in which a broker takes ``percent`` more CPU time."""
    (folder / "sitecustomize.py").write_text(SLOWDOWN.format(share=percent / 100))
    return {"PYTHONPATH": str(folder)}
