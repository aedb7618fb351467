"""Parsing of mosquitto.db in each format, and of damaged files."""

import struct
from pathlib import Path

import pytest

from gateway.broker.imports.mosquitto_db import QueuedDelivery, Session, parse
from gateway.broker.imports.table import ImportFileError
from gateway.manage.imports import mosquitto
from tests.support.mqtt.mosquitto_db import Writer, sample


@pytest.mark.parametrize(("order", "padding"), [("little", True), ("little", False), ("big", True)])
@pytest.mark.parametrize("version", [3, 4, 5, 6])
def test_each_format_byte_order_and_padding_is_parsed(version: int, order: str, padding: bool) -> None:
    database = parse(sample(version, order, padding))
    session, message = database.sessions["historian"], database.messages[3]
    assert database.is_final and database.retained == [5]
    assert session.queue == [QueuedDelivery(2, 2, False, None, 2), QueuedDelivery(3, 1, False, None, 0)]
    assert (session.released, session.received, session.last_packet_id) == ([1], {4: 4}, 7)
    assert [(wanted.filter, wanted.qos) for wanted, _ in session.subscriptions] == [("line/#", 1)]
    assert session.user == ("ann" if version == 6 else None)
    assert (message.topic, message.payload) == (b"line/3", b"value")
    assert (message.expires, message.props) == ((4_000_000_000, b"\x03\0\4json") if version >= 5 else (0, b""))


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (sample()[:-3], r"damaged at byte \d+: a record is truncated"),
        (sample() + bytes(4096), "unknown record type 0"),
        (sample().replace(b"line/3", b"line/#"), "damaged at byte"),
        (sample()[:22] + b"\7", "database format 7: expected 2 to 6"),
        (b"listener 1883\n", "not a mosquitto database"),
        (b"SQLite format 3\0", "persistence plugin"),
    ],
    ids=range(6),
)
def test_a_damaged_file_stops_the_import(tmp_path: Path, data: bytes, message: str) -> None:
    (tmp_path / "mosquitto.db").write_bytes(data)
    with pytest.raises(ImportFileError, match=f"^line 1: persistence: .*mosquitto.db: .*{message}"):
        mosquitto.convert("persistence true\n", tmp_path)


def test_mosquitto_db_is_found_in_the_data_folder_of_a_container_layout(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data/mosquitto.db").write_bytes(sample())
    result = mosquitto.convert("persistence true\npersistence_location /mosquitto/data/\n", tmp_path / "config")
    assert result.taken["import.mosquitto_db"].value == tmp_path / "data/mosquitto.db"
    assert "(1 sessions, 2 queued messages and 1 retained messages)" in result.remarks[0]


def chunk(kind, body):
    return struct.pack(">II", kind, len(body)) + body


@pytest.mark.parametrize(
    ("name", "options", "flags"),
    [(b"t", 4, (True, False)), (b"t", 8, (False, True)), (b"$share/g/t", 4, (False, False))],
)
def test_subscription_keeps_its_options_and_gets_no_retained_messages_again(name, options, flags):
    database = parse(Writer().data + chunk(5, struct.pack(">IHHBB", 77, 1, len(name), 2, options) + b"a" + name))
    [(wanted, identifier)] = database.sessions["a"].subscriptions
    assert (wanted.no_local, wanted.retain_as_published, wanted.retain_handling, identifier) == (*flags, 2, 77)


@pytest.mark.parametrize(
    ("qos", "state", "flags", "retain", "packet_id"),
    [(2, 4, 0x10, True, 9), (2, 11, 0x01, False, 0), (1, 4, 0, False, 0)],
)
def test_delivery_keeps_its_packet_id_only_if_it_may_have_been_sent_at_qos_2(qos, state, flags, retain, packet_id):
    writer = Writer()
    writer.message(1, "t", b"v")
    body = struct.pack("<Q", 1) + struct.pack(">HHBBBB", 9, 1, qos, state, flags, 1) + b"a\x02\x0b\x07"
    assert parse(writer.data + chunk(3, body)).sessions["a"].queue == [QueuedDelivery(1, qos, retain, [7], packet_id)]


def test_missing_messages_are_counted_and_an_overflowed_time_means_never():
    writer = Writer()
    writer.message(1, "", b"denied")
    writer.message(2, "t", b"v", expires=2**64 - 5)
    writer.client("a", expiry_s=60, expires=1234)
    writer.delivery("a", 1)
    writer.delivery("a", 2, direction=0)
    writer.delivery("a", 3, qos=2, state=6)
    writer.retained(4)
    database = parse(writer.data)
    assert (database.missing, database.retained, database.messages[2].expires) == (2, [], 0)
    assert database.sessions == {"a": Session("", expiry_s=60, expires=1234, last_packet_id=7, released=[3])}


def test_file_of_a_running_mosquitto_is_not_final():
    assert not parse(Writer().data.replace(b"\1\x08", b"\0\x08")).is_final


@pytest.mark.parametrize("version", [4, 6])
def test_memory_for_the_file_and_each_record_must_be_free(version):
    data = sample(version)
    needed = len(data) + 5 * 450 + 8 * 150
    assert parse(data, needed).retained == [5]
    for spare in (0, needed - 1):
        with pytest.raises(ImportFileError, match="at least 1 MiB of memory, but only 0 MiB"):
            parse(data, spare)


def test_data_folder_of_a_container_is_found_from_inside_its_config_folder(tmp_path, monkeypatch):
    for name in ("config", "data"):
        (tmp_path / name).mkdir()
    (tmp_path / "data/mosquitto.db").write_bytes(sample())
    monkeypatch.chdir(tmp_path / "config")
    result = mosquitto.convert("persistence true\npersistence_location /mosquitto/data/\n", Path())
    assert result.taken["import.mosquitto_db"].value == tmp_path / "data/mosquitto.db"
