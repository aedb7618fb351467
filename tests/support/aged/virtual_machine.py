"""The clocks, the event loop and the write counter of a machine whose time passes only while everything waits."""

import asyncio
import contextlib
import math
import selectors
import socket
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from gateway.broker.history import keeper
from gateway.broker.net import admission
from gateway.broker.server import broker, certificate_watch, status
from gateway.broker.services import tie_snapshots
from gateway.broker.services.alarms import channels, survey
from gateway.broker.services.alarms import service as alarm_service
from gateway.broker.services.backlog import service as backlog_service
from gateway.broker.services.facts import feed
from gateway.broker.services.resend import current_values, history_source, rescue
from gateway.broker.services.series import deaths
from gateway.broker.services.series import service as series_service
from gateway.broker.services.uplink import connect, saved_state
from gateway.broker.store.sqlite import Store
from gateway.broker_access import control_client
from gateway.common.system import clock, process
from gateway.common.system.flash_wear import Wear


class VirtualMachine(contextlib.ExitStack):
    """Replaces the clocks of this process until the context is left. Each instance is another boot.

    ``loop`` runs while the test sleeps, or waits on a connection to a control socket.
    """

    def __init__(self, utc_ms, is_synchronised=True):
        super().__init__()
        self.is_synchronised = is_synchronised
        self.uptime_ms = 60_000
        self.other_writes = 0  # bytes that count as written to the card, beside those of this process
        self._booted_ms = utc_ms - self.uptime_ms
        self._written_before = _written_bytes()
        self._real_sleep, self._real_connect = time.sleep, control_client.connect_socket
        self._real_monotonic = time.monotonic
        self._thread = threading.current_thread()
        self.loop = self.enter_context(asyncio.Runner(loop_factory=lambda: _Loop(_Selector(self)))).get_loop()
        boot_id = str(uuid.uuid4())
        for owner, name, replacement in (
            (time, "clock_gettime_ns", lambda _: self.uptime_ms * 1_000_000),
            (time, "monotonic", lambda: self.uptime_ms / 1000),
            (time, "time_ns", lambda: self.utc_ms * 1_000_000),
            (time, "time", lambda: self.utc_ms / 1000),
            (time, "thread_time", lambda: 0.0),  # work takes no virtual time
            (time, "sleep", self.sleep),
            (clock, "boot_id", lambda: boot_id),
            (clock, "ntp_synchronised", lambda: self.is_synchronised),
            (broker, "ntp_synchronised", lambda: self.is_synchronised),
            (certificate_watch, "ntp_synchronised", lambda: self.is_synchronised),
            (status, "ntp_synchronised", lambda: self.is_synchronised),
            (backlog_service, "in_thread", _at_once),
            (certificate_watch, "in_thread", _at_once),
            (current_values, "in_thread", _at_once),
            (deaths, "in_thread", _at_once),
            (feed, "in_thread", _at_once),
            (keeper, "in_thread", _at_once),
            (history_source, "in_thread", _at_once),
            (rescue, "in_thread", _at_once),
            (series_service, "in_thread", _at_once),
            (tie_snapshots, "in_thread", _at_once),
            (connect, "in_thread", _at_once),
            (saved_state, "in_thread", _at_once),
            (admission, "ThreadPoolExecutor", _InstantPool),
            (channels, "in_thread", _at_once),
            (alarm_service, "in_thread", _at_once),
            (survey, "_start", mock.Mock),  # a real process would report at a random point of the virtual time
            (survey, "in_thread", _never),
            (broker, "Store", _InstantStore),
            (broker, "STORE_CLOSE_S", 300),  # real time, after which the broker would end the process of the tests
            (Wear, "_read", lambda _: self.written_bytes),
            (control_client, "connect_socket", self._connect),
            (process, "settle", lambda: None),  # these two would tune the process of the tests
            (process, "raise_descriptor_limit", lambda: None),
        ):
            self.enter_context(mock.patch.object(owner, name, replacement))

    @property
    def utc_ms(self):
        return self._booted_ms + self.uptime_ms

    @property
    def written_bytes(self):
        return _written_bytes() - self._written_before + self.other_writes

    def sleep(self, seconds):
        if threading.current_thread() is self._thread and not self.loop.is_running():
            self.loop.run_until_complete(asyncio.sleep(seconds))
        else:  # the gateway itself blocks
            self._real_sleep(seconds)

    def skip(self, seconds):
        """Let a long time pass at no cost: each timer runs only once, at the end."""
        self.uptime_ms += 1000 * (seconds - 1)
        self.sleep(1)

    def step_clock(self, seconds):
        self._booted_ms += 1000 * seconds

    @contextlib.contextmanager
    def paused(self):
        """For work on another machine: sleeping takes real time, and writes do not wear the card."""
        written = self.written_bytes
        with mock.patch.multiple(time, sleep=self._real_sleep, monotonic=self._real_monotonic):
            yield
        self.other_writes -= self.written_bytes - written

    def _connect(self, path, timeout_s, **options):
        link = _Socket(fileno=self._real_connect(path, timeout_s, **options).detach())
        link.loop = self.loop
        link.settimeout(timeout_s)
        return link


def _written_bytes():
    counters = dict(line.split(": ") for line in Path("/proc/self/io").read_text().splitlines())
    return int(counters["wchar"])


async def _at_once(work):
    return work()


async def _never(_work):
    await asyncio.Event().wait()


class _InstantPool(ThreadPoolExecutor):
    def submit(self, work, *arguments):
        future = super().submit(work, *arguments)
        future.exception()  # waits
        return future


class _Selector(selectors.DefaultSelector):
    def __init__(self, machine):
        super().__init__()
        self._machine = machine

    def select(self, timeout=None):
        if timeout is None:
            return super().select()
        events = super().select(0)
        if not events:
            self._machine.uptime_ms += math.ceil(round(1000 * timeout, 3))
        return events


class _Loop(asyncio.SelectorEventLoop):
    """Leaves the signals of the process alone."""

    def __init__(self, selector):
        super().__init__(selector)
        self._clock_resolution = 1e-5  # above the rounding error of an uptime of years
        self.signal_handlers = {}

    def call_at(self, when, *arguments, **options):
        """Waiting for a rounding error must move the clock too, or the caller would wait for it again and again."""
        if 0 < when - self.time() <= self._clock_resolution:
            when = self.time() + 0.001
        return super().call_at(when, *arguments, **options)

    def add_signal_handler(self, number, handler):
        self.signal_handlers[number] = handler


class _Socket(socket.socket):
    """Looks blocking, but runs ``loop`` while it waits. Its timeout is virtual."""

    def settimeout(self, seconds):
        self._timeout_s = seconds
        self.setblocking(False)

    def sendall(self, data):
        while data:
            data = data[self._retry(super().send, data, self.loop.add_writer, self.loop.remove_writer) :]

    def recv(self, size):
        return self._retry(super().recv, size, self.loop.add_reader, self.loop.remove_reader)

    def recv_into(self, buffer):
        return self._retry(super().recv_into, buffer, self.loop.add_reader, self.loop.remove_reader)

    def _retry(self, call, argument, watch, unwatch):
        with contextlib.suppress(BlockingIOError):
            return call(argument)
        ready = asyncio.Event()
        watch(self.fileno(), ready.set)
        try:
            self.loop.run_until_complete(asyncio.wait_for(ready.wait(), self._timeout_s))
        finally:
            unwatch(self.fileno())
        return call(argument)


class _InstantStore(Store):
    """The real store. The event loop waits for its threads, so that their work takes no virtual time."""

    def __init__(self, path, *, on_read, **options):
        self._finished = threading.Semaphore(0)

        def after_read(token, rows):
            on_read(token, rows)
            self._finished.release()

        super().__init__(path, on_read=after_read, **options)

    def submit(self, batch):
        super().submit(batch)
        self._wait_for_writer()

    def call(self, answer):
        super().call(answer)
        self._wait_for_writer()

    def _wait_for_writer(self):
        super().call(self._finished.release)
        assert self._finished.acquire(timeout=300), "the store's thread has ended"

    def read(self, token, ids):
        super().read(token, ids)
        self._finished.acquire()
