"""Run the outputs of a virtual gateway as tasks of its event loop. A request to a database takes no virtual time."""

import asyncio
import contextlib
import json
import os
import pickle
import socket
from contextvars import ContextVar
from unittest import mock

from gateway.broker.net.small_client import ClientError, SmallClient
from gateway.broker.services import supervisor
from gateway.broker.services.outputs import service
from gateway.broker_access.control_client import connect_socket
from gateway.broker_access.control_stream import BrokerLostError, ControlStream
from gateway.connectors.outputs import database_types, runner

_NEVER_MS = 1 << 60
_opened: ContextVar[contextlib.ExitStack] = ContextVar("what the end of the process would close")


@contextlib.contextmanager
def virtual_outputs(open_connections=database_types.open_connections):
    """An output cannot report during a skip, so its silence does not count."""

    def open_database(row, gateway_name, _data_dir):
        return [_closed_at_end(connection) for connection in open_connections(row, gateway_name)]

    with (
        mock.patch.object(service, "ChildProcess", _OutputTask),
        mock.patch.object(ControlStream, "open", _open_control),
        mock.patch.object(asyncio, "to_thread", _at_once),
        mock.patch.multiple(runner, open_mqtt=_open_mqtt, open_connections=open_database, KEEP_ALIVE_S=0),
        mock.patch.multiple(supervisor, SILENT_MS=_NEVER_MS, HUNG_MS=_NEVER_MS, START_MS=_NEVER_MS),
    ):
        yield


class _OutputTask:
    """As much of ``ChildProcess`` as the broker uses."""

    error = ""

    def __init__(self, name, _command, log, greeting):
        self.name, self.pid = name, None
        self._log, self._job, self._task = log, pickle.loads(greeting), None

    def start(self):
        self.pid, self._task = os.getpid(), asyncio.create_task(self._keep())

    async def stop(self, _signal):
        while self._task is not None and self._task.cancel():
            await asyncio.wait([self._task], timeout=0.01)

    async def _keep(self):
        while True:
            with contextlib.ExitStack() as opened:
                _opened.set(opened)
                try:
                    await runner.run(*self._job)
                except* BrokerLostError, ClientError:
                    pass
                except* Exception as group:
                    self._log.defect(self.name, _first_in(group))
            await asyncio.sleep(1)


def _first_in(error):
    return _first_in(error.exceptions[0]) if isinstance(error, ExceptionGroup) else error


def _closed_at_end(connection):
    return _opened.get().enter_context(contextlib.closing(connection))


async def _at_once(work, *arguments):
    await asyncio.sleep(0)
    return work(*arguments)


async def _open_control(path):
    reader, writer = await asyncio.open_unix_connection(sock=connect_socket(path, 0))
    return ControlStream(reader, _closed_at_end(writer))


async def _open_mqtt(path):
    with connect_socket(path, 0) as tunnel:
        tunnel.sendall(b'{"cmd": "mqtt", "vouched": true}\n')
        answer = json.loads(await asyncio.get_running_loop().sock_recv(tunnel, 4096))
        if not answer["ok"]:
            raise BrokerLostError(answer["error"])
        return _closed_at_end(await SmallClient.through_tunnel(socket.socket(fileno=tunnel.detach()), None))
