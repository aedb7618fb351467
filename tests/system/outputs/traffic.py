"""A device that keeps publishing while a test changes and kills the gateway, and the loss of a whole database."""

import contextlib
import threading
import time

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import USER, WAIT_S


class Traffic(threading.Thread):
    """Publishes ``messages(utc_ms)`` every 20 ms, each time with a later millisecond. It repeats no message."""

    def __init__(self, site, messages):
        super().__init__(daemon=True)
        self.messages, self.acknowledged = messages, []  # the times
        self._site, self._ended, self._last_ms = site, threading.Event(), 0
        site.callback(self.end)
        self.start()

    def run(self):
        while not self._ended.wait(0.05):
            with contextlib.suppress(OSError, EOFError, AssertionError):  # the gateway was killed
                self._publish()

    def _publish(self):
        with Wire.connect(self._site.broker.port, "device", timeout=WAIT_S) as device:
            while not self._ended.wait(0.02):
                self._last_ms = max(self._last_ms + 1, time.time_ns() // 10**6)
                for topic, payload in self.messages(self._last_ms):
                    device.publish(topic, payload, 1)
                    device.expect(mqtt.PUBACK)
                self.acknowledged.append(self._last_ms)

    def goes_on(self, rounds=15):
        """Wait for so many more rounds, and return their times."""
        first = len(self.acknowledged) + 1  # the round that has begun may be from before the call
        self._site.until(lambda: len(self.acknowledged) >= first + rounds, "the device publishes")
        return self.acknowledged[first : first + rounds]

    def end(self):
        self._ended.set()
        self.join()


def write_history(site):
    """A kill then costs the history only what follows."""
    site.run("history export --since 1s")


def kill_and_start(site):
    site.broker.kill9()
    site.broker.start()


def lose_and_repair(site, database):
    """Return the periods that the report then has as gaps."""
    site.run("output pause history")
    if database.type == "postgresql":
        database.query("DROP DATABASE plant WITH (FORCE)", "postgres")
        database.query(f"CREATE DATABASE plant OWNER {USER}", "postgres")
    else:
        database.query("DROP DATABASE plant")
        database.query("CREATE DATABASE plant")
        database.query(f"GRANT ALL ON plant TO {USER}")
    site.run("output resume history")
    site.until(lambda: site.status()["repaired"], "the repair ends")
    site.drains()
    return [(gap["from"], gap["to"]) for gap in site.json("report --destination history")["gaps"]]
