"""The NATS engine against a real server: storage, order, and error messages for refusals."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import nats.errors
import pytest

from gateway.broker.services.engine.base.credentials import Files
from gateway.broker.services.engine.base.protocol import EngineDown, EngineRecord, EngineRefused, Rejected, Unconfirmed
from gateway.broker.services.engine.nats.engine import BEHIND, ID, NatsEngine, describe, described
from tests.support.peers.engines import NatsServer, nats_binary, nats_version
from tests.support.peers.nats_keys import ACCOUNT, OPERATOR, Key, credentials, server_lines
from tests.support.peers.required import require
from tests.unit.gateway.broker.services.engine.nats.samples import WAIT_S, options, record

pytestmark = pytest.mark.slow


@pytest.fixture
def server(tmp_path: Path) -> NatsServer:
    binary, why = nats_binary()
    require(missing=why)
    return NatsServer(tmp_path / "nats", binary=binary)


@asynccontextmanager
async def connected(server: NatsServer, **more: object) -> AsyncIterator[NatsEngine]:
    engine = NatsEngine(options(server, **more), lambda: None)
    await engine.connect()
    try:
        yield engine
    finally:
        await engine.close()


async def read_all(engine: NatsEngine, count: int, filters: list[str], application: str = "a") -> list[EngineRecord]:
    cursor = await engine.open(application, filters, True, False)
    found: list[EngineRecord] = []
    async with asyncio.timeout(WAIT_S):
        while len(found) < count:
            found += [entry.record for entry in await cursor.read(1000, 1)]
    await cursor.close()
    return found


async def test_appended_records_are_stored_in_order_unchanged(server: NatsServer) -> None:
    long = "x/" + "é" * 2000
    records = [
        record(1),
        EngineRecord("$a/./ x", b"", 0, True, b"\x26\x00\x01a\x00\x01b", 1_900_000_000_000),
        EngineRecord(long, b"long", 1, False, b"", 0),
        *(record(n, f"plant/{n % 7}") for n in range(1200)),
    ]
    with server:
        async with connected(server) as engine:
            kept: list[int] = []
            await engine.append(1, records, kept.append)
            assert kept[-1] == len(records)
            assert kept == sorted(kept)
            assert await read_all(engine, len(records), ["#", "$a/#"]) == records


async def test_retried_record_is_not_stored_twice(server: NatsServer) -> None:
    with server:
        async with connected(server) as engine:
            await engine.append(1, [record(n) for n in range(5)], lambda n: None)
            await engine.append(1, [record(n) for n in range(8)], lambda n: None)
            assert (await engine.stats())["messages"] == 8


async def test_concurrent_appends_from_two_gateways_keep_their_own_order(server: NatsServer) -> None:
    with server:
        async with connected(server) as one, connected(server) as other:
            await asyncio.gather(
                one.append(1, [record(n, "one") for n in range(600)], lambda n: None),
                other.append(1, [record(n, "other") for n in range(600)], lambda n: None),
            )
            found = await read_all(one, 1200, ["#"])
    for name in ("one", "other"):
        assert [int(r.payload) for r in found if r.topic == name] == list(range(600))


async def test_full_stream_refuses_records_and_reports_how_many_were_stored(server: NatsServer) -> None:
    with server:
        async with connected(server, max_bytes=20_000) as engine:
            kept: list[int] = []
            with pytest.raises(EngineDown, match="maximum bytes"):
                await engine.append(1, [EngineRecord("a", b"x" * 1000, 1, False, b"", 0)] * 50, kept.append)
            assert 0 < kept[-1] < 50
            assert (await engine.stats())["messages"] == kept[-1]


async def test_messages_acknowledged_by_all_consumers_are_deleted(server: NatsServer) -> None:
    with server:
        async with connected(server) as engine:
            await engine.declare("slow", ["#"], False)
            await engine.append(1, [record(n) for n in range(10)], lambda n: None)
            cursor = await engine.open("quick", ["#"], True, False)
            entries = await cursor.read(100, WAIT_S)
            for entry in entries:
                cursor.ack(entry.position)
            await cursor.committed()
            await engine.trim()
            assert (await engine.stats())["messages"] == 10
            await engine.forget("slow", True)
            await engine.trim()
            assert (await engine.stats())["messages"] == 10 - len(entries)


async def test_lost_connection_is_reported_and_the_engine_can_reconnect(server: NatsServer) -> None:
    ended = asyncio.Event()
    with server:
        engine = NatsEngine(options(server), ended.set)
        await engine.connect()
        server.kill9()
        async with asyncio.timeout(WAIT_S):
            await ended.wait()
        with pytest.raises(EngineDown):
            await engine.append(1, [record(1)], lambda n: None)
        with pytest.raises(EngineDown):
            await engine.connect()
        server.start()
        await engine.connect()
        await engine.append(1, [record(1)], lambda n: None)
        await engine.close()


async def test_incompatible_stream_is_refused(server: NatsServer) -> None:
    with server:
        async with connected(server) as engine:
            await engine._consumers.api("STREAM.CREATE.OTHER", name="OTHER", subjects=["OTHER.>"], retention="interest")
        with pytest.raises(EngineRefused, match="stream OTHER: retention is 'interest': expected 'limits'"):
            await NatsEngine(options(server, stream="OTHER"), lambda: None).connect()


async def test_replica_count_above_the_number_of_servers_is_refused(server: NatsServer) -> None:
    with server, pytest.raises((EngineRefused, EngineDown), match="stream LOG"):
        await NatsEngine(options(server, replicas=3), lambda: None).connect()


async def test_outdated_server_is_refused_with_its_version_in_the_error(tmp_path: Path) -> None:
    binary, why = nats_binary("v2.9.10")  # as in Debian 12
    require(missing=why)
    version = await asyncio.to_thread(nats_version, binary)
    with NatsServer(tmp_path / "nats", binary=binary, sync="") as server:
        with pytest.raises(EngineRefused, match=f"nats-server {version} is too old: expected 2.10 or newer"):
            await NatsEngine(options(server), lambda: None).connect()


async def test_credentials_file_is_read_at_each_connection(tmp_path: Path) -> None:
    binary, why = nats_binary()
    require(missing=why)
    operator, account, stranger = Key(OPERATOR), Key(ACCOUNT), Key(ACCOUNT)
    creds = tmp_path / "gateway.creds"
    with NatsServer(tmp_path / "nats", binary=binary, lines=server_lines(operator, account)) as server:
        engine = NatsEngine(options(server, login=Files(creds=creds)), lambda: None)
        for text, said in (("", "NATS USER JWT is missing"), (credentials(stranger), "(?i)authorization")):
            creds.write_text(text)
            with pytest.raises(EngineRefused, match=said):
                await engine.connect()
        creds.write_text(credentials(account))
        await engine.connect()
        await engine.append(1, [record(1)], lambda n: None)
        assert await read_all(engine, 1, ["plant/#"]) == [record(1)]
        await engine.close()


@pytest.mark.parametrize(
    "one",
    [
        EngineRecord("t", b"p", 1, False, b"", 0),
        EngineRecord("t", b"p", 0, True, b"\x01\x01", 0),
        EngineRecord("t", b"", 1, True, b"", 7),
    ],
)
def test_record_metadata_survives_encoding_and_decoding(one: EngineRecord) -> None:
    assert described("t", one.payload, describe(one)) == one


def test_message_with_missing_or_invalid_metadata_is_read_with_defaults() -> None:
    assert described("t", b"p", "q=x;e=soon;p=###;z") == EngineRecord("t", b"p", 0, False, b"", 0)
    assert described("t", b"p", "") == EngineRecord("t", b"p", 1, False, b"", 0)


async def test_offline_application_gets_new_records_after_the_stream_is_lost(server: NatsServer) -> None:
    with server:
        async with connected(server) as engine:
            await engine.declare("a", ["plant/#"], False)
            await engine.append(1, [record(1)], lambda _: None)
            await engine._consumers.api("STREAM.DELETE.LOG")
            await engine.connect()
            await engine.append(2, [record(2)], lambda _: None)
            assert (await engine.stats())["streams_lost"] == 1
            cursor = await engine.open("a", ["plant/#"], False, False)
            assert [entry.record for entry in await cursor.read(10, WAIT_S)] == [record(2)]
            await cursor.close()


def answering(*errors):
    """Return an engine whose mock server answers with these errors in turn, and the headers that it gets."""
    engine, sent = NatsEngine(options(Mock()), Mock()), []

    async def publish(subject, payload, reply, headers):
        answer = json.dumps({"error": errors[len(sent)]}).encode()
        sent.append(headers)
        await engine._on_answer(SimpleNamespace(subject=reply, data=answer))
        await engine._on_answer(SimpleNamespace(subject="inbox.0.0", data=b"{}"))  # late, for an earlier burst

    engine._connection = SimpleNamespace(publish=publish, max_payload=1000)
    return engine, sent


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        ({"code": 400}, Unconfirmed),
        ({"code": 400, "err_code": 10002}, EngineDown),
        ({"code": 503}, EngineDown),
        ({"code": 403}, Rejected),
        ({"code": 400, "err_code": 10054}, Rejected),
    ],
)
async def test_record_is_not_blamed_for_a_fault_of_the_stream(error, kind):
    engine, _ = answering(error)
    with pytest.raises(kind) as raised:
        await engine.append(1, [record(1)], Mock())
    assert raised.type is kind


async def test_records_after_a_failed_one_are_repeated_with_their_ids_and_each_names_its_predecessor():
    engine, sent = answering(None, {"code": 503}, None, None, None)
    stored = []
    await engine.append(4, [record(1)] * 3, stored.append)
    assert [(headers.get(BEHIND, "-")[-1], headers[ID][-1]) for headers in sent] == list(
        zip("-45-5", "45656", strict=True)
    )
    assert stored == [1, 3]


async def test_headers_count_towards_the_size_and_earlier_records_are_stored_first():
    engine, _ = answering(None)
    stored = []
    with pytest.raises(Rejected) as raised:
        await engine.append(1, [record(1), record(2)._replace(payload=bytes(990))], stored.append)
    assert (stored, raised.value.too_large) == ([1], True)


async def test_offline_and_lagging_replicas_are_reported():
    engine, _ = answering()
    replicas = [{"name": "a", "current": True}, {"name": "b"}, {"name": "c", "current": True, "offline": True}]
    info = {"state": {"messages": 5, "bytes": 60}, "config": {"num_replicas": 4}, "cluster": {"replicas": replicas}}
    engine._stream.info = AsyncMock(return_value=info)
    stats = await engine.stats()
    assert [stats[key] for key in ("messages", "bytes", "replicas", "replicas_behind")] == [5, 60, 4, ["b", "c"]]


async def test_first_record_that_is_still_being_stored_is_repeated():
    engine, sent = answering({"code": 409, "err_code": 10158}, None)
    stored = []
    await engine.append_ahead(7, record(1), stored.append)
    assert (stored, [headers[ID][-1] for headers in sent]) == ([1], ["7", "7"])


@pytest.mark.parametrize(
    ("event", "kind"),
    [("silence", Unconfirmed), ("reset", Unconfirmed), ("denial", Rejected), ("no leader", EngineDown)],
)
async def test_record_without_an_acknowledgement_is_not_stored(event, kind):
    engine, stored = NatsEngine(options(Mock())._replace(timeout_s=0), Mock()), []

    async def publish(subject, payload, reply, headers):
        if event == "reset":
            raise OSError(event)
        if event == "denial":
            await engine._on_error(nats.errors.Error(f'Permissions Violation for Publish to "{subject}"'))
        if event == "no leader":
            await engine._on_answer(SimpleNamespace(subject=reply, data=b""))

    engine._connection = SimpleNamespace(publish=publish, max_payload=1000)
    with pytest.raises(kind) as raised:
        await engine.append(1, [record(1)], stored.append)
    assert (raised.type, stored) == (kind, [])


@pytest.mark.parametrize(
    ("error", "kind", "tried"),
    [
        (OSError, EngineDown, 3),
        (nats.errors.AuthorizationError, EngineRefused, 1),
        (nats.errors.Error("nats: 'Authorization Violation'"), EngineRefused, 1),
    ],
)
async def test_each_server_is_tried_unless_the_login_is_refused(monkeypatch, error, kind, tried):
    connection = AsyncMock(**{"connect.side_effect": error})
    monkeypatch.setattr("gateway.broker.services.engine.nats.engine.Connection", lambda: connection)
    servers = [f"nats://127.0.0.1:{port}" for port in (1, 2, 3)]
    with pytest.raises(kind):
        await NatsEngine(options(Mock())._replace(servers=servers), Mock()).connect()
    assert len({made.args[0][0] for made in connection.connect.mock_calls}) == connection.close.call_count == tried
