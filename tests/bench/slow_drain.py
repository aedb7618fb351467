"""Time a drain into PostgreSQL on an imitated Raspberry Pi 4, beside another build. Exits with 1 on a miss."""

import argparse
import asyncio
import json
import random
import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.bench import builds
from tests.bench.crowd import exact_cpu_s
from tests.bench.general_broker import send
from tests.bench.goals import Goal, judge
from tests.bench.process_tree import family
from tests.support.process.waiting import wait_for
from tests.system.small_board.board import SmallBoard

MESSAGES, VALUES, DEVICES = 100_000, 8, 100
RATIO_MIN = 1.5  # over 0.8.0


def backlog():
    noise, first_ms = random.Random(1).random, time.time_ns() // 10**6 - 3_600_000
    for number in range(MESSAGES):
        fields = {f"tag{at}": round(50 + 9 * noise(), 2) for at in range(VALUES)}
        payload = json.dumps({"timestamp": first_ms + number, **fields}, separators=(",", ":"))
        yield f"plant/dev{number % DEVICES}/data", payload.encode()


def values_per_s(build):
    with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder, SmallBoard(Path(folder), "pi-4") as board:
        board.broker.root = build
        board.start()
        board.database.stop()
        asyncio.run(send(board.broker, backlog()))
        board.ask("history_flush")
        board.database.start()

        def waiting():
            time.sleep(1)
            status = board.ask("status")
            return status["queue"]["messages"] + status["inflight"]

        def left_below(share):
            wait_for(lambda: waiting() < share * MESSAGES, "the backlog drains", 600)
            return waiting(), time.monotonic(), [exact_cpu_s(pid) for pid in family(board.broker.pid)]

        (first, began, before), (last, ended, after) = left_below(0.97), left_below(0.3)
        used = ", ".join(f"{later - earlier:.2f}" for earlier, later in zip(before, after, strict=True))
        print(f"{build}: {first - last} messages in {ended - began:.1f} s; CPU s by process: {used}", file=sys.stderr)
        return VALUES * (first - last) / (ended - began)


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="slow_drain", description=__doc__)
    parser.add_argument("baseline", nargs="?", default="d874a8c1", help="a git revision or folder (%(default)s)")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args(arguments)
    own, other = builds.find(builds.INSTALLED), builds.find(options.baseline)
    rounds = [(values_per_s(own), values_per_s(other)) for _ in range(options.rounds)]
    ratio = statistics.median(own_rate / other_rate for own_rate, other_rate in rounds)
    return judge(
        [
            Goal("Values/s drained on an imitated Pi 4", statistics.median(own_rate for own_rate, _ in rounds)),
            Goal(f"  over {options.baseline}", ratio, least=RATIO_MIN),
        ]
    )


if __name__ == "__main__":
    sys.exit(main())
