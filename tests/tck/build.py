"""Compile the TCK with javac, without its own Gradle build, which also renders the specification."""

import os
import re
import shutil
import subprocess
from hashlib import sha256
from pathlib import Path

from tests.support.peers import maven

HERE = Path(__file__).parent
_STATEMENT = re.compile(r"\[tck-(?:not-)?testable\s+tck-id-([\w-]+)\]#(?:\[yellow-background\]\*)?(.*?)\*#", re.DOTALL)


def commit_of(source: Path) -> str:
    found = subprocess.run(["git", "-C", source, "rev-parse", "HEAD"], capture_output=True, text=True, check=False)
    return found.stdout.strip() or "unknown"


def compile_kit(source: Path, out: Path) -> str:
    """Build the TCK under ``out``, and return its class path."""
    jars, classes = maven.classpath(HERE / "pom.xml", out / "maven"), out / "classes"
    files = [file for file in (source / "tck/src/main/java").rglob("*.java") if file.stem != "Requirements"]
    sections = {name for file in files for name in re.findall(r"\bSections\.([A-Z][A-Z0-9_]+)", file.read_text())}
    generated = [
        _constants(out, "test.common", "Requirements", _requirements(source)),
        _constants(out, "sparkplug", "Sections", {name: name.lower() for name in sections}),
    ]
    inputs = [*files, *generated, HERE / "Launcher.java"]
    digest, stamp = sha256(b"".join(file.read_bytes() for file in sorted(inputs))).hexdigest(), classes / "digest"
    if stamp.exists() and stamp.read_text() == digest:
        return f"{classes}{os.pathsep}{jars}"
    shutil.rmtree(classes, ignore_errors=True)
    options = ["-nowarn", "-proc:none", "-encoding", "UTF-8", "-cp", jars, "-d", classes]
    subprocess.run(["javac", *options, *inputs], check=True)
    stamp.write_text(digest)
    return f"{classes}{os.pathsep}{jars}"


def statements(source: Path) -> dict[str, str]:
    """Return the statements of the specification by id."""
    chapters = sorted((source / "specification/src/main/asciidoc/chapters").glob("*.adoc"))
    return {id: text for chapter in chapters for id, text in _STATEMENT.findall(chapter.read_text())}


def _requirements(source: Path) -> dict[str, str]:
    """Return the id and the text of each statement, under the names that the TCK imports."""
    found = {}
    for id, text in statements(source).items():
        name = id.upper().replace("-", "_")
        found |= {f"ID_{name}": id, name: " ".join(text.replace("\\", "").replace('"', "'").split())}
    return found


def _constants(out: Path, package: str, name: str, values: dict[str, str]) -> Path:
    fields = [f'    public static final String {key} = "{value}";' for key, value in sorted(values.items())]
    file = out / f"{name}.java"
    file.write_text(
        "\n".join([f"package org.eclipse.sparkplug.tck.{package};", f"public class {name} {{", *fields, "}"])
    )
    return file
