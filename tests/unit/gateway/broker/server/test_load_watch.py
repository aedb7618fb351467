"""A lasting load is told from a burst."""

import pytest

from gateway.broker.server.load_watch import OVERLOADED_MS, LoadWatch
from gateway.broker.services.alarms import overload
from tests.unit.gateway.broker.net.slow_loop import SlowLoop, buffer_of


class Watched:
    def __init__(self, devices):
        self.loop = SlowLoop()
        self.loop.ms_per_reading = 10  # one slice a turn
        self.devices = [self.loop.device(f"d{number}", keepalive=0) for number in range(devices)]
        self.watch = LoadWatch(self.loop.router, self.loop.now)

    def run(self, seconds, messages, turns=1):
        """Each device that is read sends so many messages. Return the status at the end."""
        data = [buffer_of(f"d{number}", messages) for number in range(len(self.devices))]
        for _ in range(seconds):
            for (connection, transport), own in zip(self.devices, data, strict=True):
                if own and transport.is_reading():
                    connection.data_received(own)
            for _ in range(turns):
                self.loop.step()
            self.loop.tick(1)
            self.watch.tick(self.loop.now)
        return self.watch.status(self.loop.now)

    def work_off_backlog(self):
        self.loop.ms_per_reading = 0
        self.loop.finish()
        self.loop.ms_per_reading = 10


def test_senders_that_keep_waiting_are_an_overload_until_they_no_longer_do():
    site = Watched(5)
    assert "overload" not in site.run(OVERLOADED_MS // 1000 - 30, messages=100)
    status = site.run(40, messages=100)
    (found,) = overload.find(status | {"inputs": []})
    assert "too slow for the broker; it takes" in found.text and "from 5 clients" in found.text
    assert "has lost none" in found.text
    site.work_off_backlog()
    assert "overload" in site.run(20, messages=1, turns=20)
    assert "overload" not in site.run(40, messages=1, turns=3)


def test_devices_that_send_their_buffers_are_no_overload():
    site = Watched(5)
    assert "overload" not in site.run(OVERLOADED_MS // 1000 + 30, messages=600)
    assert not site.loop.turn.waiting.is_empty()


def test_the_lasting_rate_is_known_after_20_minutes_and_ignores_a_burst():
    loop = SlowLoop()
    watch, counters = LoadWatch(loop.router, 0), loop.router.core.counters
    rates = []
    for minute in range(1, 200):
        counters.received_qos0 += 60 * (5000 if 3 < minute < 15 else 10 if minute < 100 else 200)
        watch.tick(60_000 * minute)
        rates.append(watch.status(0)["lasting_rate"])
    assert rates[:19] == [None] * 19
    assert rates[19:99] == [10] * 80
    assert rates[-1] == pytest.approx(200)
