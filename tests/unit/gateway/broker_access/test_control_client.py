"""The control socket client, against a real socket."""

import json
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from gateway.broker.net.control_path import NOT_STARTED, NOT_STARTED_CODE, ShortPath
from gateway.broker_access.control_client import ask, refusal
from gateway.common.errors import NoBrokerError, NotStartedError, RefusedError
from gateway.common.messages import message


@contextmanager
def answering(path: Path, answer: bytes) -> Iterator[list[bytes]]:
    """Run a fake broker that gives one response to one request."""
    asked: list[bytes] = []
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()

        def serve() -> None:
            link, _ = listener.accept()
            with link, link.makefile("rb") as lines:
                asked.append(lines.readline())
                link.sendall(answer)

        thread = threading.Thread(target=serve)
        thread.start()
        yield asked
        thread.join()


def test_ask_returns_the_result(tmp_path: Path) -> None:
    with answering(tmp_path / "s", b'{"ok": true, "result": {"n": 1}}\n') as asked:
        assert ask(tmp_path / "s", {"cmd": "session", "client_id": "ä\n"}) == {"n": 1}
    assert json.loads(asked[0]) == {"cmd": "session", "client_id": "ä\n"}


def test_error_response_raises_refused_error(tmp_path: Path) -> None:
    with (
        answering(tmp_path / "s", b'{"ok": false, "error": "no session x"}\n'),
        pytest.raises(RefusedError, match=r"^no session x$"),
    ):
        ask(tmp_path / "s", {"cmd": "session", "client_id": "x"})


def test_truncated_response_raises_no_broker_error(tmp_path: Path) -> None:
    with answering(tmp_path / "s", b'{"ok": true'), pytest.raises(NoBrokerError, match="without a response"):
        ask(tmp_path / "s", {"cmd": "status"})


def test_missing_socket_raises_no_broker_error(tmp_path: Path) -> None:
    with pytest.raises(NoBrokerError, match=r"no broker is running with .* as its data folder"):
        ask(tmp_path / "s", {"cmd": "status"})


def test_path_longer_than_the_socket_address_limit_works(tmp_path: Path) -> None:
    folder = tmp_path / ("x" * 150)
    folder.mkdir()
    with ShortPath(folder / "s") as short, answering(Path(short), b'{"ok": true, "result": 1}\n'):
        assert ask(folder / "s", {"cmd": "status"}) == 1


def test_broker_that_cannot_start_is_told_from_a_refusal():
    not_started = message(NOT_STARTED_CODE, NOT_STARTED)
    assert type(refusal({"error": not_started, "parts": not_started.parts})) is NotStartedError
    assert type(refusal({"error": NOT_STARTED})) is RefusedError
