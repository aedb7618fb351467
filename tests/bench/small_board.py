"""Play the return of a network, and steady loads, on an imitated Raspberry Pi. Exits with 1 on a miss.

``returning``: 300 devices each send a buffered hour of eight values, while PostgreSQL is away, ten PLCs are polled each
second and the card pauses for up to 10 s. Paho, MQTT.js, Paho Java and mosquitto_pub are among the devices.
``devices`` and ``plcs``: a steady load at 70% and at 150% of what ``forebay size`` allows.
tests/support/process/slow_board.c says how the board is imitated.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from gateway.common.util.times import utc_ms
from tests.bench.goals import Goal, judge
from tests.bench.measuring import interpreted_modules
from tests.system.small_board.board import SmallBoard
from tests.system.small_board.devices import TAGS
from tests.system.small_board.returning_network import play
from tests.system.small_board.steady_load import SteadyDevices

DEVICES, HOUR_S, PLCS = 300, 3600, 10
STEADY_DEVICES, PLC_TAGS = 100, 200
STEADY_S = 300
OVERLOADED = "gateway_overloaded"


def sized(folder, board, options):
    line = [sys.executable, "-m", "gateway", "size", "--json", "--board", board, "--data-dir", folder, *options.split()]
    return json.loads(subprocess.run(line, stdout=subprocess.PIPE, cwd=folder, check=False).stdout)["load"]


def allowed(folder, board, options_for):
    """Return the count of messages or PLCs at which ``forebay size`` finds the processor full."""
    low, high = (sized(folder, board, options_for(count))["processor_share"] for count in (100, 200))
    return 100 + 100 * (1 - low) / (high - low)


def returning(folder, name):
    promised = sized(folder, name, f"--rate 10 --tags-per-message {len(TAGS)} --connections {DEVICES}")["drain"]
    with SmallBoard(folder, name, plcs=PLCS) as board:
        board.start()
        outcome = play(board, DEVICES, HOUR_S, pauses_s=[10, 3, 6])
    print(outcome, file=sys.stderr)
    drain_per_s = DEVICES * HOUR_S / outcome.drain_s
    return [
        Goal("Devices of which a value is missing or doubled", len(outcome.incomplete), most=0),
        Goal("Devices whose connection ended", len(outcome.closed), most=0),
        Goal("Polls in the database, %", 100 * outcome.share_of_polls, least=99),
        Goal("Problems other than the database's absence", len(outcome.problems - {"output_failing"}), most=0),
        Goal("Longest time between the watchdog's beats, s", outcome.longest_beat_s, most=22),
        Goal("Longest wait of a bystander, s", outcome.longest_wait_s, most=2 if name == "pi-4" else None),
        Goal("Memory of all processes (PSS), MB", outcome.pss_mb, most=512),
        Goal("Messages/s taken, including the card's pauses", DEVICES * HOUR_S / outcome.burst_s),
        Goal("Values/s drained", drain_per_s * len(TAGS)),
        Goal("Drain rate over that of forebay size", drain_per_s / promised, least=0.5, most=2),
    ]


def watched(board, text, is_too_much):
    """Look at the health until the overload is reported, for five minutes at most."""
    began, problems = time.monotonic(), {}
    while time.monotonic() - began < STEADY_S and OVERLOADED not in problems:
        time.sleep(10)
        problems |= board.problems()
    print(text, problems, file=sys.stderr)
    if not is_too_much:
        return [Goal(f"{text}: problems", len(problems), most=0)]
    took_s = time.monotonic() - began if problems.pop(OVERLOADED, None) else float("nan")
    return [
        Goal(f"{text}: seconds until the overload is reported", took_s, most=STEADY_S),
        Goal(f"{text}: other problems", len(problems), most=0),
    ]


def devices(folder, name, percent):
    options = f"--tags-per-message {len(TAGS)} --connections {STEADY_DEVICES}"
    rate = round(percent / 100 * allowed(folder, name, lambda count: f"--rate {count} {options}"))
    with SmallBoard(folder, name) as board:
        board.start()
        with SteadyDevices(board.broker.port, STEADY_DEVICES, rate, len(TAGS)):
            return watched(board, f"{rate} messages/s ({percent}%)", percent > 100)


def plcs(folder, name, percent):
    most = allowed(folder, name, lambda count: f"--plcs modbus={count} --rate {count} --tags-per-message {PLC_TAGS}")
    count = round(percent / 100 * most)
    text = f"{count} PLCs ({percent}%)"
    with SmallBoard(folder, name, plcs=count, tags=PLC_TAGS) as board:
        board.start()
        began_ms = utc_ms()
        goals = watched(board, text, percent > 100)
        if percent < 100:
            rows = board.json("report")["interruptions"]
            missed = [row for row in rows if row["cause"] == "missed_polls" and row["to"] > began_ms]
            goals.append(Goal(f"{text}: periods with missed polls", len(missed), most=0))
        return goals


SCENES = {
    "returning": returning,
    "devices-70": lambda folder, name: devices(folder, name, 70),
    "devices-150": lambda folder, name: devices(folder, name, 150),
    "plcs-70": lambda folder, name: plcs(folder, name, 70),
    "plcs-150": lambda folder, name: plcs(folder, name, 150),
}


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="small_board", description=__doc__)
    parser.add_argument("--board", default="pi-4", help="the profile, whose speed is imitated")
    parser.add_argument("--scene", action="append", choices=SCENES, help="repeatable; the default is returning")
    options = parser.parse_args(arguments)
    print(f"An imitated {options.board}, {'INTERPRETED' if interpreted_modules() else 'compiled'}", flush=True)
    statuses = []
    for scene in options.scene or ["returning"]:
        with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder:
            statuses.append(judge(SCENES[scene](Path(folder), options.board)))
    return max(statuses)


if __name__ == "__main__":
    sys.exit(main())
