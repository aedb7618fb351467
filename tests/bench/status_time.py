"""Compare the CPU time of ``forebay status`` in two builds. Each asks its own gateway, and they take turns."""

import argparse
import resource
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from tests.bench import builds
from tests.bench.goals import Goal, judge
from tests.support.process.harness import Broker

ROUNDS: Final = 15
RATIO_MAX: Final = 0.6  # over 0.6.0


def cpu_s_of_status(broker: Broker) -> float:
    line = [sys.executable, "-P", "-m", "gateway", "status", "--data-dir", str(broker.data_dir)]
    env = broker.environment()
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(line, env=env, check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def started(stack: ExitStack, build: Path) -> Broker:
    broker = Broker(Path(stack.enter_context(tempfile.TemporaryDirectory()), "data"))
    broker.root, broker.cli = build, True
    stack.enter_context(broker)
    cpu_s_of_status(broker)  # this caches the bytecode
    return broker


def main() -> int:
    parser = argparse.ArgumentParser(prog="status_time", description=__doc__)
    parser.add_argument("baseline", nargs="?", default="ad2419c3", help="a git revision or folder (%(default)s)")
    baseline = parser.parse_args().baseline
    with ExitStack() as stack:
        other, own = started(stack, builds.find(baseline)), started(stack, builds.find(builds.INSTALLED))
        rounds = [(cpu_s_of_status(own), cpu_s_of_status(other)) for _ in range(ROUNDS)]
    ratio = statistics.median(own_s / other_s for own_s, other_s in rounds)
    return judge(
        [
            Goal("CPU seconds of forebay status", statistics.median(own_s for own_s, _ in rounds)),
            Goal(f"  over {baseline}", ratio, most=RATIO_MAX),
        ]
    )


if __name__ == "__main__":
    sys.exit(main())
