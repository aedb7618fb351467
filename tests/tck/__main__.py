"""Run every profile of the Eclipse Sparkplug TCK that applies to Forebay.

It needs a JDK, Maven, mosquitto, ip and unshare. The TCK uses port 1883, so each job runs in a network namespace
that has only loopback. Exits with 1 if an assertion fails or a test has no result.
"""

import argparse
import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import traceback
from collections import Counter
from contextlib import AsyncExitStack
from fnmatch import fnmatch
from functools import partial
from hashlib import sha256
from pathlib import Path

from tests.support.peers import maven, toolchains
from tests.tck import broker, edge, extension, host
from tests.tck.kit import HERE, Kit, Result

JAR = "sparkplug-tck.jar"  # in the folder of the reports
# In this release, the test waits for events of the broker that the TCK runs in, and so cannot judge another broker.
BROKEN_TESTS = {"sparkplug-tck-3.0.0.jar": "AwareBroker"}


def plan(patterns: list[str]) -> list[tuple[str, str, object]]:
    """Return the subject, the test and the function of each run."""
    subjects = {"listener": (broker.TESTS, broker.run), "host": (host.TESTS, host.run)}
    for name, kind in (("replay", edge.Replayed), ("mapping", edge.Mapped), ("republish", edge.Republished)):
        subjects[name] = edge.TESTS, partial(edge.run, kind, False, "5")
        subjects[f"{name}-backlog"] = edge.TESTS, partial(edge.run, kind, True, "5")
        if kind is not edge.Mapped:  # it shares the replay's connections
            subjects[f"{name}-3.1.1"] = edge.TESTS[:2], partial(edge.run, kind, False, "3.1.1")
    subjects["simulate"] = edge.TESTS[:-1], partial(edge.run, edge.Simulated, False, "5")  # it takes one server
    runs = [(subject, test, run) for subject, (tests, run) in subjects.items() for test in tests]
    return [one for one in runs if any(fnmatch(f"{one[0]}/{one[1]}", pattern) for pattern in patterns)]


async def job(runs, out: Path, scratch: Path) -> bool:
    """Run tests, and return whether all have passed. A test without a result gets a second try in a new TCK."""
    kit, passed = Kit(os.environ["HIVEMQ_JARS"], out / JAR, scratch), True
    await kit.start()
    try:
        for number, (subject, test, run) in enumerate(runs):
            for attempt in "ab":
                folder = scratch / f"n{number}{attempt}"
                folder.mkdir()
                kit.reset()
                try:
                    async with AsyncExitStack() as stack:
                        result = await run(kit, stack, folder, test)
                except Exception:  # a set-up that fails must not cost the other tests
                    traceback.print_exc()
                    result = Result(Counter(), [], [], traceback.format_exc(), blocked=bool(kit.of("TEST_CONTROL")))
                await asyncio.sleep(1)  # the wills of the ended clients are no part of the next test
                if result.blocked:
                    await kit.stop()
                    await kit.start()
                if result.counts:
                    break
            logs = "".join(f"\n{file.name}:\n{file.read_text()}" for file in sorted(folder.glob("*.log")))
            (out / f"{subject}-{test}.txt").write_text(result.report + logs)
            lines = [
                f"{subject}/{test}: {result.counts['PASS']} passed, {len(result.failed)} failed, "
                f"{result.counts['NOT EXECUTED']} not executed",
                *(f"    FAILED {id}" for id in result.failed),
                *(f"    SHOULD {id}" for id in result.warned),
                *([] if result.counts["PASS"] else ["    NO RESULT"]),
            ]
            print("\n".join(lines), flush=True)
            passed &= result.counts["PASS"] > 0 and not result.failed
    finally:
        await kit.stop()
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.tck", description=__doc__)
    parser.add_argument("kit", type=Path, help="Eclipse-Sparkplug-TCK-VERSION.zip, or the ZIP file or jar inside it")
    parser.add_argument("patterns", nargs="*", default=["*"], help="the tests to run, such as 'mapping/*'")
    parser.add_argument("--out", type=Path, default=Path("build/tck"), help="for the TCK's jar and each test's report")
    parser.add_argument("--jobs", type=int, default=2, help="TCKs that run at once")
    parser.add_argument("--job", type=int, help=argparse.SUPPRESS)
    options = parser.parse_intermixed_args()
    try:
        archive = extension.File(options.kit.name, options.kit.read_bytes())
        jar = extension.jar_in(archive)
    except (OSError, ValueError) as error:
        parser.error(f"{options.kit} is not a ready-built TCK: {error}")
    out, wanted = options.out.resolve(), plan(options.patterns)
    broken = BROKEN_TESTS.get(jar.name)
    runs = [(subject, test, run) for subject, test, run in wanted if test != broken]
    if options.job is not None:
        subprocess.run([shutil.which("ip") or "/usr/sbin/ip", "link", "set", "lo", "up"], check=True)
        with tempfile.TemporaryDirectory() as scratch:
            return not asyncio.run(job(runs[options.job :: options.jobs], out, Path(scratch)))
    if runs != wanted:
        print(f"skipped {broken}: in {jar.name}, that test works only for the TCK's own broker", flush=True)
    if not runs:
        parser.error("no test matches")
    if why := toolchains.missing("java", "javap", "mvn", "unshare"):
        parser.error(why)
    out.mkdir(parents=True, exist_ok=True)
    (out / JAR).write_bytes(jar.content)
    environment = os.environ | {"HIVEMQ_JARS": maven.classpath(HERE / "pom.xml", out / "maven")}
    print(f"{archive.name} with SHA-256 {sha256(archive.content).hexdigest()}")
    print(f"{len(runs)} tests; reports in {out}", flush=True)
    command = ["unshare", "-rn" if os.getuid() else "-n", sys.executable, "-m", "tests.tck", *sys.argv[1:]]
    jobs = [subprocess.Popen([*command, f"--job={n}"], env=environment) for n in range(min(options.jobs, len(runs)))]
    failed = sum(one.wait() != 0 for one in jobs)
    print("some tests failed" if failed else "no assertion failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
