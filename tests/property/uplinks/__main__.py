"""Run the uplink scenarios: python -m tests.property.uplinks [--mosquitto] [--first N] [--jobs N] COUNT [--mosquitto],
[--first N], [--jobs N].
"""

import argparse
import sys
import traceback
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from tests.property.uplinks.outage import outage_in_memory
from tests.property.uplinks.run import against_mosquitto, in_memory

OUTAGE_EVERY = 5  # seeds


def failure(real: bool, seed: int) -> str:
    try:
        (against_mosquitto if real else in_memory)(seed)
        if not real and seed % OUTAGE_EVERY == 0:
            outage_in_memory(seed)
    except Exception:
        return f"FAILED seed {seed}\n{traceback.format_exc()}"
    return ""


def main() -> int:
    parser = argparse.ArgumentParser(description="Run seeded uplink scenarios.")
    parser.add_argument("count", type=int)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--mosquitto", action="store_true", help="use processes and sockets, in real time")
    options = parser.parse_args()
    failed = 0
    with ProcessPoolExecutor(options.jobs) as pool:
        for text in pool.map(partial(failure, options.mosquitto), range(options.first, options.first + options.count)):
            if text:
                failed += 1
                print(text, flush=True)
    print(f"{options.count - failed} of {options.count} seeds passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
