"""``forebay queue``, against a running gateway."""

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

from gateway.cli.delivery import queue as queue_commands
from gateway.client import RefusedError as PublishRefusedError
from gateway.manage.operation import Download
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay, Result
from tests.support.process.harness import Broker
from tests.unit.gateway.cli.scripted import Scripted, printed

pytestmark = pytest.mark.slow


@pytest.fixture
def broker(tmp_path: Path) -> Broker:
    broker = Broker(tmp_path / "data")
    with broker, Wire.connect(broker.port, "s", clean=False) as wire:
        wire.subscribe("#", qos=1)
        with Wire.connect(broker.port, "pub", 5) as five:
            five.publish_done("text", "µ\x1b[31m".encode(), qos=1)
            five.publish_done("bytes", b"\xff\x00", qos=1)
            five.publish_done("rich", b"x", qos=1, props=[(0x03, "a/b"), (mqtt.USER_PROPERTY, ("k", "v"))])
    return broker


def test_peek_shows_queued_messages(forebay: Forebay, broker: Broker) -> None:
    data = ("--data-dir", str(broker.data_dir))
    out = forebay("queue", "peek", "s", *data).out
    assert "\x1b" not in out and "\\x1b[31m" in out
    rows = json.loads(forebay("queue", "peek", "s", *data, "--json").out)
    assert [row["topic"] for row in rows] == ["text", "bytes", "rich"]
    assert rows[1]["payload_base64"] == "/wA="
    assert rows[2]["properties"] == {"content_type": "a/b", "user_properties": [["k", "v"]]}
    assert [row["topic"] for row in json.loads(forebay("queue", "peek", "s", *data, "--json", "-n", "1").out)] == [
        "text"
    ]


def test_export_writes_queued_messages_to_a_new_file(forebay: Forebay, broker: Broker, tmp_path: Path) -> None:
    data = ("--data-dir", str(broker.data_dir))
    file = tmp_path / "waiting.jsonl"
    assert forebay("queue", "export", "s", str(file), *data).out == f"{file}: 3 messages\n"
    lines = file.read_text().splitlines()
    assert forebay("queue", "export", "s", *data).out.splitlines() == lines
    assert json.loads(lines[0])["payload"] == "µ\x1b[31m"
    told = json.loads(forebay("queue", "export", "s", "again.jsonl", *data, "--json").out)
    assert told == {"file": "again.jsonl", "messages": 3}
    assert forebay("queue", "export", "nobody", "new.jsonl", *data).code == 1
    assert not (tmp_path / "new.jsonl").exists(), "the corrected command would find it there"
    code, _, err = forebay("queue", "export", "s", str(file), *data)
    assert (code, err) == (1, f"forebay: {file}: already exists\n")


def test_collector_name_stands_for_its_session(forebay: Forebay, tmp_path: Path) -> None:
    broker, file = Broker(tmp_path / "data"), tmp_path / "collectors.toml"
    with broker:
        for client_id in ("x-MAIN-1", "node-1", "node-2", "plain"):
            with Wire.connect(broker.port, client_id, clean=False) as wire:
                wire.subscribe("other" if client_id == "plain" else "t", qos=1)
        with Wire.connect(broker.port, "pub") as plc:
            plc.publish_done("t", b"21.5", qos=1)
    file.write_text(
        f'''data_dir = "{broker.data_dir}"
        collector = [
          {{ name = "historian", client_id = "*MAIN*", failover_client_id = "*FAILOVER*" }},
          {{ name = "flows", client_id = "node-*" }},
          {{ name = "plain", client_id = "*MAIN*" }},
        ]'''
    )

    def run(*words: str) -> Result:
        return forebay(*words, "--config", str(file))

    def check_export() -> None:
        assert json.loads(run("queue", "export", "historian").out)["payload"] == "21.5"
        assert run("queue", "export", "plain") == (0, "", ""), "a session of this very name takes precedence"
        assert run("queue", "peek", "flows").err.endswith("has 2 sessions: expected one of node-1, node-2\n")

    check_export()
    with broker:
        check_export()
        assert json.loads(run("sessions", "show", "historian", "--json").out)["client_id"] == "x-MAIN-1"
        assert run("queue", "drop", "historian", "--yes").out == "historian: 1 messages dropped\n"


def test_unknown_queue_gives_a_one_line_error(forebay: Forebay, broker: Broker) -> None:
    code, out, err = forebay("queue", "peek", "nobody", "--data-dir", str(broker.data_dir))
    assert (code, out) == (1, "")
    assert "nobody: no session or group" in err and err.count("\n") == 1


def test_drop_asks_for_confirmation_prints_a_count_and_refuses_online_clients(forebay: Forebay, broker: Broker) -> None:
    data = ("--data-dir", str(broker.data_dir))
    assert forebay("queue", "drop", "s", "--yes", *data).code == 3, "no gateway runs"
    with broker:
        assert forebay("queue", "drop", "s", *data, stdin=b"n\n") == (1, "", "forebay: stopped\n")
        nobody = (2, "", "forebay: cannot ask for confirmation without input: expected --yes\n")
        assert forebay("queue", "drop", "s", *data, "--json") == nobody
        assert forebay("queue", "drop", "s", *data, stdin=b"y\n").out == "s: 3 messages dropped\n"
        assert json.loads(forebay("sessions", "show", "s", *data, "--json").out)["drops"] == {"discarded": 3}
        assert forebay("queue", "drop", "nobody", "--yes", *data).code == 1
        with Wire.connect(broker.port, "s", clean=False):
            code, _, err = forebay("queue", "drop", "s", "--yes", *data)
            assert code == 1 and "s is connected" in err and err.count("\n") == 1


def test_replay_publishes_exported_messages(forebay: Forebay, broker: Broker, tmp_path: Path) -> None:
    data, file = ("--data-dir", str(broker.data_dir)), tmp_path / "waiting.jsonl"
    forebay("queue", "export", "s", str(file), *data)
    with broker, Wire.connect(broker.port, "again", 5) as wire:
        wire.subscribe("replay/#", qos=1)
        replay = ("queue", "replay", str(file), "--prefix", "replay/", "--port", str(broker.port))
        assert forebay(*replay, stdin=b"n\n") == (1, "", "forebay: stopped\n")
        assert forebay(*replay, "--json") == (
            2,
            "",
            "forebay: cannot ask for confirmation without input: expected --yes\n",
        )
        result = forebay(*replay, "--yes")
        assert (result.code, result.out) == (0, f"{file}: 3 messages published\n"), result.err
        got = wire.take(3)
    assert [packet["topic"] for packet in got] == ["replay/text", "replay/bytes", "replay/rich"]
    assert [packet["payload"] for packet in got] == ["µ\x1b[31m".encode(), b"\xff\x00", b"x"]
    assert (mqtt.USER_PROPERTY, ("k", "v")) in list(got[2]["props"])


def test_replay_drops_and_counts_sparkplug_commands(forebay: Forebay, tmp_path: Path) -> None:
    file = tmp_path / "waiting.jsonl"
    rows = [{"topic": topic, "qos": 1, "payload": "", "retain": False} for topic in ("spBv1.0/g/NCMD/e", "other")]
    file.write_text("".join(json.dumps(row) + "\n" for row in rows))
    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port) as wire:
        wire.subscribe("#")
        result = json.loads(forebay("queue", "replay", str(file), "--yes", "--json", "--port", str(broker.port)).out)
        assert (result["published"], result["expired"], wire.take(1)[0]["topic"]) == (1, 1, "other")


@pytest.mark.parametrize(
    "line",
    ["no json", "[" * 9999, "[]", '{"topic": "a"}', '{"topic": "a/#", "qos": 1, "payload": "", "retain": false}'],
)
def test_invalid_file_is_refused_before_publishing(forebay: Forebay, tmp_path: Path, line: str) -> None:
    file = tmp_path / "bad.jsonl"
    file.write_text(line + "\n")
    code, out, err = forebay("queue", "replay", str(file))
    assert (code, out) == (1, "")
    assert err == f"forebay: {file}: line 1: expected a message as forebay queue export writes it\n"


@pytest.mark.parametrize(("dropped", "code"), [(2, 0), (0, 1)])
def test_positions_never_drop_the_whole_queue(dropped, code):
    gateway = Scripted({"sessions.show": {}, "queues.drop_messages": dropped})
    result = gateway.run("queue drop db --position 4 --position 7", "y\n")
    assert (result.code, "drop 2 messages" in result.err) == (code, True)
    assert gateway.sent("queues.drop_messages") == [{"client_id": "db", "positions": [4, 7]}]


def test_peek_shows_a_doubtful_clock_and_the_latest_reason():
    row = {"position": 4, "topic": "t", "qos": 1, "bytes": 9, "payload": "p", "arrived": 1000, "clock": "unset"}
    row["properties"] = {"user_properties": [["dead-letter-reason", "old"], ["uplink-refused", "new"], ["a", "b"]]}
    result = Scripted({"queues.export": Download("", [json.dumps(row).encode()])}).run("queue peek db")
    assert printed(result)[1:] == ["4|t|1|9 B|00:00:01.000Z (unset)|new|p"]


@pytest.mark.parametrize("is_late", [False, True])
async def test_replay_keeps_the_message_and_notices_a_refusal(is_late):
    row = {"topic": "t", "qos": 0, "retain": True, "payload_base64": "/w=="}
    row["properties"] = {
        "content_type": "c",
        "response_topic": "r",
        "correlation_data_base64": "AQ==",
        "user_properties": [["forebay-received", "1"], ["a", "b"]],
    }
    code = asyncio.create_task(asyncio.sleep(0, 0x80))
    if not is_late:
        await code
    link = SimpleNamespace(where="", send=mock.AsyncMock(return_value=code))
    with pytest.raises(PublishRefusedError, match="0x80"):
        await queue_commands._publish_all(link, [queue_commands._read(row, "again/")])
    *fields, kept = link.send.call_args.args
    assert fields == ["again/t", b"\xff", 1, True]
    assert (kept.content_type, kept.response_topic, kept.correlation_data) == ("c", "r", b"\1")
    assert kept.user_properties == [("a", "b")]


def test_requeue_keeps_to_the_given_positions():
    gateway = Scripted({"queues.requeue": 1})
    assert gateway.run("queue requeue $dead/q --position 4").out == "$dead/q: 1 messages queued again\n"
    assert gateway.sent("queues.requeue") == [{"client_id": "$dead/q", "positions": [4]}]


@pytest.mark.parametrize("name", ["a.CSV", "a.txt"])
def test_format_that_no_extension_contradicts_is_taken_silently(name, capsys):
    wanted = queue_commands.Format.CSV
    assert (queue_commands.format_of(Path(name), wanted), capsys.readouterr().err) == (wanted, "")
