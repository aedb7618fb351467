"""Compare two builds on rows of the plant benchmark, with a confidence interval.

Both brokers run at once on the same core, and get the load in short alternating rounds, so that a change in the
machine's speed affects both. A process also has luck of its own, in its memory layout, hash seed and files. So the
brokers are started several times, and the interval comes from the ratios of those starts, not of single rounds.
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.bench import builds
from tests.bench.intervals import Ratio, ratio_of
from tests.bench.measuring import cores, pinned
from tests.bench.plant.load import Load
from tests.bench.plant.rows import ROWS, Row, connected, server, usage
from tests.bench.workloads import FOREBAY
from tests.support.process.harness import Broker

ROW_OF = {row.name: row for row in ROWS}
FIRST_LOOK_S = 5.5  # within which the alarms get to know new machines, which is no cost of each message
CPU_ROWS = "json,tls,spb,spb-declared,spb-away"


class Contestant(NamedTuple):
    build: Path
    settings: Mapping[str, str] = {}
    slowdown_percent: float = 0


class Plan(NamedTuple):
    starts: int = 12
    rounds: int = 20  # for each broker, in each start
    round_s: float = 0.1


class Result(NamedTuple):
    """What one broker did between its start and its stop."""

    cpu_us: float  # per message
    rate: float  # messages/s


class Comparison(NamedTuple):
    row: str
    figure: str
    ratio: Ratio  # of the candidate to the baseline

    def verdict(self) -> str:
        if not self.ratio.differs():
            return "no difference found"
        is_higher = self.ratio.value > 1
        return "better" if is_higher == (self.figure == "rate") else "worse"


class Meter:
    """Adds up the rounds of one broker."""

    def __init__(self, broker: Broker, load: Load) -> None:
        self.broker, self.load = broker, load
        self.seconds = 0.0
        # The CPU time is that of the whole start, so that work which is put off until after a round still counts.
        self.cpu_s_before, self.sent_before = usage(broker.pid)[0], load.sent

    def run_round(self, seconds: float) -> None:
        began = time.monotonic()
        self.load.run(seconds)
        self.seconds += time.monotonic() - began

    def result(self) -> Result:
        messages = self.load.sent - self.sent_before
        cpu_s = usage(self.broker.pid)[0] - self.cpu_s_before
        return Result(cpu_s / messages * 1e6, messages / self.seconds)


@contextmanager
def starting(contestant: Contestant, row: Row) -> Iterator[tuple[Broker, int]]:
    """Start a fresh broker without waiting for it. Yield it with the port for the load."""
    with tempfile.TemporaryDirectory() as name:
        broker, port = server(FOREBAY, Path(name), row.shape)
        broker.root, broker.cli = contestant.build, True  # only the command is the same in all releases
        broker.settings |= contestant.settings
        if contestant.slowdown_percent:
            broker.env |= builds.slowdown_environment(Path(name), contestant.slowdown_percent)
        with pinned(cores()[0]):
            broker.start(wait=False)
        try:
            yield broker, port
        finally:
            broker.kill9()


def measure_start(contestants: Sequence[Contestant], row: Row, plan: Plan) -> list[Result]:
    warm_s = min(row.warm_s, 5 * plan.round_s)
    load_s = warm_s + plan.rounds * (plan.round_s + 0.01)  # a round can send a few messages more than its share
    with ExitStack() as stack:
        started = [stack.enter_context(starting(contestant, row)) for contestant in contestants]
        loads = []
        for broker, port in started:
            broker.wait_ready()
            loads.append(stack.enter_context(closing(connected(port, broker, row.shape, load_s))))
        stack.enter_context(pinned(cores()[1]))
        for load in loads:
            load.run(warm_s)
            load.confirm()
        time.sleep(FIRST_LOOK_S)
        meters = [Meter(broker, load) for (broker, _), load in zip(started, loads, strict=True)]
        for _ in range(plan.rounds):
            for meter in meters:
                meter.run_round(plan.round_s)
        for load in loads:
            load.confirm()
        return [meter.result() for meter in meters]


def compare(baseline: Contestant, candidate: Contestant, row: Row, plan: Plan) -> list[Comparison]:
    before, after = [], []
    for start in range(plan.starts):
        if start % 2:  # each one goes first in half of the starts
            new, old = measure_start([candidate, baseline], row, plan)
        else:
            old, new = measure_start([baseline, candidate], row, plan)
        before.append(old)
        after.append(new)
    cpu = ratio_of([result.cpu_us for result in after], [result.cpu_us for result in before])
    rate = ratio_of([result.rate for result in after], [result.rate for result in before])
    found = [Comparison(row.name, "CPU per message", cpu)]
    if not row.shape.rate:  # otherwise the load sets the rate
        found.append(Comparison(row.name, "rate", rate))
    return found


def parser() -> argparse.ArgumentParser:
    made, plan = argparse.ArgumentParser(prog="paired", description=__doc__), Plan()
    made.add_argument("baseline", help=f"a git revision, a folder that contains gateway/, or {builds.INSTALLED}")
    made.add_argument("candidate", nargs="?", default=builds.INSTALLED, help="likewise (%(default)s)")
    made.add_argument("--only", default=CPU_ROWS, metavar="ROWS", help=f"some of {','.join(ROW_OF)} (%(default)s)")
    made.add_argument("--starts", type=int, default=plan.starts, help="more give a narrower interval (%(default)s)")
    made.add_argument("--rounds", type=int, default=plan.rounds, help="in each start (%(default)s)")
    made.add_argument("--seconds", type=float, default=plan.round_s, help="of a round (%(default)s)")
    made.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the candidate")
    made.add_argument("--slow-down", type=float, default=0, metavar="PERCENT", help="add CPU time to the candidate")
    return made


def main(arguments: Sequence[str]) -> int:
    """Print the comparisons, and return 1 if the candidate is worse in any."""
    command = parser()
    chosen = command.parse_args(arguments)
    if unknown := set(chosen.only.split(",")) - set(ROW_OF):
        command.error(f"--only {','.join(sorted(unknown))}: expected some of {','.join(ROW_OF)}")
    if not all("=" in setting for setting in chosen.set):
        command.error("--set: expected KEY=VALUE")
    if chosen.starts < 2 or chosen.rounds < 1 or chosen.seconds <= 0:
        command.error("expected at least two starts and one round, of more than 0 seconds")
    try:
        baseline = Contestant(builds.find(chosen.baseline))
        settings = dict(setting.split("=", 1) for setting in chosen.set)
        candidate = Contestant(builds.find(chosen.candidate), settings, chosen.slow_down)
    except builds.BuildError as error:
        command.error(str(error))
    kinds = ["compiled" if builds.is_compiled(side.build) else "interpreted" for side in (candidate, baseline)]
    print(f"{chosen.candidate} ({kinds[0]}) over {chosen.baseline} ({kinds[1]}), with 95% confidence intervals")
    plan, verdicts = Plan(chosen.starts, chosen.rounds, chosen.seconds), []
    for name in chosen.only.split(","):
        for comparison in compare(baseline, candidate, ROW_OF[name], plan):
            print(f"{name}: {comparison.figure} {comparison.ratio}: {comparison.verdict()}", flush=True)
            verdicts.append(comparison.verdict())
    return 1 if "worse" in verdicts else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
