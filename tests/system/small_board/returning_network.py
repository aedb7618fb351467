"""The scene for which a gateway is made: a network returns, and all devices send their buffers at once.

Meanwhile PostgreSQL is away, PLCs are polled each second, the card pauses, and a bystander publishes single values.
"""

import itertools
import math
import threading
import time
from typing import NamedTuple

from gateway.common.util.times import utc_ms
from tests.support.mqtt import wire_format as mqtt
from tests.support.process.waiting import wait_for
from tests.system.small_board.devices import TAGS, devices_of

PATIENCE_S = 3600
BETWEEN_PAUSES_S = 20


class Outcome(NamedTuple):
    incomplete: list[str]  # the devices of which the database does not have each value once
    closed: list[str]  # the devices whose connections have ended
    drops: dict[str, int]
    share_of_polls: float
    longest_beat_s: float
    longest_wait_s: float  # of the bystander, apart from the card's pauses
    problems: set[str]  # that the health has had at some time
    verdict: str  # of the report
    pss_mb: float
    burst_s: float
    drain_s: float


class Bystander(threading.Thread):
    """Publishes a value at QoS 1, and pings, each after the answer to the one before."""

    def __init__(self, board):
        super().__init__(daemon=True)
        self.waits, self.must_stop = [], threading.Event()
        self._wire = board.wire("bystander", timeout=PATIENCE_S)

    def run(self):
        while not self.must_stop.wait(0.5):
            began = time.monotonic()
            self._wire.send(mqtt.publish("plant/bystander", b'{"level":1}', 1, pid=1))
            self._wire.wait_for(mqtt.PUBACK)
            acknowledged = time.monotonic()
            self._wire.ping()
            self.waits += [(began, acknowledged), (acknowledged, time.monotonic())]
        self._wire.disconnect()


def play(board, device_count, messages, pauses_s):
    """``board`` has been started. The card pauses for each of ``pauses_s`` in turn, the first as the burst begins."""
    until_ms = utc_ms() // 1000 * 1000
    devices = devices_of(device_count, messages, until_ms)
    board.database.stop()
    bystander, problems = Bystander(board), set()
    bystander.start()
    began_ms, began = utc_ms(), time.monotonic()
    for device in devices:
        device.start(board.broker.port)
        board.callback(device.stop)

    def has_all():
        time.sleep(1)
        status = board.ask("status")
        return _received_from_devices(status, bystander) >= device_count * messages or status["drops"]

    for pause_s in itertools.cycle(pauses_s):
        board.pause_card(pause_s)
        problems |= board.problems().keys()
        next_pause = time.monotonic() + BETWEEN_PAUSES_S
        while not (is_over := has_all()) and time.monotonic() < next_pause:
            pass
        if is_over or any(device.closes for device in devices) or time.monotonic() - began > PATIENCE_S:
            break
    burst_s = time.monotonic() - began
    bystander.must_stop.set()
    bystander.join()

    board.database.start()
    returned = time.monotonic()

    def is_drained():
        problems.update(board.problems())
        time.sleep(min((time.monotonic() - returned) / 10, 10))
        return board.queued() <= 2 * len(board.plc_names)

    wait_for(is_drained, "the backlog is drained", PATIENCE_S)
    drain_s, ended_ms = time.monotonic() - returned, utc_ms()
    board.until(lambda: board.polls_between(ended_ms, utc_ms()) > 2 * len(board.plc_names), "later polls are stored")
    return Outcome(
        incomplete=_incomplete(board, devices, messages, until_ms),
        closed=[f"{device.name} ({device.kind}, QoS {device.qos})" for device in devices if device.closes],
        drops=board.ask("status")["drops"],
        share_of_polls=board.polls_between(began_ms, ended_ms) / (len(board.plc_names) * (ended_ms - began_ms) / 1000),
        longest_beat_s=board.longest_beat_s(),
        longest_wait_s=max(board.outside_pauses_s(*wait) for wait in bystander.waits),
        problems=problems,
        verdict=board.json("report")["verdict"],
        pss_mb=board.pss_mb_max,
        burst_s=burst_s,
        drain_s=drain_s,
    )


def _received_from_devices(status, bystander):
    polls = sum(row["values"] // row["tags"] for row in status["inputs"])
    return status["counters"]["received_qos0"] + status["counters"]["received_qos1"] - polls - len(bystander.waits) // 2


def _incomplete(board, devices, messages, until_ms):
    stored = board.database.query(
        "SELECT substring(source FROM 'dev[0-9]+'), count(*), sum(coalesce(value, value_integer)) FROM forebay_values "
        f"WHERE time < to_timestamp({until_ms / 1000}) AND name LIKE 'tag_' GROUP BY 1"
    )
    by_device = {name: (count, total) for name, count, total in stored}
    incomplete = []
    for device in devices:
        count, total = by_device.get(device.name, (0, 0))
        if count != messages * len(TAGS) or not math.isclose(total, device.sum_of_values(), abs_tol=0.005):
            incomplete.append(f"{device.name} ({device.kind}, QoS {device.qos}): {count} rows")
    return incomplete
