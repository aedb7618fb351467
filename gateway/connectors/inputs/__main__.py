"""The process of one input, or of all that share a protocol.

Its parent writes a pickled ``InputJob`` or ``SharedJob`` to its standard input, and keeps that open.
"""

import asyncio
import gc
import json
import logging
import pickle
import signal
import sys
from collections.abc import Coroutine

from gateway.broker.services.inputs.job import InputJob, SharedJob
from gateway.broker_access.control_stream import BrokerLostError
from gateway.common.system.child_process import yield_to_broker
from gateway.common.system.process import collect_rarely, leave
from gateway.common.system.process_load import measure_loop
from gateway.connectors.inputs.runner import Runner, import_reader, probe
from gateway.connectors.inputs.shared import run_shared


async def _run(job: InputJob) -> None:
    loop, runner = asyncio.get_running_loop(), Runner(job.row, job.data_dir, job.since, job.clock_unset_until)
    assert job.control_socket is not None
    # Otherwise the values of each large notification start collections that walk the whole protocol library.
    collect_rarely()

    def stop(is_removed: bool) -> None:
        loop.remove_reader(sys.stdin)
        runner.stop(is_removed)

    loop.add_signal_handler(signal.SIGTERM, stop, False)
    loop.add_signal_handler(signal.SIGUSR1, stop, True)
    loop.add_reader(sys.stdin, stop, False)  # the broker was killed
    await runner.run(job.control_socket)


async def _run_shared(job: SharedJob) -> None:
    """Exit without waiting for the threads, which a hung PLC may hold."""
    import_reader(job.reader)
    gc.freeze()
    try:
        await run_shared(job)
    except BrokerLostError as lost:
        print(f"inputs: {lost}", file=sys.stderr)
    leave(0)


def _measured(work: Coroutine[None, None, None]) -> None:
    with asyncio.Runner(loop_factory=measure_loop) as runner:
        runner.run(work)


def main() -> None:
    job: InputJob | SharedJob = pickle.load(sys.stdin.buffer)
    logging.disable()  # the libraries log every failed attempt, and asyncua logs whole requests
    if isinstance(job, SharedJob):
        yield_to_broker()
        _measured(_run_shared(job))
        return
    if job.control_socket is None:
        print(json.dumps(asyncio.run(probe(job.row, job.data_dir, job.node, job.recursive, job.match))))
        return
    yield_to_broker()
    try:
        _measured(_run(job))
    except* BrokerLostError as lost:
        print(f"input {job.row.name}: {lost.exceptions[0]}", file=sys.stderr)


if __name__ == "__main__":
    main()
