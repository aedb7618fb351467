"""Build the Eclipse Sparkplug TCK, and run every profile that applies to Forebay.

It needs a JDK 17, Maven, mosquitto, ip and unshare. The TCK uses port 1883, so each job runs in a network namespace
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
from pathlib import Path

from tests.tck import broker, edge, host
from tests.tck.build import commit_of, compile_kit, statements
from tests.tck.kit import Kit, Result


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


async def job(runs, source: Path, out: Path, scratch: Path) -> bool:
    """Run tests, and return whether all have passed. A test without a result gets a second try in a new TCK."""
    advice = {id for id, text in statements(source).items() if "SHOULD" in text and "MUST" not in text}
    kit, passed = Kit(os.environ["TCK_JARS"], scratch, advice), True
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
    parser.add_argument("source", type=Path, help="a checkout of eclipse-sparkplug/sparkplug, branch 3.x")
    parser.add_argument("patterns", nargs="*", default=["*"], help="the tests to run, such as 'mapping/*'")
    parser.add_argument("--out", type=Path, default=Path("build/tck"), help="for the build and each test's report")
    parser.add_argument("--jobs", type=int, default=2, help="TCKs that run at once")
    parser.add_argument("--job", type=int, help=argparse.SUPPRESS)
    options = parser.parse_intermixed_args()
    out, runs = options.out.resolve(), plan(options.patterns)
    if options.job is not None:
        subprocess.run([shutil.which("ip") or "/usr/sbin/ip", "link", "set", "lo", "up"], check=True)
        with tempfile.TemporaryDirectory() as scratch:
            return not asyncio.run(job(runs[options.job :: options.jobs], options.source, out, Path(scratch)))
    if not (options.source / "tck/src/main/java").is_dir():
        parser.error(f"{options.source} is not a checkout of eclipse-sparkplug/sparkplug")
    if not runs:
        parser.error("no test matches")
    if missing := [name for name in ("javac", "mvn", "unshare") if shutil.which(name) is None]:
        parser.error(f"not installed: {', '.join(missing)}")
    out.mkdir(parents=True, exist_ok=True)
    environment = os.environ | {"TCK_JARS": compile_kit(options.source, out)}
    print(f"TCK commit {commit_of(options.source)}; {len(runs)} tests; reports in {out}", flush=True)
    command = ["unshare", "-rn" if os.getuid() else "-n", sys.executable, "-m", "tests.tck", *sys.argv[1:]]
    jobs = [subprocess.Popen([*command, f"--job={n}"], env=environment) for n in range(min(options.jobs, len(runs)))]
    failed = sum(one.wait() != 0 for one in jobs)
    print("some tests failed" if failed else "no assertion failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
