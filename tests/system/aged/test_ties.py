"""The memory of recent readings outlasts a restart."""

import json
import time

import pytest

from gateway.values.ties.memory import SERIES_READINGS_MAX
from tests.support.aged import life
from tests.support.aged.virtual_gateway import VirtualGateway

DATABASE = '[[collector]]\nname = "db"\ntopics = ["press"]\nproduct = "telegraf"\nvalues = true\nexact_times = true\n'


def ties_of(folder, start_ms, readings):
    with VirtualGateway(folder, start_ms) as gateway:
        database, plc = gateway.collector("db", "press"), gateway.wire("plc")
        for at, force in readings:
            plc.publish_done("press", json.dumps({"timestamp": at, "force": force}).encode())
        time.sleep(1)
        return [int(packet["payload"].split()[-1]) % 10**6 for packet in database.received]


@pytest.mark.parametrize(("kept_bytes", "ties"), [(None, [0, 1]), (30, [0, 0]), (0, [0, 0])])
def test_a_step_is_told_from_a_replay_after_a_restart_unless_the_file_is_damaged(gateway_folder, kept_bytes, ties):
    life.write_settings(gateway_folder, DATABASE)
    now = time.time_ns() // 10**6
    assert ties_of(gateway_folder, now, [(now, 1), (now + 1, 2), (now + 2, 3)]) == [0, 0, 0]
    file = gateway_folder / "data/readings"
    file.write_bytes(file.read_bytes()[:kept_bytes])
    assert ties_of(gateway_folder, now + 60_000, [(now, 1), (now + 1, 99)]) == ties


def test_a_replay_of_forgotten_readings_is_recognised_after_a_restart(gateway_folder):
    life.write_settings(gateway_folder, DATABASE)
    now = time.time_ns() // 10**6
    with VirtualGateway(gateway_folder, now) as gateway:
        gateway.collector("db", "press")
        plc = gateway.wire("plc")
        for start in range(0, SERIES_READINGS_MAX + 500, 500):
            samples = [{"timestamp": now + step, "force": step} for step in range(start, start + 500)]
            plc.publish_done("press", json.dumps(samples).encode())
        time.sleep(5)
    assert ties_of(gateway_folder, now + 60_000, [(now + 5, 5), (now + 6, 99)]) == [0, 1]
