import asyncio
import json
import socket
import stat
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest

from gateway.broker.net.control import (
    LINE_BYTES_MAX,
    SLICE_S,
    CommandError,
    ControlProtocol,
    ControlServer,
    ShortPath,
    elsewhere,
)
from gateway.broker_access.control_client import ask as command_of
from tests.support.process.waiting import until
from tests.unit.gateway.broker.net.stepped_loop import Transport


def answer(command: dict[str, Any], _peer: ControlProtocol) -> Any:
    if command.get("cmd") == "add":
        return command["a"] + command["b"]
    raise CommandError("no such command")


async def ask(path: Path, *lines: bytes) -> list[Any]:
    with ShortPath(path) as short:
        reader, writer = await asyncio.open_unix_connection(short)
    answers = []
    for line in lines:
        writer.write(line)
        answers.append(json.loads(await reader.readline()))
    writer.close()
    await writer.wait_closed()
    return answers


async def test_deeply_nested_input_gets_an_error(tmp_path: Path) -> None:
    server = await ControlServer.start(tmp_path / "control.sock", answer)
    answers = await ask(tmp_path / "control.sock", b"[" * 60_000 + b"\n", b"\xff\n", b'{"cmd":"add","a":1,"b":2}\n')
    assert [one["ok"] for one in answers] == [False, False, True]
    server.close()


@pytest.mark.slow
async def test_requests_pause_for_a_caller_that_reads_no_responses(tmp_path: Path) -> None:
    asked = 0

    def long_answer(_: dict[str, Any], _peer: ControlProtocol) -> str:
        nonlocal asked
        asked += 1
        return "x" * 10_000

    server = await ControlServer.start(tmp_path / "control.sock", long_answer)
    reader, writer = await asyncio.open_unix_connection(tmp_path / "control.sock", limit=1 << 20)
    count = 20_000
    writer.write(b"{}\n" * count)
    await until(lambda: asked, "the first request")
    await asyncio.sleep(0.2)
    assert 0 < asked < 500
    for _ in range(count):
        assert len(await reader.readline()) > 10_000
    assert asked == count
    writer.close()
    await writer.wait_closed()
    server.close()


async def test_each_request_line_gets_a_response(tmp_path: Path) -> None:
    server = await ControlServer.start(tmp_path / "control.sock", answer)
    answers = await ask(
        tmp_path / "control.sock",
        b'{"cmd":"add","a":1,"b":2}\n',
        b'{"cmd":"what"}\n',
        b"garbage\n",
        b"[1]\n",
        b'{"cmd":"add","a":"x","b":"y"}\n',
    )
    server.close()
    assert answers[0] == {"ok": True, "result": 3}
    assert answers[1] == {"ok": False, "error": "no such command"}
    assert answers[2]["error"].startswith("not JSON")
    assert answers[3] == {"ok": False, "error": "a command must be a JSON object"}
    assert answers[4] == {"ok": True, "result": "xy"}


async def test_control_socket_is_owner_only_and_removed_on_close(tmp_path: Path) -> None:
    path = tmp_path / "control.sock"
    server = await ControlServer.start(path, answer)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    server.close()
    assert not path.exists()


async def test_a_stale_socket_is_replaced(tmp_path: Path) -> None:
    path = tmp_path / "control.sock"
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(path))
    server = await ControlServer.start(path, answer)
    assert (await ask(path, b'{"cmd":"add","a":1,"b":1}\n'))[0]["result"] == 2
    server.close()


async def test_regular_file_at_the_socket_path_is_not_removed(tmp_path: Path) -> None:
    path = tmp_path / "control.sock"
    path.write_text("not ours")
    with pytest.raises(OSError, match="in use"):
        await ControlServer.start(path, answer)
    assert path.read_text() == "not ours"


async def test_a_path_too_long_for_a_socket_is_served(tmp_path: Path) -> None:
    folder = tmp_path / ("d" * 120)
    folder.mkdir()
    server = await ControlServer.start(folder / "control.sock", answer)
    assert (await ask(folder / "control.sock", b'{"cmd":"add","a":1,"b":1}\n'))[0]["result"] == 2
    server.close()
    assert not (folder / "control.sock").exists()


async def test_overlong_request_line_closes_the_connection(tmp_path: Path) -> None:
    server = await ControlServer.start(tmp_path / "control.sock", answer)
    reader, writer = await asyncio.open_unix_connection(str(tmp_path / "control.sock"))
    writer.write(b"x" * (LINE_BYTES_MAX + 1))
    assert await asyncio.wait_for(reader.read(), 5) == b""
    writer.close()
    await writer.wait_closed()
    server.close()


async def test_disconnect_calls_the_end_callback(tmp_path: Path) -> None:
    ended: list[str] = []
    told = asyncio.Event()

    def note(command: dict[str, Any], peer: ControlProtocol) -> bool:
        def at_end() -> None:
            ended.append(command["name"])
            told.set()

        peer.at_end = at_end
        return True

    server = await ControlServer.start(tmp_path / "control.sock", note)
    reader, writer = await asyncio.open_unix_connection(tmp_path / "control.sock")
    writer.write(b'{"name":"first"}\n')
    await reader.readline()
    assert ended == []
    await ask(tmp_path / "control.sock", b'{"name":"second"}\n')
    async with asyncio.timeout(60):
        await told.wait()
        assert ended == ["second"]
        told.clear()
        writer.transport.abort()
        await told.wait()
    assert ended == ["second", "first"]
    server.close()


async def test_rows_are_streamed_in_slices_and_responses_stay_ordered(tmp_path: Path) -> None:
    made = 0

    def slow_rows() -> Iterator[dict[str, int]]:
        nonlocal made
        for made in range(1, 21):
            time.sleep(SLICE_S)
            yield {"row": made}

    def answer(command: dict[str, Any], _peer: ControlProtocol) -> Any:
        rows = {"list": slow_rows(), "mixed": {"n": 1, "rows": slow_rows(), "none": iter(()), "end": {"a": [2]}}}
        return rows.get(command["cmd"], made)

    server = await ControlServer.start(tmp_path / "control.sock", answer)
    reader, writer = await asyncio.open_unix_connection(tmp_path / "control.sock")
    writer.write(b'{"cmd":"list"}\n{"cmd":"now"}\n{"cmd":"mixed"}\n')
    await asyncio.sleep(0)
    seen = set()
    while made < 20:
        seen.add(made)
        await asyncio.sleep(0)
    assert len(seen) > 5  # this loop went on in between
    rows = [{"row": number} for number in range(1, 21)]
    answers = [json.loads(await reader.readline())["result"] for _ in range(3)]
    assert answers == [rows, 20, {"n": 1, "rows": rows, "none": [], "end": {"a": [2]}}]
    writer.close()
    await writer.wait_closed()
    server.close()


async def test_streaming_pauses_for_a_stalled_caller_and_stops_on_disconnect(tmp_path: Path) -> None:
    made, ended = 0, asyncio.Event()

    def rows() -> Iterator[str]:
        nonlocal made
        try:
            while True:
                made += 1
                yield "x" * 10_000
        finally:
            ended.set()

    server = await ControlServer.start(tmp_path / "control.sock", lambda _command, _peer: rows())
    reader, writer = await asyncio.open_unix_connection(tmp_path / "control.sock", limit=1 << 16)
    writer.write(b"{}\n")
    before = -1
    async with asyncio.timeout(60):
        while before != made or not made:
            before = made
            await asyncio.sleep(0.1)
    await reader.readexactly(5_000_000)
    assert before < 500 <= made  # of a little more than 10,000 bytes each
    writer.transport.abort()
    await asyncio.wait_for(ended.wait(), 60)
    server.close()


async def test_error_while_streaming_a_response_closes_the_connection(tmp_path: Path) -> None:
    def rows() -> Iterator[int]:
        yield 1
        time.sleep(2 * SLICE_S)
        yield 2
        raise ValueError

    server = await ControlServer.start(tmp_path / "control.sock", lambda _command, _peer: rows())
    faults: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _loop, context: faults.append(context))
    reader, writer = await asyncio.open_unix_connection(tmp_path / "control.sock")
    writer.write(b"{}\n")
    got = b""
    try:
        while data := await asyncio.wait_for(reader.read(100), 60):
            got += data
    except ConnectionError:
        pass
    assert got.endswith(b"[1, 2")
    assert [type(fault["exception"]) for fault in faults] == [ValueError]
    writer.close()
    await writer.wait_closed()
    server.close()


async def test_command_can_switch_the_connection_to_another_protocol(tmp_path: Path) -> None:
    got: list[bytes] = []

    class Other(asyncio.Protocol):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            cast(asyncio.Transport, transport).write(b"hello from the other one")

        def data_received(self, data: bytes) -> None:
            got.append(data)

    server = await ControlServer.start(tmp_path / "control.sock", lambda _, peer: peer.become(Other()))
    reader, writer = await asyncio.open_unix_connection(tmp_path / "control.sock")
    writer.write(b'{"cmd": "mqtt"}\nwhat came with it')
    assert json.loads(await reader.readline()) == {"ok": True, "result": True}
    assert await reader.readexactly(24) == b"hello from the other one"
    writer.write(b'{"cmd": "add"}\n')
    await until(lambda: b"".join(got) == b'what came with it{"cmd": "add"}\n')
    writer.close()
    await writer.wait_closed()
    server.close()


async def test_read_only_folder_uses_the_fallback_socket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RUNTIME_DIRECTORY", f"{tmp_path}:/other")
    path = tmp_path / "not there" / "control.sock"
    assert elsewhere(path).parent == tmp_path
    assert elsewhere(path) != elsewhere(tmp_path / "another" / "control.sock")
    server = await ControlServer.start(path, answer)
    assert (await ask(elsewhere(path), b'{"cmd":"add","a":1,"b":1}\n'))[0]["result"] == 2
    assert await asyncio.to_thread(command_of, path, {"cmd": "add", "a": 2, "b": 2}) == 4
    server.close()
    assert not elsewhere(path).exists()


async def test_close_tolerates_a_socket_file_that_cannot_be_removed(tmp_path: Path) -> None:
    folder = tmp_path / "folder"
    folder.mkdir()
    server = await ControlServer.start(folder / "sock", lambda command, peer: None)
    folder.rename(tmp_path / "aside")
    folder.touch()  # now it is below a file, which is an error as any other
    server.close()
    with socket.socket(socket.AF_UNIX) as client, pytest.raises(ConnectionRefusedError):
        client.connect(str(tmp_path / "aside" / "sock"))


async def test_slow_command_keeps_its_place_and_may_be_refused():
    slow, transport = asyncio.get_running_loop().create_future(), Transport()
    protocol = ControlProtocol(Mock(side_effect=[slow, 2]))
    protocol.connection_made(transport)
    protocol.data_received(b"{}\n{}\n")
    protocol.resume_writing()
    assert (transport.writes, transport.reading) == ([], False)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("gateway.broker.net.control.SLICE_S", float("inf"))
        slow.set_exception(CommandError("no"))
        await asyncio.sleep(0)
    assert list(map(json.loads, transport.writes)) == [{"ok": False, "error": "no"}, {"ok": True, "result": 2}]
    assert transport.reading


async def test_caller_that_has_left_gets_no_answer_and_its_later_commands_do_not_run():
    result = asyncio.get_running_loop().create_future()
    handler, transport = Mock(return_value=result), Transport()
    protocol = ControlProtocol(handler)
    protocol.connection_made(transport)
    protocol.data_received(b"{}\n{}\n")
    protocol.connection_lost(None)
    result.set_result(1)
    await asyncio.sleep(0)
    assert (handler.call_count, transport.writes) == (1, [])


def test_request_may_be_exactly_as_long_as_the_limit():
    protocol, transport = ControlProtocol(answer), Transport()
    protocol.connection_made(transport)
    protocol.data_received(b" " * LINE_BYTES_MAX)
    assert not transport.closed
    protocol.data_received(b" ")
    assert transport.closed
