"""Requests and answers as bytes, over pairs of sockets."""

import contextlib
import socket

import pytest

from gateway.common.settings.groups.output import Outputs
from gateway.connectors.outputs.database import TooLargeError, UnreachableError
from gateway.connectors.outputs.influxdb import http_requests
from gateway.connectors.outputs.influxdb.http_requests import Http

STORED = b"HTTP/1.1 204 No Content\r\nx-influxdb-version: 3\r\n\r\n"


class Link(socket.socket):
    """The server answers when the client begins to read. Without an answer, that times out at once."""

    def recv_into(self, buffer):
        if not self.answers:
            raise TimeoutError
        part = self.answers.pop(0)
        buffer[: len(part)] = part
        return len(part)


@pytest.fixture
def serve(monkeypatch):
    """Return the client, and the server's ends of its connections."""

    def serve(*parts, **keys):
        answers, ends = list(parts), []

        def connect(*_, **__):
            near, far = socket.socketpair()
            ends.append(stack.enter_context(far))
            link = stack.enter_context(Link(fileno=near.detach()))
            link.answers = answers
            return link

        monkeypatch.setattr("urllib3.util.connection.create_connection", connect)
        row = {"name": "db", "type": "influxdb", "url": "http://127.0.0.1", "topics": ["#"], "database": "plant"}
        return Http(Outputs().row(row | keys, "output")), ends

    with contextlib.ExitStack() as stack:
        yield serve


@pytest.mark.parametrize("parts", [[STORED], [STORED[:30], STORED[30:]], [b"HTTP/1.1 100 Continue\r\n\r\n", STORED]])
def test_a_connection_is_used_again_until_the_server_closes_it(serve, parts):
    http, ends = serve(*parts * 3)
    for _ in range(2):
        assert http.post("/write", b"a") == (204, b"", {"X-Influxdb-Version": "3"})
    (end,) = ends
    end.close()
    assert (http.post("/write", b"a").status, len(ends)) == (204, 2)


@pytest.mark.parametrize(
    ("answer", "body", "connections"),
    [
        (b"HTTP/1.1 204 No Content\r\nconnection: Close\r\n\r\n", b"", 2),
        (b"HTTP/1.0 204 No Content\r\n\r\n", b"", 2),
        (b"HTTP/1.1 400 Bad\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n", b"no", 1),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n123456789", b"1234", 2),
    ],
)
def test_an_answer_never_passes_for_the_next_one(serve, monkeypatch, answer, body, connections):
    monkeypatch.setattr(http_requests, "ANSWER_BYTES_MAX", 4)
    http, ends = serve(answer, STORED)
    assert (http.get("/").body, http.get("/").status, len(ends)) == (body, 204, connections)


@pytest.mark.parametrize("answer", [b"", b"SSH-2.0\r\n", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n123"])
def test_a_broken_answer_is_a_failed_connection(serve, answer):
    http, _ = serve(answer, b"", b"")
    with pytest.raises(UnreachableError):
        http.get("/")


def test_a_long_body_is_sent_whole_and_its_timeout_closes_the_connection(serve):
    (http, ends), body = serve(timeout="40s", gzip=False), bytes(range(251)) * 200
    with pytest.raises(TooLargeError, match="within 40 s"):
        http.post("/", body)
    assert ends[0].recv(1 << 20, socket.MSG_WAITALL).endswith(b"Content-Length: 50200\r\n\r\n" + body)


@pytest.mark.parametrize(
    ("keys", "start"),
    [
        ({"url": "http://[::1]:8086/influx/"}, b"GET /influx/ping HTTP/1.1\r\nHost: [::1]:8086\r\n"),
        (
            {"proxy": "http://127.0.0.1:3128", "proxy_user": "a", "proxy_password": "b"},
            b"GET http://127.0.0.1/ping HTTP/1.1\r\n",
        ),
    ],
)
def test_a_request_names_its_server(serve, keys, start):
    http, ends = serve(STORED, **keys)
    http.get("/ping")
    request = ends[0].recv(4096)
    assert request.startswith(start)
    assert (b"proxy-authorization" in request) == ("proxy" in keys)


def test_tls_goes_through_a_tunnel_and_expects_the_servers_name(serve, monkeypatch):
    def handshake(context, link, server_hostname):
        raise ConnectionError(f"handshake with {server_hostname}")

    monkeypatch.setattr("ssl.SSLContext.wrap_socket", handshake)
    proxy = {"proxy": "http://127.0.0.1:3128", "proxy_user": "a", "proxy_password": "b"}
    http, ends = serve(b"HTTP/1.1 200 OK\r\n\r\n", url="https://localhost", token="secret", **proxy)
    with pytest.raises(UnreachableError, match="handshake with localhost"):
        http.get("/ping")
    request = ends[0].recv(4096)
    assert request.startswith(b"CONNECT localhost:443 ")
    assert b"proxy-authorization: Basic YTpi" in request and b"secret" not in request


@pytest.mark.parametrize(
    ("date", "times"),
    [(b"Sun, 10 Jan 2027 02:00:00 GMT", [1_799_546_400_000]), (b"soon", []), (b"1 Jan 99999999999 02:00:00 GMT", [])],
)
def test_the_date_of_an_answer_is_a_witness_of_the_clock(serve, monkeypatch, date, times):
    seen = []
    monkeypatch.setattr(http_requests, "see_witness", lambda _, time: seen.append(time))
    http, _ = serve(b"HTTP/1.1 204 No Content\r\nDate: " + date + b"\r\n\r\n")
    assert (http.get("/ping").status, seen) == (204, times)
