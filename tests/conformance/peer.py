"""One interface to the broker under test, in memory or as a process over TCP."""

import contextlib
import json
import math
import os
import socket
import time
from collections.abc import Callable
from typing import Any, Protocol, final

import pytest

from tests.conformance.client import Client, Link
from tests.support.core.memory import MemoryBroker
from tests.support.process.harness import Broker, Mosquitto
from tests.support.process.waiting import wait_for


class Host(Protocol):
    """The interface to the broker's runtime: in memory or a separate process."""

    kind: str

    def open(self) -> Link: ...

    def now_ms(self) -> int: ...

    def advance(self, seconds: float) -> None: ...

    def restart(self) -> None: ...

    def check(self) -> None:
        """Check the broker's internal state after a test."""

    def status(self) -> dict[str, Any]: ...

    def session(self, client_id: str) -> dict[str, Any]: ...


@final
class TcpLink:
    def __init__(self, host: TcpHost) -> None:
        self.sock = socket.create_connection(("127.0.0.1", host.server.port), 5)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def send(self, data: bytes) -> None:
        self.sock.settimeout(30)
        self.sock.sendall(data)

    def receive(self, wait_s: float) -> bytes | None:
        self.sock.settimeout(wait_s)
        try:
            return self.sock.recv(262_144)
        except TimeoutError:
            return None
        except ConnectionError:
            return b""

    def stall(self) -> None:
        pass  # a socket that nobody reads is stalled once its buffers are full

    def end(self) -> None:
        with contextlib.suppress(OSError):
            self.sock.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        self.sock.close()


@final
class TcpHost:
    """A broker process shared by the tests with the same settings; ``restart`` kills it with SIGKILL and starts it on
    the same data.
    """

    kind = "tcp"

    def __init__(self, server: Broker | Mosquitto) -> None:
        self.server = server
        self.read = 0

    def open(self) -> Link:
        return TcpLink(self)

    def now_ms(self) -> int:
        return time.monotonic_ns() // 1_000_000

    def advance(self, seconds: float) -> None:
        time.sleep(seconds)

    def restart(self) -> None:
        if isinstance(self.server, Mosquitto):
            pytest.skip("mosquitto keeps nothing over a kill -9")
        self.server.restart()

    def check(self) -> None:
        """Check that the process is running and has printed no traceback since the last test."""
        log = self.server.log()
        fresh, self.read = log[self.read :], len(log)
        if not self.server.running():
            self.server.start()
            raise AssertionError(f"the broker has ended:\n{fresh[-4000:]}")
        assert "Traceback" not in fresh, fresh[-4000:]

    def status(self) -> dict[str, Any]:
        return self._ask({"cmd": "status"})

    def session(self, client_id: str) -> dict[str, Any]:
        return self._ask({"cmd": "session", "client_id": client_id})

    def _ask(self, command: dict[str, str]) -> dict[str, Any]:
        """Send one JSON request to the control socket and return the response."""
        folder = os.open(self.server.data_dir, os.O_RDONLY | os.O_DIRECTORY)
        try:
            with socket.socket(socket.AF_UNIX) as sock:
                sock.settimeout(30)
                sock.connect(f"/proc/self/fd/{folder}/control.sock")  # its own path may be too long for a socket
                sock.sendall(json.dumps(command).encode() + b"\n")
                answer: dict[str, Any] = json.loads(sock.makefile().readline())
        finally:
            os.close(folder)
        assert answer["ok"], answer
        result: dict[str, Any] = answer["result"]
        return result


@final
class MemoryHost:
    """A router, decoder and dictionary-backed store in this process, with a simulated clock."""

    kind = "memory"

    def __init__(self, broker: MemoryBroker) -> None:
        self.broker = broker
        self.crashed = False

    def open(self) -> Link:
        return self.broker.open()

    def now_ms(self) -> int:
        return self.broker.now

    def advance(self, seconds: float) -> None:
        self.broker.advance(round(seconds * 1000))

    def restart(self) -> None:
        self.crashed = True
        self.broker.crash()

    def status(self) -> dict[str, Any]:
        return self.broker.router.status(self.broker.now)

    def check(self) -> None:
        """Check that matched = acknowledged + in flight + queued + dropped, for every session of a broker that never
        crashed.
        """
        for row in self.broker.router.sessions(self.broker.now) if not self.crashed else ():
            if row["kind"] == "session":
                book: dict[str, Any] = row
                parts = [book["acknowledged"], book["inflight"], book["queue_messages"], sum(book["drops"].values())]
                assert book["matched"] == sum(parts), f"matched, but acknowledged, in flight, queued, dropped: {row}"

    def session(self, client_id: str) -> dict[str, Any]:
        row = self.broker.router.session(client_id, self.broker.now)
        assert row is not None, f"no session {client_id}"
        return row


@final
class Timer:
    """The test's copy of one of the broker's timers, such as a will delay.

    The test starts it before the step that starts the broker's timer, so the broker's timer cannot expire earlier. In
    memory, both timers expire at the same moment. Over TCP, a busy machine can delay any step, so a test asks the
    timer how much time has really passed.
    """

    def __init__(self, host: Host, seconds: float) -> None:
        self._host = host
        self._expires_ms = host.now_ms() + round(seconds * 1000)

    def has_expired(self) -> bool:
        return self._host.now_ms() >= self._expires_ms

    def whole_seconds_left(self) -> int:
        return math.floor((self._expires_ms - self._host.now_ms()) / 1000)

    def expect_nothing_early(self, client: Client) -> None:
        """Assert that the client gets no packet and stays connected, unless the timer has expired."""
        if not client.is_silent() and not self.has_expired():
            raise client.failure("the broker acted before its timer had expired")

    def skip_if_expired(self) -> None:
        """Skip a test whose last step had to precede the timer, if the machine was too busy for that."""
        if self.has_expired():
            assert self._host.kind == "tcp", "the test has advanced the clock past its own timer"
            pytest.skip("the machine was too busy to act before the broker's timer")


@final
class Peer:
    """One test's access to the broker. ``topic`` and the client ids are unique to the test, so tests can share a
    broker.
    """

    def __init__(self, host: Host, prefix: str) -> None:
        self.host, self.prefix = host, prefix
        self.kind = host.kind
        self.topic = f"{prefix}/t"
        self.clients: list[Client] = []

    def open(self, version: int = 5) -> Client:
        """Open a connection without sending anything."""
        client = Client(self.host.open(), version, over_tcp=self.kind == "tcp")
        self.clients.append(client)
        return client

    def connect(self, name: str, **options: Any) -> Client:
        """Connect a client with the id ``prefix-name`` and expect success; its CONNACK is ``client.connack``."""
        return self.connect_raw(f"{self.prefix}-{name}", **options)

    def connect_raw(self, client_id: str, *, version: int = 5, **options: Any) -> Client:
        """Like ``connect``, but without a prefix on the client id."""
        client = self.open(version)
        if version != 5:
            options = {name: value for name, value in options.items() if name in _OLD}
        client.send_connect(client_id, **options)
        client.connack = client.expect("CONNACK", reason=0)
        return client

    def advance(self, seconds: float, *, tcp: float | None = None) -> None:
        """Advance the time. Over TCP, really wait, for ``tcp`` seconds if given."""
        self.host.advance(seconds if self.kind == "memory" or tcp is None else tcp)

    def timer(self, seconds: float) -> Timer:
        return Timer(self.host, seconds)

    def expect_soon(self, condition: Callable[[], bool]) -> None:
        """In memory, assert that the condition holds now. Over TCP, wait until it holds."""
        if self.kind == "memory":
            assert condition()
        else:
            wait_for(condition)

    def settle(self) -> None:
        """Over TCP, wait briefly so that one connection's packets are handled before another's."""
        if self.kind == "tcp":
            time.sleep(0.05)

    def restart(self) -> None:
        """Kill the broker and restart it from its committed data; all connections are lost."""
        self.host.restart()
        self.close()

    def status(self) -> dict[str, Any]:
        return self.host.status()

    def session(self, name: str) -> dict[str, Any]:
        """Return the broker's status of the session ``prefix-name``."""
        return self.host.session(f"{self.prefix}-{name}")

    def close(self) -> None:
        for client in self.clients:
            client.link.close()
        self.clients.clear()


_OLD = ("clean", "keep_alive", "will", "username", "password")
