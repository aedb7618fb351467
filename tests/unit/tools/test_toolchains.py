"""A missing or old toolchain is named, and the peers' own files declare the same versions."""

import json
import tomllib
from pathlib import Path

import pytest

from tests.support.peers import toolchains
from tests.support.process.harness import REPO


@pytest.mark.parametrize(
    ("program", "script", "reason"),
    [
        ("cargo", "echo 'cargo 1.99.0 (abc 2026-09-01)'", "cargo 1.100 or newer is needed, and {} is 1.99.0"),
        ("cargo", "echo 'cargo 1.100.0 (abc 2026-11-05)'", ""),
        ("go", "echo 'go version go1.24.4 linux/amd64'", "go 1.27 or newer is needed, and {} is 1.24.4"),
        ("java", "exit 1", "java 25 or newer is needed, and {} is unknown"),
        ("cc", "exit 1", "cc does not know -std=gnu23"),
    ],
)
def test_an_old_program_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, program: str, script: str, reason: str
) -> None:
    file = tmp_path / program
    file.write_text(f"#!/bin/sh\n{script}\n")
    file.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert toolchains.missing(program) == reason.format(file)
    assert toolchains.missing("node") == "node 26 is not installed"


def test_the_peers_declare_the_same_versions() -> None:
    oldest, peers = toolchains.OLDEST, REPO / "tests/support/peers"
    pom = (peers / "pom.xml").read_text()
    assert f"<maven.compiler.release>{oldest['java']}<" in pom
    assert f"<requireMavenVersion><version>{oldest['mvn']}<" in pom
    assert json.loads((REPO / "tests/system/node/package.json").read_text())["engines"]["node"] == f">={oldest['node']}"
    assert tomllib.loads((peers / "plc/open62541/Cargo.toml").read_text())["package"]["rust-version"] == oldest["cargo"]
