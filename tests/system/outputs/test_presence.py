"""The plant of tests/property/test_presence.py with a real gateway, real kills and PostgreSQL, in real time.

PRESENCE_SEEDS=10 runs more seeds.
"""

import contextlib
import os
import socket
import time

import pytest

from tests.support.peers.databases import Postgres
from tests.support.presence.model import NEW_TOPIC, PERIOD_MS, play

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("database", [Postgres], indirect=True)]

_FIGURES = """\
SELECT source, name, first, array_agg(value::integer ORDER BY since), array_agg(round(1000 * seconds) ORDER BY since)
FROM forebay_values_catalog, generate_series({first}, {last}, {length}) AS first,
    forebay_values_durations(gateway, source, name, to_timestamp(first / 1000), to_timestamp((first + {length}) / 1000))
WHERE name LIKE '%level' AND complete GROUP BY source, name, first"""


class Link:
    """It ignores the gateway's answers, and its end."""

    def __init__(self, port):
        self._socket = socket.create_connection(("127.0.0.1", port))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def send(self, packet):
        with contextlib.suppress(OSError):
            self._socket.sendall(packet)

    def end(self):
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def close(self):
        self._socket.close()


class RealGateway:
    def __init__(self, site, database):
        self._site, self._database = site, database

    @property
    def now(self):
        return time.time_ns() // 10**6

    def wait(self, ms):
        time.sleep(ms / 1000)

    def open(self):
        return self._site.enter_context(contextlib.closing(Link(self._site.broker.port)))

    def stop(self, is_kill):
        time.sleep(1)  # the model's devices repeat nothing that is on its way
        self._site.broker.kill9() if is_kill else self._site.broker.sigterm()

    def start(self):
        self._site.broker.start()

    def figures(self, machines, periods):
        query = _FIGURES.format(first=periods.start, last=periods.stop - 1, length=PERIOD_MS)
        [(has_facts,)] = self._database.query("SELECT to_regclass('forebay_values_catalog') IS NOT NULL")
        rows = self._database.query(query) if has_facts else []
        found = {
            (source, name, first): list(zip(levels, map(int, ms), strict=True))
            for source, name, first, levels, ms in rows
        }
        return {
            (machine, first): found.get((machine.topic, f"{machine.prefix}/level".lstrip("/"), first))
            for machine in machines
            for first in periods
        }


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", range(int(os.environ.get("PRESENCE_SEEDS", "1"))))
def test_complete_periods_are_right(site, database, seed):
    site.add_output(database, "-t 'spBv1.0/#'")
    with site.config.open("a") as config:
        config.write(
            f'[[source]]\nname = "replaced"\ntopic = "{NEW_TOPIC}"\nseries = "plant/replaced"\nsilence = "never"\n'
        )
    site.broker.sigterm()
    site.broker.start()
    complete, knowable = play(seed, RealGateway(site, database), slop_ms=1000).judge()
    print(f"{complete} of {knowable} knowable periods are complete")
    assert complete >= 0.85 * knowable > 30
