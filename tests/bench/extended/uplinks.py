"""Compare an uplink's drain rate with a local subscriber's, and the disk use of several uplinks with that of one."""

import json
from typing import Final

from tests.bench.extended.applications import GROUP, PAYLOAD_BYTES, WINDOW, fill
from tests.bench.measuring import Bench, Figures, finished
from tests.bench.workloads import FOREBAY
from tests.support.process.harness import Server, free_port

COUNTS: Final = (1, 3)


def setting(ports: list[int], version: str) -> dict[str, object]:
    """Return uplinks that forward the whole load, without heartbeat or status messages."""
    rows = [
        {
            "name": f"u{number}",
            "addresses": [f"mqtt://127.0.0.1:{port}"],
            "rules": [{"direction": "out", "filter": "load/#", "qos": 1}],
            "version": version,
            "heartbeat": 0,
            "status_topics": "off",
            "keep_alive": "1h",
            "max_inflight": WINDOW,
        }
        for number, port in enumerate(ports)
    ]
    return {"uplink": json.dumps(rows), "store.max_bytes": "4GiB"}


def rate(bench: Bench, broker: Server, count: int, load: dict[str, object]) -> float:
    """Return the rate of one drain, checking each publisher's order."""
    draining = {"qos": 1, "payload": PAYLOAD_BYTES, "collectors": 1, "messages": count, "warm_ms": 0, "order": 1}
    drained = finished(bench.start_load(broker, {**draining, "publishers": 0, **load}))
    return float(drained["messages"] / drained["seconds"])


def drain(bench: Bench, count: int) -> Figures:
    """Drain ``count`` queued messages to a local subscriber, and over an uplink."""
    found: Figures = {"count": count}
    with bench.serving(FOREBAY, {"client_type": "load-*=application", "store.max_bytes": "4GiB"}, WINDOW) as broker:
        fill(bench, broker, count)
        found["local"] = rate(bench, broker, count, {"resume": 1})
    port = free_port()
    with bench.serving(FOREBAY, setting([port], "3.1.1"), WINDOW) as broker:
        stored(bench, broker, count)
        found["uplink"] = rate(bench, broker, count, {"answer": port})
    return found


def stored(bench: Bench, broker: Server, count: int) -> Figures:
    """Publish while the remote broker is unreachable."""
    return bench.run_load(
        broker, {"qos": 1, "payload": PAYLOAD_BYTES, **GROUP, "messages": count, "warm_ms": 0, "order": 1}
    )


def disk(bench: Bench, count: int) -> Figures:
    """Measure the bytes written per message by the number of uplinks that queue it."""
    found: Figures = {}
    for number in COUNTS:
        ports = [free_port() for _ in range(number)]
        with bench.serving(FOREBAY, setting(ports, "5"), WINDOW) as broker:
            found[f"written_{number}"] = stored(bench, broker, count)["written"] / count
    return found
