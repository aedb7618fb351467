"""The network namespace of the chaos tests passes packets, drops them on request, and recovers."""

import os
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.system.netspace import Namespace, possible, private_network

pytestmark = pytest.mark.needs("ip")


@pytest.fixture
def space() -> Iterator[Namespace]:
    if not possible():
        pytest.skip("no permission to create a network namespace")
    with private_network(), Namespace(os.getpid() % 16_384) as made:
        yield made


def echo(listening: socket.socket) -> None:
    link, _ = listening.accept()
    with link:
        while data := link.recv(1000):
            link.sendall(data)


@pytest.mark.parametrize("answers_only", [False, True])
def test_blackholed_data_arrives_after_recovery(space: Namespace, answers_only: bool) -> None:
    with space.inside():
        listening = socket.create_server((space.host, 0))
    with listening:
        threading.Thread(target=echo, args=(listening,), daemon=True).start()
        with socket.create_connection((space.host, listening.getsockname()[1]), 10) as link:
            link.sendall(b"1")
            assert link.recv(10) == b"1"
            space.blackhole(answers_only)
            link.sendall(b"2")
            link.settimeout(0.5)
            with pytest.raises(TimeoutError):
                link.recv(10)
            space.restore()
            link.settimeout(30)
            assert link.recv(10) == b"2"


def test_private_network_leaves_the_interfaces_of_the_machine_alone() -> None:
    if not possible():
        pytest.skip("no permission to create a network namespace")
    before = socket.if_nameindex()
    with ThreadPoolExecutor(1) as outside:
        outside.submit(socket.if_nameindex).result()  # the thread starts here, and stays in the machine's network
        with private_network(), Namespace(os.getpid() % 16_384):
            assert socket.if_nameindex() != before
            assert outside.submit(socket.if_nameindex).result() == before
        assert socket.if_nameindex() == before
