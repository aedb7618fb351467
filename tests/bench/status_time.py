"""Compare the CPU time of ``forebay status`` and ``--help`` in two builds. Each has its own gateway, and they take
turns.
"""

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

COMMANDS: Final = ("--help", "status")
ROUNDS: Final = 15
RATIO_MAX: Final = 0.5  # over 0.8.0


def cpu_s_of(command: str, broker: Broker) -> float:
    line = [sys.executable, "-P", "-m", "gateway", command]
    if command == "status":
        line += ["--data-dir", str(broker.data_dir)]
    env = broker.environment()
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(line, env=env, check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def started(stack: ExitStack, build: Path) -> Broker:
    broker = Broker(Path(stack.enter_context(tempfile.TemporaryDirectory()), "data"))
    broker.root, broker.cli = build, True
    stack.enter_context(broker)
    for command in COMMANDS:
        cpu_s_of(command, broker)  # this caches the bytecode
    return broker


def main() -> int:
    parser = argparse.ArgumentParser(prog="status_time", description=__doc__)
    parser.add_argument("baseline", nargs="?", default="d874a8c1", help="a git revision or folder (%(default)s)")
    baseline = parser.parse_args().baseline
    with ExitStack() as stack:
        other, own = started(stack, builds.find(baseline)), started(stack, builds.find(builds.INSTALLED))
        goals = []
        for command in COMMANDS:
            rounds = [(cpu_s_of(command, own), cpu_s_of(command, other)) for _ in range(ROUNDS)]
            ratio = statistics.median(own_s / other_s for own_s, other_s in rounds)
            goals.append(Goal(f"CPU seconds of forebay {command}", statistics.median(own_s for own_s, _ in rounds)))
            goals.append(Goal(f"  over {baseline}", ratio, most=RATIO_MAX))
    return judge(goals)


if __name__ == "__main__":
    sys.exit(main())
