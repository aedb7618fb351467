"""Benchmark Forebay beside other brokers on one machine: the broker on one core, the load on the other."""

import argparse
import importlib.util
import json
import os
import platform
import runpy
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tests.bench.extended import applications, engines, mapping, replay, scale, sweep, uplinks
from tests.bench.measuring import Bench, Figures, interpreted_modules
from tests.bench.plant import report as plant_report
from tests.bench.plant import run as plant
from tests.bench.report import show
from tests.bench.workloads import AUTOSAVE, FOREBAY, INTERPRETED, MOSQUITTO, PAYLOAD_BYTES, Row, selected
from tests.support.process.harness import REPO, beside_env, mosquitto_version

SCALES = (
    "connections",
    "queued",
    "apps",
    "drain",
    "uplinks",
    "replay",
    "mapping",
    "commits",
    "gil",
    "payloads",
    "sweep",
    "consume",
    "engines",
)

PACED_MORE: Final = 8  # rounds: what sleeps most of the time depends on who else the machine serves
CLOSE: Final = ("W8", "M/400", "on/20x20")  # as many: nearer to their bounds than one run is to the next


def note(text: str) -> None:
    print(f"  {text}", file=sys.stderr, flush=True)


def summary(runs: Sequence[Figures]) -> Figures:
    """Return the medians over all rounds."""
    rates = [one["messages"] / one["seconds"] for one in runs]
    messages = [max(one["messages"], 1) for one in runs]
    cpus = [one["cpu_s"] / n * 1e6 for one, n in zip(runs, messages, strict=True)]
    figures: Figures = {
        "rate": statistics.median(rates),
        "rates": [round(rate) for rate in rates],
        "cpu_s_per_million": statistics.median(cpus),
        "cpus": [round(cpu, 3) for cpu in cpus],
        "written_each": statistics.median(one["written"] / n for one, n in zip(runs, messages, strict=True)),
        "rss": max(one["rss"] for one in runs),
    }
    for what in ("delivery_us", "puback_us", "transit_us"):
        if what in runs[0]:
            figures[what] = [statistics.median(one[what][i] for one in runs) for i in range(3)]
            figures[f"{what}_p99s"] = [one[what][1] for one in runs]
    return figures


def compare(bench: Bench, rows: Sequence[Row], kinds: Sequence[str], rounds: int, run_ms: int) -> Figures:
    """Run all rows on all brokers, reversing the order in each round."""
    runs: dict[str, dict[str, list[Figures]]] = {}
    ceilings: dict[str, float] = {}
    for turn in range(rounds + PACED_MORE if rounds > 1 else rounds):
        for row in rows:
            if turn >= rounds and "rate" not in row.load and row.name not in CLOSE:
                continue
            taking_part = [kind for kind in row.kinds if kind in kinds]
            for kind in taking_part if turn % 2 == 0 else reversed(taking_part):
                note(f"round {turn + 1}: {row.name} {kind}")
                try:
                    found = bench.measure(kind, row, run_ms)
                except RuntimeError as error:
                    raise RuntimeError(f"{row.name} {kind}: {error}") from error
                runs.setdefault(row.name, {}).setdefault(kind, []).append(found)
    found_rows: dict[str, dict[str, Figures]] = {}
    for row in rows:
        for kind in (kind for kind in row.kinds if kind in runs.get(row.name, {})):
            figures = summary(runs[row.name][kind])
            if kind != AUTOSAVE:
                figures["syscalls_each"] = bench.syscalls(kind, row)
            found_rows.setdefault(row.name, {})[kind] = figures
        if row.load["qos"] == 0 and row.load["publishers"] == 1 and not row.load.get("rate"):
            ceilings[row.name] = bench.ceiling(row, run_ms)
    return {"rows": found_rows, "ceilings": ceilings}


def scales(bench: Bench, names: Sequence[str], kinds: Sequence[str], quick: bool) -> Figures:
    """Run the scale benchmarks: connections, a long queue, the GIL and write batching."""
    found: Figures = {"scale": {}, "gil": {}, "commits": {}, "payloads": {}, "sweep": {}, "consume": {}}
    for kind in kinds:
        if kind not in (FOREBAY, MOSQUITTO):
            continue
        if "connections" in names:
            note(f"connections {kind}")
            counts = (1000, 10_000)
            found["scale"].setdefault("connections", {})[kind] = scale.connections(bench, kind, counts)
        if "queued" in names:
            note(f"queued {kind}")
            found["scale"].setdefault("queued", {})[kind] = scale.queued(bench, kind, 100_000 if quick else 1_000_000)
    if "apps" in names and FOREBAY in kinds:
        note("apps")
        found["scale"]["apps"] = {FOREBAY: applications.readers(bench, 20_000 if quick else 100_000, 2000)}
    if "drain" in names and FOREBAY in kinds:
        note("drain")
        size = (200_000, 500, 1) if quick else (1_000_000, 2000, 11)
        found["scale"]["drain"] = {FOREBAY: applications.drain(bench, *size)}
    if "uplinks" in names and FOREBAY in kinds:
        note("uplinks")
        count = 200_000 if quick else 1_000_000
        found["scale"]["uplinks"] = {FOREBAY: {**uplinks.drain(bench, count), **uplinks.disk(bench, count // 10)}}
    if "replay" in names and FOREBAY in kinds:
        note("replay")
        found["scale"]["replay"] = {FOREBAY: replay.catch_up(bench, 60 if quick else 600)}
    if "mapping" in names and FOREBAY in kinds:
        note("mapping")
        found["scale"]["mapping"] = {FOREBAY: mapping.steady(bench, 12 if quick else 60)}
    if "engines" in names and FOREBAY in kinds:
        note("engines")
        found["scale"]["engines"] = engines.measure(bench, 20_000 if quick else 100_000)
    if "sweep" in names and FOREBAY in kinds:
        note("sweep")
        found["sweep"] = sweep.measure(bench, 500 if quick else 2000)
    small = "200000" if quick else "1000000"
    for name, module, *arguments in (
        ("gil", "extended.gil"),
        ("payloads", "micro_sparkplug"),
        ("commits", "extended.commits", small),
        ("consume", "extended.consume", "50000" if quick else "200000"),
    ):
        if name in names and FOREBAY in kinds:
            note(name)
            found[name] = beside(bench, module, *arguments)
    return found


def beside(bench: Bench, module: str, *arguments: str) -> Figures:
    """Run a benchmark module in a separate process and return its figures."""
    env = {**beside_env(), "TMPDIR": str(bench.directory)}
    line = [sys.executable, "-m", f"tests.bench.{module}", *arguments]
    found: Figures = json.loads(subprocess.run(line, env=env, check=True, capture_output=True, text=True).stdout)
    return found


def modules() -> list[str]:
    """Return the names of the benchmarks that are programs of their own."""
    here = Path(__file__).parent
    paths = (one for one in here.rglob("[a-z]*.py") if "\nif __name__ ==" in one.read_text())
    return sorted(".".join(one.relative_to(here).with_suffix("").parts) for one in paths)


def arguments_of(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench", description=__doc__)
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the figures there")
    parser.add_argument("--quick", action="store_true", help="one short round; too short for the byte targets")
    parser.add_argument("--rounds", type=int, help="rounds of each row; figures are medians")
    parser.add_argument("--seconds", type=float, help="seconds measured in a run")
    parser.add_argument("--only", default="", metavar="ROWS", help=f"some of {','.join(plant.NAMES)}")
    parser.add_argument(
        "--extended",
        action="store_true",
        help="run the pipelined, latency and scale workloads instead (half an hour); --only then takes their rows or "
        f"groups, as in W1,paced, or {','.join(SCALES)}",
    )
    parser.add_argument(
        "--module", nargs=argparse.REMAINDER, help="run this module of tests.bench instead, with the arguments after it"
    )
    parser.add_argument("--update-docs", action="store_true", help="put the results into the benchmark page")
    parser.add_argument("--broker", choices=[FOREBAY, MOSQUITTO], help="measure one of the two")
    parser.add_argument(
        "--check", action="store_true", help="exit 1 when a target is missed, or a module is not compiled"
    )
    parser.add_argument("--dir", type=Path, help="the disk to measure on (the one of temporary files)")
    chosen = parser.parse_args(arguments)
    if chosen.module is not None and not (chosen.module and chosen.module[0] in modules()):
        parser.error(f"--module: expected one of {', '.join(modules())}")
    if chosen.only and not chosen.extended and not set(chosen.only.split(",")) <= set(plant.NAMES):
        parser.error(f"--only {chosen.only}: expected some of {','.join(plant.NAMES)}, or --extended")
    if chosen.update_docs and (chosen.only or chosen.extended or chosen.broker):
        parser.error("--update-docs needs all rows and brokers")
    return chosen


def title_of(kinds: Sequence[str], slow: Sequence[str], directory: Path, rounds: int, run_ms: int) -> str:
    build = "" if FOREBAY not in kinds else " INTERPRETED" if slow else " compiled"
    versus = f"mosquitto {mosquitto_version()}" if shutil.which("mosquitto") else "no mosquitto"
    kind = subprocess.run(["stat", "-f", "-c", "%T", directory], capture_output=True, text=True, check=False).stdout
    return (
        f"forebay{build}, {versus}, Python {platform.python_version()}, {os.cpu_count()} cores, {kind.strip()} disk, "
        f"median of {rounds} x {run_ms / 1000:g} s, {PAYLOAD_BYTES}-byte payloads"
    )


def keep(figures: Figures, target: Path | None) -> None:
    if target is not None:
        target.write_text(json.dumps(figures, indent=1) + "\n")


def plant_rows(chosen: argparse.Namespace) -> int:
    names = chosen.only.split(",") if chosen.only else plant.NAMES
    with tempfile.TemporaryDirectory(prefix="forebay-bench-", dir=chosen.dir) as name:
        brokers = plant.contestants(chosen.broker)
        figures = plant.run(names, brokers, Path(name), chosen.quick, chosen.rounds, chosen.seconds)
    print(plant_report.markdown(figures), plant_report.judged(figures), sep="\n")
    keep(figures, chosen.json)
    if chosen.update_docs:
        plant_report.update_docs(figures, REPO)
    return 0 if plant_report.passes(figures) or not chosen.check else 1


def gateway_rows(chosen: argparse.Namespace) -> int:
    """Run the workloads with PLCs and databases."""
    # They import the gateway, unlike the others.
    from tests.bench import (
        bulk_work,
        general_broker,
        growth,
        many_plcs,
        outputs,
        restart_time,
        running_line,
        small_board,
        tag_sets,
        tag_tables,
    )

    rounds = ["--rounds", str(chosen.rounds or 3)]
    statuses = [many_plcs.main(rounds), running_line.main(rounds), outputs.main([*rounds, "--beside", ""])]
    statuses += [tag_tables.main(rounds), small_board.main([]), general_broker.main(rounds), growth.main([])]
    statuses += [restart_time.main(rounds), tag_sets.main(rounds), bulk_work.main(rounds)]
    return max(statuses) if chosen.check else 0


def main(arguments: Sequence[str] | None = None) -> int:
    chosen = arguments_of(arguments)
    os.environ["PATH"] += ":/usr/sbin"
    if chosen.module:  # `python -m` would import the working tree, which is not compiled
        sys.argv = chosen.module
        runpy.run_module(f"tests.bench.{chosen.module[0]}", run_name="__main__")
        return 0
    kinds = [chosen.broker] if chosen.broker else [MOSQUITTO, FOREBAY, INTERPRETED, AUTOSAVE]
    for need in ["cc" if chosen.extended else "openssl", *(["mosquitto"] if MOSQUITTO in kinds else [])]:
        if not shutil.which(need):
            print(f"bench: {need} is not installed", file=sys.stderr)
            return 2
    if FOREBAY in kinds and importlib.util.find_spec("gateway") is None:
        print(f"bench: {sys.executable} has no gateway to measure: install it, or set PYTHONPATH", file=sys.stderr)
        return 2
    if not chosen.extended:
        status = plant_rows(chosen)
        if chosen.only or chosen.broker or chosen.quick:
            return status
        return max(status, gateway_rows(chosen))
    slow = interpreted_modules() if FOREBAY in kinds else []
    rounds = chosen.rounds or (1 if chosen.quick else 3)
    run_ms = round((chosen.seconds or (0.7 if chosen.quick else 2)) * 1000)
    words = chosen.only.split(",")
    with tempfile.TemporaryDirectory(prefix="forebay-bench-", dir=chosen.dir) as name:
        bench = Bench(Path(name))
        figures: Figures = {"title": title_of(kinds, slow, Path(name), rounds, run_ms), "interpreted": slow}
        figures |= compare(bench, selected(chosen.only), kinds, rounds, run_ms)
        keep(figures, chosen.json)
        # the sweep alone takes minutes: --quick leaves it out unless it is named
        wanted = [one for one in SCALES if one in words or not (chosen.only or (chosen.quick and one == "sweep"))]
        figures |= scales(bench, wanted, kinds, chosen.quick)
    good = show(figures, sys.stdout)
    keep(figures, chosen.json)
    return 0 if good or not chosen.check else 1
