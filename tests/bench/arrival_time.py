"""Measure what dated messages cost in stored bytes and in the core: ``python -m tests.bench.arrival_time``."""

import random
from time import perf_counter_ns
from typing import Final

from gateway.broker.features.state_port import StatePort
from gateway.broker.store.db.compression import Compressor
from gateway.broker.store.db.segment_row import segment_row
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import JSON_VALUES, LINE_VALUES, NO_STAMP, PAYLOAD, Stamp, with_values
from gateway.common.base.value_options import DEFAULTS
from gateway.mqtt.encode import encode_publish
from gateway.mqtt.packets import V311
from tests.bench.core_rig import Rig
from tests.bench.micro_core import COUNT, ROUNDS, acks_of, rig, to_core

UTC_MS: Final = 1_767_225_600_000
MESSAGES: Final = 5000


def offline_rig() -> Rig:
    r = rig()
    r.router.port(StatePort).set_utc(UTC_MS, True, r.now)
    r.subscriber("taker", "plant/#", 1, True)
    r.leave("taker")
    r.commit()
    return r


def stored_bytes(per_commit: int, interval_ms: int) -> float:
    """Return the bytes on disk per message, for bare numbers from 20 topics."""
    r, chance, compressor, total = offline_rig(), random.Random(1), Compressor(), 0
    r.connect("giver", False)
    for number in range(MESSAGES):
        r.now += chance.randint(0, 2 * interval_ms)
        topic, payload = b"plant/line%d/temperature" % chance.randrange(20), b"%.1f" % chance.gauss(21, 2)
        r.feed("giver", encode_publish(V311, topic, payload, 1, False, False, number + 1, b""))
        if number % per_commit == per_commit - 1:
            batch = r.commit()
            assert batch is not None
            total += segment_row(1, batch.segment_last, batch.targets, batch.records, compressor).stored_bytes()
    return total / MESSAGES


def store_ns() -> float:
    """Time a publish to an offline collector, with its share of the commit."""
    r = offline_rig()
    frames = r.publisher("giver", b"plant/line1", 1, bytes(64), COUNT)
    found = []
    for _ in range(ROUNDS):
        publish_ns, start = to_core(r, "giver", frames), perf_counter_ns()
        r.commit()
        found.append(publish_ns + perf_counter_ns() - start)
    return min(found) / COUNT


def deliver_ns(stamp: Stamp) -> float:
    """Time a publish of ten JSON fields to a connected collector."""
    r = rig()
    r.router.core.limits.declared = [Collector("taker", "taker", (), stamp=stamp)]
    r.subscriber("taker", "plant/#", 1, True)
    payload = b"{" + b",".join(b'"field%d":21.5' % number for number in range(10)) + b"}"
    frames = r.publisher("giver", b"plant/line1", 1, payload, COUNT)
    found = []
    for _ in range(ROUNDS):
        found.append(to_core(r, "giver", frames))
        r.take()
        to_core(r, "taker", acks_of(r, "taker"))
        r.take()
        r.commit()
    return min(found) / COUNT


def main() -> None:
    for per_commit, interval_ms in ((1, 1000), (10, 2), (100, 1), (1000, 1)):
        print(f"{stored_bytes(per_commit, interval_ms):18.1f}  stored bytes per message, {per_commit} per commit")
    print(f"{store_ns():18,.0f}  ns to queue and commit a message")
    print(f"{'without':>9}{'with':>9}")
    print(f"{deliver_ns(NO_STAMP):9,.0f}{deliver_ns(Stamp(PAYLOAD)):9,.0f}  ns to deliver ten fields (--timestamp)")
    for place, form in ((JSON_VALUES, "JSON"), (LINE_VALUES, "Telegraf")):
        converted = deliver_ns(with_values(NO_STAMP, DEFAULTS, place))
        print(f"{deliver_ns(NO_STAMP):9,.0f}{converted:9,.0f}  ns to deliver ten fields (--values, {form})")


if __name__ == "__main__":
    main()
