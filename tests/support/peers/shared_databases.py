"""The fixtures ``influxdb`` and ``postgresql``: one server of each per worker, which every test finds as new.

A test may also kill, restart or reconfigure its server. The next test then gets another.
"""

import contextlib

import pytest

from tests.support.peers.databases import Influx, Postgres
from tests.support.peers.required import require


class SharedDatabases(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self._servers = {}

    def as_new(self, kind):
        require(missing=kind.why_missing())
        server = self._servers.pop(kind, None)  # one whose reset fails is not tried again
        if server is not None and server.is_reusable():
            server.reset()
        else:
            if server is not None:
                server.close()
            server = self.enter_context(kind())
        self._servers[kind] = server
        return server


@pytest.fixture(scope="session")
def shared_databases():
    with SharedDatabases() as databases:
        yield databases


@pytest.fixture
def influxdb(shared_databases):
    return shared_databases.as_new(Influx)


@pytest.fixture
def postgresql(shared_databases):
    return shared_databases.as_new(Postgres)
