"""Benchmark the installed Forebay beside the last release and beside peers, on one machine.

Exits with 1 if a result is wrong, or if a figure is over 25% worse than the release's in the same run.
docs/reference/benchmarks.md describes the loads.
"""

import argparse
import datetime
import os
import platform
import runpy
import sys
import time
import traceback
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from gateway.common.system.process import raise_descriptor_limit
from tests.bench import (
    builds,
    bulk_work,
    general_broker,
    many_plcs,
    outputs,
    restart_time,
    running_line,
    tables,
    tag_sets,
)
from tests.bench.comparison import OWN, RELEASE, Benchmark, Builds, Result, compare
from tests.bench.measuring import interpreted_modules
from tests.bench.plant import chores, rows
from tests.compat.release import LATEST, RELEASES
from tests.support.peers.engines import NATS_VERSION
from tests.support.process.harness import REPO, mosquitto_version

# Each group has one table on the benchmarks page.
GROUPS: Final = {
    "telegraf": [*running_line.BENCHMARKS, *outputs.BENCHMARKS, *tag_sets.BESIDE_TELEGRAF],
    "tables": tag_sets.BENCHMARKS,
    "bulk": bulk_work.BENCHMARKS,
    "brokers": rows.BENCHMARKS,
    "general": general_broker.BENCHMARKS,
    "restart": restart_time.BENCHMARKS,
    "chores": [*many_plcs.BENCHMARKS, *chores.BENCHMARKS],
}
USUAL: Final = [benchmark for group in GROUPS.values() for benchmark in group]
ALL: Final = [*USUAL, *rows.LONG_BENCHMARKS]
PAGE: Final = REPO / "docs/reference/benchmarks.md"


def modules() -> list[str]:
    """Return the names of the benchmarks that are programs of their own."""
    here = Path(__file__).parent
    paths = (one for one in here.rglob("[a-z]*.py") if "\nif __name__ ==" in one.read_text())
    return sorted(".".join(one.relative_to(here).with_suffix("").parts) for one in paths)


def options_of(arguments: Sequence[str] | None) -> argparse.Namespace:
    names = [benchmark.name for benchmark in ALL]
    parser = argparse.ArgumentParser(prog="bench", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=names, metavar="NAME", help=f"some of {', '.join(names)}")
    parser.add_argument("--rounds", type=int, help="of each benchmark; a figure is their median")
    parser.add_argument("--beside", default=LATEST, metavar="BUILD", help="a release, a git revision, a folder or ''")
    parser.add_argument("--update-docs", action="store_true", help="put the results into the benchmarks page")
    parser.add_argument(
        "--module", nargs=argparse.REMAINDER, help="run this module of tests.bench instead, with the arguments after it"
    )
    options = parser.parse_args(arguments)
    if options.module is not None and not (options.module and options.module[0] in modules()):
        parser.error(f"--module: expected one of {', '.join(modules())}")
    if options.update_docs and (options.rounds or interpreted_modules()):
        parser.error("--update-docs needs the compiled build, and the benchmarks' own rounds")
    return options


def builds_of(beside: str) -> Builds:
    found = {OWN: builds.find(builds.INSTALLED)}
    if beside:
        found[RELEASE] = builds.find(RELEASES.get(beside, beside))
    return found


def title() -> str:
    build = "INTERPRETED" if interpreted_modules() else "compiled"
    return (
        f"Measured on {datetime.date.today()} with {os.cpu_count()} {platform.machine()} cores: Forebay {build} on "
        f"Python {platform.python_version()}, mosquitto {mosquitto_version()}, nats-server {NATS_VERSION.lstrip('v')}."
    )


def run_all(
    benchmarks: Sequence[Benchmark], contestants: Builds, release: str, rounds: int | None
) -> tuple[list[Result], list[str]]:
    """Return the results and the faults. A wrong result ends only its own benchmark."""
    results, faults = [], []
    for benchmark in benchmarks:
        try:
            found = compare(benchmark, contestants, rounds)
        except Exception as error:
            traceback.print_exc()
            faults.append(f"{benchmark.name}: {type(error).__name__}: {error}".splitlines()[0])
            continue
        print(f"\n{tables.for_terminal(found, release)}\n", flush=True)
        results += found
        worse = [result.figure.text for result in found if result.is_worse_than_release()]
        faults += [f"{benchmark.name}: {text}: over 25% worse than {release}" for text in worse]
    return results, faults


def page_with(results: Sequence[Result], page: str) -> str:
    """Replace each table of which all figures were measured."""
    page = tables.with_block(page, "title", title() + "\n")
    for name, benchmarks in GROUPS.items():
        found = [result for result in results if result.benchmark in benchmarks]
        if len(found) == sum(len(benchmark.figures) for benchmark in benchmarks):
            page = tables.with_block(page, name, tables.for_manual(found))
    return page


def main(arguments: Sequence[str] | None = None) -> int:
    options = options_of(arguments)
    os.environ["PATH"] += ":/usr/sbin"
    if options.module:  # `python -m` would import the working tree, which is not compiled
        sys.argv = options.module
        runpy.run_module(f"tests.bench.{options.module[0]}", run_name="__main__")
        return 0
    try:
        contestants = builds_of(options.beside)
    except builds.BuildError as error:
        print(f"bench: {error}", file=sys.stderr)
        return 2
    raise_descriptor_limit()
    print(title(), flush=True)
    began = time.monotonic()
    chosen = [benchmark for benchmark in ALL if benchmark.name in options.only] if options.only else USUAL
    results, faults = run_all(chosen, contestants, options.beside, options.rounds)
    missed = sum(result.meets_goal() is False for result in results)
    print(f"{len(results)} figures in {(time.monotonic() - began) / 60:.0f} minutes; goals missed: {missed}")
    for fault in faults:
        print(f"FAILED {fault}")
    if options.update_docs:
        PAGE.write_text(page_with(results, PAGE.read_text()))
    return 1 if faults else 0
