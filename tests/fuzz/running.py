"""Run a fuzz target of this folder in a separate process, against a copy of the source tree."""

import os
import platform
import re
import shutil
import subprocess
import sys
import zlib
from pathlib import Path
from typing import Final

import pytest

from gateway.common.util.files import locked
from tests.support import older_python
from tests.support.peers.cache import CACHE
from tests.support.peers.required import require

ROOT: Final = Path(__file__).parents[2]
PINS: Final = ROOT / "requirements/fuzz.txt"
FOLDER: Final = CACHE / "fuzz"
RUNS_MIN: Final = 500  # they reach all that counts; how many more there are is the machine's affair


def _python() -> str:
    """Return a Python that atheris supports: from PATH, or else from conda-forge."""
    name = f"python{older_python.VERSION}"
    found = shutil.which(name)
    if found and subprocess.run([found, "-V"], capture_output=True).returncode == 0:  # pyenv's stub may have none
        return found
    home = FOLDER / name
    with locked(home):
        if not (home / "complete").exists():
            require(missing="" if shutil.which("micromamba") else f"the fuzzer needs {name} or micromamba")
            older_python.download(home, "linux-64")
            (home / "complete").touch()
    return str(home / "bin" / name)


def _libraries() -> Path:
    """Return the folder with atheris and with the libraries that the targets import."""
    folder = FOLDER / f"libraries-{zlib.crc32(PINS.read_bytes()):08x}"
    with locked(folder):
        if not (folder / "complete").exists():
            older_python.install(folder, "--require-hashes", "--requirement", str(PINS))
            (folder / "complete").touch()
    return folder


def fuzz(target: str, tmp_path: Path, seconds: int, length_max: int, coverage_min: int) -> None:
    """Run a fuzz target. It must find no fault, run RUNS_MIN inputs and reach the given coverage."""
    if (sys.platform, platform.machine()) != ("linux", "x86_64"):
        pytest.skip("atheris has no wheel for this platform")
    FOLDER.mkdir(parents=True, exist_ok=True)
    source = tmp_path / "source"
    older_python.copy_source(source)
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, [source, ROOT, _libraries()]))}
    corpus = tmp_path / "corpus"
    corpus.mkdir()
    options = [
        f"-max_total_time={seconds}",
        f"-max_len={length_max}",
        f"-seed={os.environ.get('FOREBAY_SEED', '1')}",
        "-timeout=60",
        "-rss_limit_mb=1024",
        "-print_final_stats=1",
    ]
    done = subprocess.run(
        [_python(), str(ROOT / "tests" / "fuzz" / target), str(corpus), *options, f"-artifact_prefix={tmp_path}/"],
        capture_output=True,
        text=True,
        env=environment,
        cwd=tmp_path,
    )
    report = done.stdout + done.stderr
    findings = [path.read_bytes().hex() for path in tmp_path.iterdir() if path.is_file()]
    assert done.returncode == 0, f"input {findings}\n{report[-4000:]}"
    assert not findings
    runs = re.search(r"number_of_executed_units: (\d+)", report)
    assert runs is not None, report[-4000:]
    assert int(runs.group(1)) > RUNS_MIN
    coverage = [int(found) for found in re.findall(r"cov: (\d+)", report)]
    assert coverage[-1] > coverage_min, "the code is not instrumented"
    print(f"{target}: {runs.group(1)} inputs, coverage {coverage[-1]}")
