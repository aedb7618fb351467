import socket
from unittest import mock

import pytest

from gateway.broker.net.connection import MqttProtocol
from gateway.broker.net.unread import unread_input
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.net.stepped_loop import PING, Loop, Transport


@pytest.fixture
def sockets():
    near, far = socket.socketpair()
    far.setblocking(False)
    with near, far:
        yield near, far


@pytest.mark.parametrize("size", [0, 1, 100_000])
def test_all_waiting_input_is_read(sockets, size):
    near, far = sockets
    near.sendall(bytes(size))
    assert unread_input(far.fileno()) == bytes(size)


def test_peer_that_keeps_sending_does_not_hold_the_event_loop(sockets):
    near, far = sockets
    loop = Loop()
    connection = MqttProtocol(loop.turn, "unix", True)
    connection.descriptor = far.fileno()
    connection.connection_made(Transport())
    near.sendall(mqtt.connect("stubborn"))
    pings = [PING] * 10

    def read_while_more_arrives(_descriptor, size):
        data = far.recv(size)
        if pings:
            near.sendall(pings.pop())
        return data

    with mock.patch("os.read", read_while_more_arrives):
        connection.connection_lost(BrokenPipeError())
    assert unread_input(far.fileno()) == PING
