"""The process of one output. Its parent writes a pickled ``OutputJob`` to its standard input, and keeps that open.

It may end at any moment: what it has not acknowledged stays queued, and writing that again changes nothing.
"""

import asyncio
import contextlib
import json
import logging
import os
import pickle
import sys
import traceback
from pathlib import Path

from gateway.broker.net.small_client import ClientError
from gateway.broker.services.outputs.job import OutputJob
from gateway.broker_access.control_stream import BrokerLostError
from gateway.common.system.child_process import yield_to_broker
from gateway.common.system.process import collect_rarely, loop_factory, reuse_memory
from gateway.connectors.outputs.database import UnavailableError
from gateway.connectors.outputs.database_types import open_connections
from gateway.connectors.outputs.messages import BATCH_BYTES
from gateway.connectors.outputs.runner import run


def _test(job: OutputJob) -> dict[str, str | None]:
    with contextlib.closing(open_connections(job.row, job.row.gateway_name)[0]) as database:
        try:
            database.check()
        except UnavailableError as error:
            return {"error": str(error), "error_code": error.cause}
        try:
            reason = database.check_reading()
        except UnavailableError as error:
            reason = str(error)
    if reason:
        return {"error": None, "warning": f"rows that the database loses could go unnoticed: {reason}"}
    return {"error": None}


async def _run(job: OutputJob, control_socket: Path) -> None:
    """Exit without waiting for the threads, which a hung database may hold."""
    asyncio.get_running_loop().add_reader(sys.stdin, os._exit, 0)  # the broker was killed
    try:
        await run(job.row, job.data_dir, control_socket)
    except* BrokerLostError, ClientError:
        pass  # the broker logs why it closes a connection
    except* Exception:
        traceback.print_exc()
    os._exit(1)


def main() -> None:
    job: OutputJob = pickle.load(sys.stdin.buffer)
    logging.disable()  # the libraries log every failed attempt
    if job.control_socket is None:
        print(json.dumps(_test(job)))
        return
    yield_to_broker()
    collect_rarely()  # otherwise the messages of a backlog start collections that walk all modules and points
    reuse_memory(BATCH_BYTES, 2 * BATCH_BYTES)  # otherwise the kernel provides new pages for each copy of a batch
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(_run(job, job.control_socket))


if __name__ == "__main__":
    main()
