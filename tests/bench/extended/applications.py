"""Measure the APPLICATION log: the cost of many readers, and a long drain beside live traffic."""

import math
from collections.abc import Mapping
from typing import Final

from tests.bench.measuring import BEHIND, Bench, Figures, finished
from tests.bench.workloads import FOREBAY
from tests.support.process.harness import Server

READERS: Final = (1, 50)
APPLICATIONS: Final = {"client_type": "load-*=application", "store.max_bytes": "4GiB"}
GROUP: Final = {"publishers": 20, "window": 20}  # up to 400 messages in each commit
PAYLOAD_BYTES: Final = 200
WINDOW: Final = 200
LIVE_RATE: Final = 997  # messages/s on the direct path; not that of the stream, so that they meet its commits anywhere
STREAM_RATE: Final = 1000  # messages/s into the log that is drained


def readers(bench: Bench, count: int, run_ms: int) -> Figures:
    """Measure the bytes written per message by number of readers, all offline or all online.

    A retained log stores every message, even acknowledged ones. Online readers get a paced stream, because at full
    speed more readers would cause smaller commits.
    """
    found: Figures = {}
    for number in READERS:
        shape = {"qos": 1, **GROUP, "messages": count, "warm_ms": 0}
        with bench.serving(FOREBAY, APPLICATIONS, 1000) as broker:
            found[f"away_{number}"] = bench.run_load(broker, {**shape, "away": number})["written"] / count
        here = {"qos": 1, "publishers": 1, "collectors": number, "persistent": 1, "rate": STREAM_RATE, "run_ms": run_ms}
        with bench.serving(FOREBAY, {**APPLICATIONS, "application_log.keep_bytes": "1GiB"}, 1000) as broker:
            one = bench.run_load(broker, here)
            found[f"here_{number}"] = one["written"] * number / one["messages"]
    return found


def drain(bench: Bench, count: int, live_ms: int, rounds: int) -> Figures:
    """Drain ``count`` messages while more arrive, then repeat at half speed.

    The median round is used, because a 10 ms disturbance can determine a 99th percentile.
    """
    found = at_pace(bench, 0, count, live_ms)
    runs = []
    for _ in range(rounds):
        pace = int(at_pace(bench, 0, count // 4, live_ms // 4)["rate"] / 2)  # anew: a machine's speed changes
        runs.append(at_pace(bench, pace, pace * live_ms // 800, live_ms))
    runs.sort(key=harm)
    return {**found, "paced": runs[rounds // 2], "paced_runs": runs}


def harm(run: Figures) -> float:
    """Return the p99 latency of live traffic during a rate-limited drain, relative to the p99 before the drain. Return
    infinity if the drain is below its rate.
    """
    if run["rate"] < 0.95 * run["pace"]:
        return math.inf
    return float(run["beside"]["transit_us"][1] / run["before"]["transit_us"][1])


def at_pace(bench: Bench, pace: int, count: int, live_ms: int) -> Figures:
    """Measure live traffic before and during a drain at this rate (0 = unlimited), checking the order."""
    queue = {"qos": 1, "payload": PAYLOAD_BYTES, "messages": count, "warm_ms": 0, "order": 1}
    stream = {"publishers": 1, "first": 100, "rate": STREAM_RATE, "calm": 1}
    with bench.serving(FOREBAY, {**APPLICATIONS, "application_log.drain_rate": pace}, WINDOW) as broker:
        fill(bench, broker, count)
        before = bench.run_load(broker, live_load(live_ms))
        reader = bench.start_load(broker, {**queue, **stream, "collectors": 1, "resume": 1}, *BEHIND)
        beside = bench.run_load(broker, {**live_load(live_ms), "warm_ms": 100})
        drained = finished(reader)
    rate = drained["messages"] / drained["seconds"]
    return {"count": count, "pace": pace, "rate": rate, "before": before, "beside": beside}


def fill(bench: Bench, broker: Server, count: int) -> None:
    bench.run_load(
        broker,
        {"qos": 1, "payload": PAYLOAD_BYTES, **GROUP, "away": 1, "messages": count, "warm_ms": 0, "order": 1},
    )


def live_load(live_ms: int) -> Mapping[str, object]:
    return {"name": "live", "qos": 1, "publishers": 1, "collectors": 1, "rate": LIVE_RATE, "run_ms": live_ms, "calm": 1}


def live(bench: Bench, broker: Server, live_ms: int) -> list[int]:
    times: list[int] = bench.run_load(broker, live_load(live_ms))["delivery_us"]
    return times
