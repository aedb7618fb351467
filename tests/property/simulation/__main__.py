"""Run seeds of the simulation from the command line."""

import argparse
import sys
import traceback
from pathlib import Path

from tests.property.simulation.run import Simulation, seed_range


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.property.simulation", description=__doc__)
    parser.add_argument("seeds", type=seed_range, help="one seed, or START:STOP")
    parser.add_argument("--trace", action="store_true", help="print every event, and stop at the first failure")
    args = parser.parse_args()
    failures = 0
    for seed in args.seeds:
        try:
            Simulation(seed, args.trace).run()
        except Exception as error:
            if args.trace:
                raise
            failures += 1
            frame = traceback.extract_tb(error.__traceback__)[-1]
            print(f"seed {seed}: {Path(frame.filename).name}:{frame.lineno} {error!r}", flush=True)
    print(f"{failures} of {len(args.seeds)} seeds failed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
