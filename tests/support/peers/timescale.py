"""A real TimescaleDB: Debian 13's packages, unpacked into build/peers. It runs with their own C library, so it needs
neither root nor that release of Debian. ``python -m tests.support.peers.timescale`` downloads it.
"""

import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.support.peers.databases import Postgres

ROOT = Path(__file__).parents[3] / "build/peers/timescale"
PROGRAMS = ROOT / "usr/lib/postgresql/17/bin"
SOURCE = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main"
NEEDED = re.compile(r"^Inst (postgresql-(?:client-)?17\S*|zlib1g|lib(?!llvm|z3|perl)\S+)", re.MULTILINE)


class Timescale(Postgres):
    program = PROGRAMS / "postgres" if (ROOT / "complete").exists() else None

    def command(self):
        options = ["--shared_preload_libraries=timescaledb", "--timescaledb.telemetry_level=off", "--jit=off"]
        return [*super().command(), *options]

    def reset(self):
        super().reset()
        self.query("CREATE EXTENSION timescaledb")


def _unpack(folder):
    for name in ("lists/partial", "cache"):
        (folder / name).mkdir(parents=True)
    (folder / "sources.list").write_text(SOURCE + "\n")
    (folder / "status").touch()
    places = {"Etc::sourcelist": "sources.list", "State::lists": "lists", "State::status": "status", "Cache": "cache"}
    options = ["-oDir::Etc::sourceparts=-", *(f"-oDir::{key}={folder / name}" for key, name in places.items())]

    def apt(*words):
        return subprocess.run(["apt-get", *options, *words], cwd=folder, check=True, stdout=subprocess.PIPE, text=True)

    apt("update")
    apt(
        "download", *NEEDED.findall(apt("-s", "--no-install-recommends", "install", "postgresql-17-timescaledb").stdout)
    )
    for package in folder.glob("*.deb"):
        subprocess.run(["dpkg-deb", "-x", package, ROOT], check=True)


def _use_own_libraries():
    """Put a script in the place of each program. It keeps the name, by which PostgreSQL finds its other files."""
    loader = next(ROOT.glob("usr/lib/*-linux-gnu/ld-linux*"))
    for program in list(PROGRAMS.iterdir()):
        binary = program.rename(program.with_suffix(".bin"))
        start = f'exec "{loader}" --library-path "{loader.parent}" --argv0 "$0" "{binary}" "$@"'
        program.write_text(f"#!/bin/sh\n{start}\n")
        program.chmod(0o755)


def main():
    if Timescale.program is None:
        shutil.rmtree(ROOT, ignore_errors=True)
        ROOT.mkdir(parents=True)
        with tempfile.TemporaryDirectory() as folder:
            _unpack(Path(folder))
        _use_own_libraries()
        (ROOT / "complete").touch()


if __name__ == "__main__":
    main()
