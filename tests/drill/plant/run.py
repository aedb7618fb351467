"""Run seeds of the plant campaign, several at a time. Exit with status 1 if any fails."""

import argparse
import os
import shutil
import tempfile
import traceback
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import Value, get_context
from pathlib import Path

from tests.drill.plant.campaign import Campaign


def _own_ports(counter, jobs: int) -> None:
    """Give this worker its own range of ports, as a worker of pytest has."""
    with counter.get_lock():
        os.environ.update(PYTEST_XDIST_WORKER=f"gw{counter.value}", PYTEST_XDIST_WORKER_COUNT=str(jobs))
        counter.value += 1


def _run(seed: int) -> tuple[Counter[str], str]:
    """Return what a seed has covered, and its fault. The files of a failed seed are kept."""
    folder = Path(tempfile.mkdtemp(prefix=f"forebay-drill-{seed}-"))
    campaign = Campaign(seed, folder)
    try:
        campaign.run()
    except Exception as error:
        fault = str(error) if isinstance(error, AssertionError) else traceback.format_exc()
        (folder / "story").write_text("\n".join([*campaign.story, traceback.format_exc()]))
        campaign.write_evidence(folder)
        return campaign.seen, f"{fault.splitlines()[0]}\n  see {folder / 'story'}"
    shutil.rmtree(folder)
    return campaign.seen, ""


def _seeds(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="python tests/drill", description=__doc__)
    parser.add_argument("seeds", nargs="*", type=_seeds, default=[range(1, 101)], help="such as 7 or 1-100")
    parser.add_argument("--jobs", type=int, default=2 * (os.cpu_count() or 1))
    options = parser.parse_args(arguments)
    seeds = [seed for some in options.seeds for seed in some]
    covered: Counter[str] = Counter()
    failed = []
    with ProcessPoolExecutor(options.jobs, get_context("fork"), _own_ports, (Value("i"), options.jobs)) as pool:
        for seed, (seen, fault) in zip(seeds, pool.map(_run, seeds), strict=True):
            print(f"seed {seed}: {fault or 'passed'}", flush=True)
            covered += seen
            failed += [seed] * bool(fault)
    for name, count in sorted(covered.items()):
        print(f"{count:9,} {name}")
    print(f"{len(seeds) - len(failed)} of {len(seeds)} seeds passed", *(["; failed:", *failed] if failed else []))
    return 1 if failed else 0
