"""Resolve the jars of a Java peer with Maven, once."""

import fcntl
import os
import subprocess
from pathlib import Path

from tests.support.peers import toolchains

# With these options, a JVM starts in less than half the CPU time, and runs slower.
QUICK_START = ("-XX:TieredStopAtLevel=1", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote")


def known(pom: Path, cache: Path) -> str:
    """Return the class path that was resolved before, if it is still complete."""
    file = cache / "classpath"
    if not file.exists() or file.stat().st_mtime < pom.stat().st_mtime:
        return ""
    found = file.read_text().strip()
    return found if found and all(Path(jar).exists() for jar in found.split(os.pathsep)) else ""


def classpath(pom: Path, cache: Path) -> str:
    """Return the jars of the POM's dependencies. The first call downloads them into Maven's own repository."""
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # several processes test at once
        found = known(pom, cache)
        if found:
            return found
        file = cache / "classpath"
        fresh = file.with_suffix(".new")
        goals = ["enforcer:enforce", "dependency:build-classpath"]
        subprocess.run(
            ["mvn", "-q", "-B", "-f", str(pom), *goals, f"-Dmdep.outputFile={fresh}"],
            env={"MAVEN_OPTS": " ".join(QUICK_START), **os.environ},
            check=True,
            capture_output=True,
            text=True,
            timeout=600,
        )
        fresh.replace(file)
        return file.read_text().strip()


def missing(pom: Path, cache: Path, product: str) -> str:
    """Return why the jars cannot be run here, or "" if they can."""
    if why := toolchains.missing("java") if known(pom, cache) else toolchains.missing("java", "mvn"):
        return why
    try:
        classpath(pom, cache)
    except (OSError, subprocess.SubprocessError) as e:
        return f"Maven could not get the jars of {product}: {getattr(e, 'stdout', '') or e}"
    return ""
