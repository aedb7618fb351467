"""Measure what the history costs with a prompt collector: CPU time per message, and written over stored bytes."""

import argparse
import sys
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

from gateway.broker_access.control_client import ask
from gateway.broker_access.history_flush import flush
from tests.bench import builds, paired
from tests.bench.plant.load import Shape
from tests.bench.plant.rows import Row, connected, usage

CPU_RATIO_MAX: Final = 1.15
WRITE_RATIO_MAX: Final = 1.2
SETTING: Final = "application_log.history"
ROWS: Final = (
    Row("json", Shape(100, 2000, 20, declared=True)),
    Row("spb", Shape(50, 500, sparkplug=True, declared=True)),
)


class Writes(NamedTuple):
    """Bytes per message."""

    added: float  # what the history adds to the writes
    on_disk: float
    payload: float


def measure_writes(build: Path, row: Row, seconds: float) -> Writes:
    """Count the writes of two brokers with the same load, of which one has the history on."""
    written, on_disk = {}, 0.0
    for state in ("off", "on"):
        # A longer window keeps the collector prompt on a busy machine.
        contestant = paired.Contestant(build, {SETTING: state, "store.commit_window_ms": "1000"})
        with paired.starting(contestant, row) as (broker, port):
            broker.wait_ready()
            with closing(connected(port, broker, row.shape, seconds)) as load:
                before = usage(broker.pid)[1]
                load.run(seconds)
                load.confirm()
                socket = broker.data_dir / "control.sock"
                assert not flush(lambda command: ask(socket, {"cmd": command}))  # noqa: B023
                written[state] = (usage(broker.pid)[1] - before) / load.sent
                on_disk = ask(socket, {"cmd": "history"})["bytes"] / load.sent
    return Writes(written["on"] - written["off"], on_disk, load.payload_bytes)


def main(arguments: Sequence[str]) -> int:
    """Print the figures, and return 1 if one misses its target."""
    command = argparse.ArgumentParser(prog="history", description=__doc__)
    command.add_argument("build", nargs="?", default=builds.INSTALLED, help="as for paired (%(default)s)")
    command.add_argument("--starts", type=int, default=paired.Plan().starts, help="for the CPU time; 0 skips it")
    command.add_argument("--seconds", type=float, default=125, help="of each count of writes; 0 skips them")
    chosen = command.parse_args(arguments)
    build, is_met = builds.find(chosen.build), True
    print("compiled" if builds.is_compiled(build) else "interpreted")
    for row in ROWS:
        if chosen.starts:
            off, on = (paired.Contestant(build, {SETTING: state}) for state in ("off", "on"))
            (cpu,) = paired.compare(off, on, row, paired.Plan(chosen.starts, rounds=40))
            print(f"{row.name}: CPU per message, on over off: {cpu.ratio}; at most {CPU_RATIO_MAX}", flush=True)
            is_met &= cpu.ratio.value <= CPU_RATIO_MAX
        if chosen.seconds:
            writes = measure_writes(build, row, chosen.seconds)
            print(
                f"{row.name}: writes {writes.added:.1f} bytes per message: {writes.added / writes.payload:.2f} times "
                f"its payload, and {writes.added / writes.on_disk:.2f} times its size on disk; "
                f"at most {WRITE_RATIO_MAX}",
                flush=True,
            )
            is_met &= writes.added / writes.on_disk <= WRITE_RATIO_MAX
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
