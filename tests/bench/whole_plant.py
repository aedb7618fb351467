"""Run a whole plant on one core, through an outage of its destinations, and count its rows. Exits with 1 on a miss.

docs/reference/benchmarks.md describes the plant and the method.
"""

import argparse
import contextlib
import itertools
import math
import random
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple, final

from tests.bench import builds
from tests.bench.goals import Goal, judge
from tests.bench.measuring import cores, on_core
from tests.bench.plant_site import count, figures
from tests.bench.plant_site.clients import Span, now_ms
from tests.bench.plant_site.figures import CATCH_UP, OUTAGE, STEADY, CatchUp, Phase
from tests.bench.plant_site.site import OUTPUT, Site, missing
from tests.bench.plant_site.usage import BROKER, WEB, profile_summary, profiled

VICTIMS: Final = (BROKER, f"output {OUTPUT}", "input opcua", BROKER, "input modbus", BROKER, WEB)
KILLING_SHARE: Final = 0.4  # of the run. Later kills would hide a growth of memory.
PATIENCE, LONG_RUN_PATIENCE = 3, 10  # how long to wait for a destination, in lengths of the outage
DRAIN_S: Final = 600
POLL_S: Final = 0.5
FAULTS_SHOWN: Final = 20


def next_second_ms() -> int:
    return 1000 * (now_ms() // 1000 + 1)


@final
class Run:
    def __init__(self, site: Site, options: argparse.Namespace) -> None:
        self.site, self.options = site, options
        self.phases: list[Phase] = []
        self.catch_ups: list[CatchUp] = []
        self.profiles: list[Path] = []
        self.kills = 0
        self._began = time.monotonic()
        self._victims, self._chance = itertools.cycle(VICTIMS), random.Random(1)

    def note(self, text: str) -> None:
        print(f"  {time.strftime('%T')} {text}", file=sys.stderr, flush=True)

    def cycles(self) -> None:
        """Run one cycle, or as many as begin within ``--minutes``. Such a long run ends with a steady phase."""
        end = self._began + 60 * self.options.minutes
        while not self.phases or time.monotonic() < end:
            self._steady()
            went_away = time.monotonic()
            with self._phase(OUTAGE):
                self.site.stop_destinations()
                self._pass(self.options.outage)
            self.site.start_destinations()
            with self._phase(CATCH_UP):
                self._catch_up(time.monotonic() - went_away)
        if self.options.minutes:
            self._steady()

    def _steady(self) -> None:
        with self._phase(STEADY):
            self._pass(self.options.steady)

    @contextlib.contextmanager
    def _phase(self, kind: str) -> Iterator[None]:
        self.note(kind)
        self.site.label_processes()
        with contextlib.ExitStack() as stack:
            if self.options.profile and len(self.profiles) < len(figures.KINDS):
                self.profiles.append(self.options.profile / f"{kind}.perf")
                stack.enter_context(profiled(self.site.broker.pid, self.profiles[-1]))
            began = time.monotonic()
            yield
            span = Span(began, time.monotonic())
        self.phases.append(Phase(kind, span, max(map(self.site.backlog, self.site.queues))))

    def _pass(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self._maybe_kill(seconds / 2)
        self.site.wait(lambda: time.monotonic() >= end, "the phase ends", math.inf)

    def _maybe_kill(self, within_s: float) -> None:
        if self.options.kills and time.monotonic() - self._began < KILLING_SHARE * 60 * self.options.minutes:
            time.sleep(self._chance.uniform(0, within_s))
            victim = next(self._victims)
            self.note(f"kill {victim}")
            if self.site.kill(victim):
                self.kills += 1

    def _catch_up(self, outage_s: float) -> None:
        began = time.monotonic()
        end = began + outage_s * (LONG_RUN_PATIENCE if self.options.minutes else PATIENCE)
        waiting = [CatchUp(name, outage_s, self.site.messages_per_s) for name in self.site.queues]
        self.catch_ups += waiting
        self._maybe_kill(outage_s / 4)
        while waiting and time.monotonic() < end:
            time.sleep(POLL_S)
            for catch_up in waiting:
                backlog = self.site.backlog(catch_up.destination)
                catch_up.note(time.monotonic() - began, backlog)
            waiting = [catch_up for catch_up in waiting if not catch_up.is_done]

    def drain(self) -> int:
        """Stop the devices, and wait until everything is delivered. Return the end of their values, in UTC ms."""
        site = self.site
        end_ms = site.devices.until_ms = next_second_ms()
        self.note("drain")
        time.sleep(5)  # for the inputs' values of before that time
        site.wait(lambda: not any(device.unacknowledged for device in site.json_devices), "all PUBACKs come", DRAIN_S)
        for name in site.queues:
            site.wait(lambda name=name: not site.backlog(name), f"the {name} has everything", DRAIN_S)
        return end_ms


def row_goals(site: Site, first_ms: int, end_ms: int) -> list[Goal]:
    report = site.json("report")
    for row in report["destinations"]:
        print(f"Report: {row['name']} is {row['verdict']}, with {row['acknowledged']:,} messages acknowledged")
    print(f"Report: {len(report['gaps'])} gaps {sorted({gap['cause'] for gap in report['gaps']})}")
    outcomes, faults = count.Count(site, report, first_ms, end_ms).run()
    for fault in faults[:FAULTS_SHOWN]:
        print(f"{fault.source}: {fault.values} values of {fault.utc_ms} are {fault.outcome}")
    return [
        Goal("Values in the database once", outcomes[count.STORED], least=1),
        Goal("  per second", 1000 * outcomes[count.STORED] / (end_ms - first_ms)),
        Goal(f"Values {count.IN_GAP}", outcomes[count.IN_GAP]),
        *(
            Goal(f"Values {outcome}", outcomes[outcome], most=0)
            for outcome in (count.MISSING, count.SURPLUS, count.WRONG)
        ),
    ]


class Outcome(NamedTuple):
    status: int  # to exit with
    cost: figures.Cost


def measure(site: Site, options: argparse.Namespace) -> Outcome:
    site.open()
    first_ms = next_second_ms()
    time.sleep(options.warm)
    run = Run(site, options)
    run.cycles()
    uses = figures.uses_of(site, run.phases)
    print(*map(profile_summary, run.profiles), figures.process_table(uses), "", sep="\n")
    status = judge(figures.cost_goals(site, run.phases, uses, run.catch_ups))
    if options.kills:
        print(f"With {run.kills} kills, the figures above do not count for the exit status.")
        status = 0
    if options.minutes:
        status |= judge(figures.growth_goals(site, run.phases))
    end_ms = run.drain()
    status |= judge(
        [
            Goal("Values that the collector got, with the warm-up and repeats", site.collector.values, least=1),
            Goal("Updates of the Overview", site.overview.events, least=1),
            Goal("Disconnects of devices", site.devices.disconnects, most=None if options.kills else 0),
            Goal("Tracebacks in the gateway's log", site.broker.log().count("Traceback"), most=0),
        ]
    )
    status |= judge(row_goals(site, first_ms, end_ms))
    return Outcome(status, figures.cost_of(uses, run.catch_ups))


def run_build(build: Path, options: argparse.Namespace) -> Outcome:
    with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder:
        site = Site(Path(folder), options.scale, build)
        kind = "compiled" if builds.is_compiled(build) else "INTERPRETED"
        print(f"{build}, {kind}: {len(site.devices.devices)} devices, {site.messages_per_s:.0f} messages/s", flush=True)
        try:
            with on_core(cores()[1]), site:
                return measure(site, options)
        finally:
            if options.log:
                options.log.write_text(site.broker.log())


def median_cost(outcomes: list[Outcome]) -> figures.Cost:
    each_figure = zip(*(outcome.cost for outcome in outcomes), strict=True)
    return figures.Cost(*map(statistics.median, each_figure))


def main() -> int:
    parser = argparse.ArgumentParser(prog="whole_plant", description=__doc__)
    parser.add_argument("--beside", metavar="BUILD", help="first run this git revision or folder, and print ratios")
    parser.add_argument("--rounds", type=int, default=1, help="the builds take turns; ratios are of the medians")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the numbers of devices and tags")
    parser.add_argument("--minutes", type=float, default=0, help="repeat the phases for so long, and check the memory")
    parser.add_argument(
        "--kills", action="store_true", help="kill a process in each phase of the first 40%% of --minutes"
    )
    parser.add_argument("--warm", type=float, default=20, metavar="S", help="seconds before the first phase")
    parser.add_argument("--steady", type=float, default=90, metavar="S", help="seconds with all destinations online")
    parser.add_argument("--outage", type=float, default=60, metavar="S", help="seconds without any")
    parser.add_argument("--profile", type=Path, metavar="FOLDER", help="record the broker with perf in each phase")
    parser.add_argument("--log", type=Path, metavar="FILE", help="copy the gateway's log there")
    options = parser.parse_args()
    if options.kills and not options.minutes:
        parser.error("--kills needs --minutes")
    if options.profile and not shutil.which("perf"):
        parser.error("--profile needs perf")
    if reason := missing():
        parser.error(reason)
    if options.profile:
        options.profile.mkdir(parents=True, exist_ok=True)
    try:
        other_build = builds.find(options.beside) if options.beside else None
    except builds.BuildError as error:
        parser.error(str(error))
    without_files = argparse.Namespace(**vars(options) | {"log": None, "profile": None})
    own, other = [], []
    for _ in range(options.rounds):
        if other_build:
            other.append(run_build(other_build, without_files))
        own.append(run_build(builds.find(builds.INSTALLED), options))
    if other:
        judge(figures.ratios(median_cost(own), median_cost(other), options.beside))
    return max(outcome.status for outcome in own)


if __name__ == "__main__":
    sys.exit(main())
