"""What the history keeps, what it gives way to, and who is told. All time here is virtual."""

import errno
import json
import shutil
import time
from contextlib import closing
from pathlib import Path
from unittest import mock

import pytest

from gateway.broker.history import keeper, room
from gateway.broker.history.file_reader import FileReader
from gateway.broker.history.file_writer import Appendix
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.services.resend import job, window
from tests.support.aged import life
from tests.support.aged.fixtures import only_new
from tests.support.aged.life import ARCHIVE, TOPICS
from tests.support.aged.virtual_gateway import Collector, VirtualGateway
from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug import spb_bytes as spb
from tests.system.aged.history_rig import (
    as_after_a_crash,
    configure,
    exported,
    numbers_in,
    problems,
    resend,
    send_counts,
)

pytestmark = only_new


@pytest.fixture
def gateway(virtual_gateway):
    return virtual_gateway


@pytest.fixture
def archive(gateway):
    return gateway.collector(ARCHIVE, *TOPICS)


def narrow_archive(gateway):
    """Connect the collector with room for few unacknowledged messages."""
    wire = gateway.wire(ARCHIVE, 5, False, [(mqtt.SESSION_EXPIRY, 0xFFFF_FFFF), (mqtt.RECEIVE_MAXIMUM, 20)])
    wire.subscribe(*TOPICS, qos=1)
    return gateway.enter_context(closing(Collector(wire, gateway.machine.loop)))


def send_traces(gateway, numbers):
    plc = gateway.wire("plc")
    for number in numbers:
        life.send_traces(plc, [number])
        time.sleep(0.02)
    time.sleep(3)


def test_messages_are_on_disk_within_a_minute_and_only_those_of_destinations(gateway, archive):
    gateway.collector("visitor", "yard/#")
    send_counts(gateway, [9], topic="yard/count")
    send_counts(gateway, range(3))
    time.sleep(58)
    assert [int(stored.message.payload) for stored in Reading(gateway.folder / "data", Selection())] == [0, 1, 2]


@pytest.mark.parametrize("qos", [0, 1])
def test_added_device_is_kept_without_a_destination_and_a_later_one_gets_it(gateway, qos):
    (gateway.folder / "password").write_text("a-long-password")
    gateway.run(f"user add press --role device --password-file {gateway.folder / 'password'}")
    gateway.ask("reload")
    press, at = gateway.wire("press"), gateway.machine.utc_ms
    press.publish("yard/count", b"7", qos)
    press.publish("spBv1.0/yard/NBIRTH/press", spb.nbirth(0, 0, at, spb.metric("force", alias=1)), qos)
    press.publish("spBv1.0/yard/NDATA/press", spb.data(1, 42, at + 1), qos)
    time.sleep(1)
    table = gateway.run("history export --since 1h --format csv").out
    assert (table.count(",count,7,"), table.count(",force,42,")) == (1, 1)
    life.write_settings(gateway.folder, life.collector_settings("yard", "yard/#"))
    gateway.run(f"user add yard --role admin --password-file {gateway.folder / 'password'}")
    gateway.ask("reload")
    time.sleep(2)
    assert gateway.json("resend yard --since 1h")["messages"] == 1


@pytest.mark.parametrize("has_forgotten_queue", [False, True])
def test_backlog_that_has_filled_the_quota_is_in_the_history_afterwards(gateway, has_forgotten_queue):
    configure(gateway, "store.max_bytes=4MiB")
    archive = gateway.collector(ARCHIVE, *TOPICS)
    if has_forgotten_queue:
        gateway.collector("old-panel", life.FORGOTTEN_TOPIC).close()
    send_traces(gateway, range(100))
    archive.close()
    since, plc, end = gateway.moment(), gateway.wire("plc"), 100
    first_at = gateway.machine.utc_ms
    while (store := gateway.ask("status")["store"])["used_bytes"] < 0.97 * store["max_bytes"]:
        life.send_traces(plc, range(end, end + 2))
        plc.publish_done(life.FORGOTTEN_TOPIC, b"%08d" % (end + 2))
        end += 3
        time.sleep(0.3)
    assert store["history"]["bytes"] < store["max_bytes"] / 8
    archive = gateway.collector(ARCHIVE, *TOPICS)
    time.sleep(40)
    assert not gateway.ask("history")["moving"]
    numbers, result = resend(gateway, archive, f"{ARCHIVE} --since {since}")
    assert numbers == list(range(100, end))
    assert all(period["to"] <= first_at for period in result["not_stored"])


@pytest.mark.parametrize("behind_ms", [0, 3_600_000])
def test_backlog_outlives_a_crash_and_the_delivered_last_minute_is_a_hole(gateway_folder, behind_ms):
    with VirtualGateway(gateway_folder) as gateway:
        archive = gateway.collector(ARCHIVE, *TOPICS)
        send_counts(gateway, [0])
        gateway.machine.skip(70)
        lost_at = gateway.moment() + 2000
        send_counts(gateway, [1])
        time.sleep(3)
        archive.close()
        send_counts(gateway, [2, 3])
        restart = as_after_a_crash(gateway, gateway_folder / "crashed")
    with VirtualGateway(gateway_folder / "crashed", restart - behind_ms) as gateway:
        gateway.machine.skip(1 + behind_ms // 1000)
        archive = gateway.collector(ARCHIVE, *TOPICS)
        send_counts(gateway, [4])
        numbers, result = resend(gateway, archive)
        assert numbers == [0, 2, 3, 4]
        assert [period["from"] <= lost_at <= period["to"] for period in result["not_stored"]] == [True]


@pytest.mark.parametrize("waiting_bytes_max", [keeper.WAITING_BYTES_MAX, 100_000])
def test_failed_writes_are_repeated_or_beyond_a_limit_reported(gateway, archive, monkeypatch, waiting_bytes_max):
    monkeypatch.setattr(keeper, "WAITING_BYTES_MAX", waiting_bytes_max)
    with mock.patch.object(Appendix, "write", side_effect=OSError(errno.EIO, "Input/output error")):
        send_traces(gateway, range(50))
        assert "history_stopped" in problems(gateway)
        assert resend(gateway, archive)[1]["not_stored"]
    numbers, result = resend(gateway, archive)
    assert (numbers == list(range(50))) == (not result["not_stored"]) == (waiting_bytes_max > 100_000)


def test_history_goes_on_after_its_folder_was_deleted(gateway, archive):
    send_counts(gateway, [0])
    assert exported(gateway) == [0]
    shutil.rmtree(gateway.folder / "data/history")
    send_counts(gateway, [1])
    assert "history_stopped" not in problems(gateway)
    numbers, result = resend(gateway, archive)
    assert (numbers, len(result["not_stored"])) == ([1], 1)


def test_history_that_is_shorter_than_asked_for_is_a_problem(gateway):
    configure(gateway, "application_log.history=256KiB application_log.keep_age=1d")
    archive = gateway.collector(ARCHIVE, *TOPICS)
    send_traces(gateway, range(3))
    assert "history_short" not in problems(gateway)
    send_traces(gateway, range(3, 30))
    assert "history_short" in problems(gateway)
    assert resend(gateway, archive)[0] == list(range(18, 30))
    configure(gateway, "application_log.history=on")
    assert "history_short" not in problems(gateway)
    gateway.machine.skip(life.DAY_S)
    assert ("history_short" in problems(gateway), gateway.ask("history")["bytes"]) == (False, 0)


def test_number_of_files_is_limited(gateway, archive, monkeypatch):
    monkeypatch.setattr(room, "FILES_MAX", 2)
    for day in range(5):
        send_counts(gateway, [day])
        time.sleep(2)
        gateway.machine.skip(life.DAY_S)
    assert (exported(gateway), gateway.ask("history")["limited_by"]) == ([2, 3, 4], "index")


def test_turning_it_off_deletes_it_and_turning_it_on_takes_in_the_queue(gateway, archive):
    send_counts(gateway, [0])
    assert exported(gateway) == [0]
    configure(gateway, "application_log.history=off")
    assert not list((gateway.folder / "data/history").glob("*.fbh"))
    archive.close()
    send_counts(gateway, [1])
    configure(gateway, "application_log.history=on")
    send_counts(gateway, [2])
    assert resend(gateway, gateway.collector(ARCHIVE, *TOPICS))[0] == [1, 2]


def test_retained_log_and_history_take_over_from_each_other(gateway, archive):
    send_counts(gateway, [0])
    configure(gateway, "application_log.history=on application_log.keep_bytes=1MiB")
    send_counts(gateway, [1])
    assert resend(gateway, gateway.collector(ARCHIVE, *TOPICS))[0] == [0, 1]
    configure(gateway, "application_log.keep_bytes=0")
    send_counts(gateway, [2])
    assert resend(gateway, gateway.collector(ARCHIVE, *TOPICS))[0] == [0, 1, 2]


def test_resend_writes_no_copy_and_lets_live_messages_pass(gateway):
    archive = narrow_archive(gateway)
    send_traces(gateway, range(100))
    send_counts(gateway, range(100, 400))
    gateway.machine.skip(70)
    archive.received.clear()
    archive.delay_s, written = 0.3, gateway.machine.written_bytes
    gateway.ask("resend", destination=ARCHIVE, since="0")
    time.sleep(4)
    assert 100 < len(archive.received) < 300
    assert gateway.machine.written_bytes - written < 100 * life.TRACE_BYTES / 10
    ahead = len(archive.received)
    send_counts(gateway, [400])
    time.sleep(10)
    assert sorted(numbers_in(archive.received)) == list(range(401))
    assert numbers_in(archive.received).index(400) <= ahead + window.UNSENT_MAX


def test_resend_to_an_offline_destination_stops_and_tells_what_is_left(gateway, archive, monkeypatch):
    monkeypatch.setattr(job, "DESTINATION_MS", 3000)
    send_traces(gateway, range(60))
    archive.close()
    result = gateway.json(f"resend {ARCHIVE} --since 0")
    assert result["error"] == "the destination does not take the messages"
    archive = gateway.collector(ARCHIVE, *TOPICS)
    time.sleep(2)
    first = numbers_in(archive.received)
    assert first + resend(gateway, archive, f"{ARCHIVE} --since {result['stopped_at']}")[0] == list(range(60))


def test_resend_continues_after_a_crash_with_the_copies_that_were_only_in_ram(gateway_folder):
    with VirtualGateway(gateway_folder) as gateway:
        archive = narrow_archive(gateway)
        send_counts(gateway, range(400))
        archive.received.clear()
        archive.delay_s = 2
        gateway.ask("resend", destination=ARCHIVE, since="0")
        time.sleep(7.5)
        restart, before = as_after_a_crash(gateway, gateway_folder / "crashed"), numbers_in(archive.received)
    with VirtualGateway(gateway_folder / "crashed", restart) as gateway:
        archive = gateway.collector(ARCHIVE, *TOPICS)
        time.sleep(10)
        assert 0 < numbers_in(archive.received)[0] <= before[-1] < 399
        assert set(before + numbers_in(archive.received)) == set(range(400))


def test_period_includes_its_late_values(gateway, archive):
    made = gateway.moment()
    gateway.machine.skip(3600)
    gateway.wire("plc").publish_done("works/oven", json.dumps({"timestamp": made, "heat": 7}).encode())
    period = f"--since {made - 10} --until {made + 10}"
    assert ",heat,7," in gateway.run(f"history export {period} --format csv").out
    assert gateway.json(f"resend {ARCHIVE} {period}")["messages"] == 1


def send_from_the_future(gateway):
    """A trusted gateway whose clock is a year ahead sends one message."""
    received = str(gateway.machine.utc_ms + 365_000 * life.DAY_S)
    line = gateway.wire("line", 5)
    line.publish("works/count", b"%08d" % 99, 1, props=[(mqtt.USER_PROPERTY, ("forebay-received", received))])
    time.sleep(2)


@pytest.mark.parametrize("limit", ["files", "age"])
def test_message_from_the_future_neither_stays_nor_ends_the_reach_when_it_goes(gateway, monkeypatch, limit):
    configure(gateway, "timestamp.trusted_users=line" + " application_log.keep_age=84h" * (limit == "age"))
    monkeypatch.setattr(room, "FILES_MAX", 3 if limit == "files" else 100)
    gateway.collector(ARCHIVE, *TOPICS)
    send_from_the_future(gateway)
    for day in range(5):
        send_counts(gateway, [day])
        time.sleep(2)
        gateway.machine.skip(life.DAY_S)
    assert exported(gateway) == ([1, 2, 3, 4] if limit == "files" else [2, 3, 4])
    assert gateway.ask("history")["reach_s"] >= 3 * life.DAY_S


def test_message_from_the_future_does_not_hide_the_hole_of_a_crash(gateway_folder):
    with VirtualGateway(gateway_folder) as gateway:
        configure(gateway, "timestamp.trusted_users=line")
        gateway.collector(ARCHIVE, *TOPICS)
        send_from_the_future(gateway)
        gateway.machine.skip(70)
        lost_at = gateway.moment() + 2000
        send_counts(gateway, [1])
        restart = as_after_a_crash(gateway, gateway_folder / "crashed")
    with VirtualGateway(gateway_folder / "crashed", restart) as gateway:
        assert [hole["from"] <= lost_at <= hole["to"] for hole in gateway.ask("history")["holes"]] == [True]


def test_what_a_displacing_backlog_does_not_hold_is_a_hole(gateway):
    """The offline collector has the same topics, but does not queue QoS 0."""
    life.write_settings(gateway.folder, '[[collector]]\nname = "second"\ntopics = ["works/#"]')
    configure(gateway, "store.max_bytes=2MiB")
    archive, sensor, sent = gateway.collector(ARCHIVE, *TOPICS), gateway.wire("sensor"), {}
    gateway.collector("second", "works/#").close()
    for number in range(1000, 1008):
        send_traces(gateway, range(10))
        sent[number] = gateway.machine.utc_ms
        sensor.publish("works/count", b"%08d" % number)
        time.sleep(2)
    numbers, result = resend(gateway, archive)
    for number in sent.keys() - set(numbers):
        assert any(period["from"] <= sent[number] <= period["to"] for period in result["not_stored"])


@pytest.mark.parametrize("later", [[], [1]])
@pytest.mark.parametrize("harm", [Path.unlink, lambda path: path.write_bytes(b"")], ids=["deleted", "emptied"])
def test_loss_of_the_open_file_is_a_hole_for_the_next_resend(gateway, archive, harm, later):
    sent_at = gateway.machine.utc_ms
    send_counts(gateway, [0])
    assert exported(gateway) == [0]
    harm(*gateway.folder.glob("data/history/*.fbh"))
    send_counts(gateway, later)
    numbers, result = resend(gateway, archive)
    assert (numbers, [abs(period["to"] - sent_at) < 1000 for period in result["not_stored"]]) == (later, [True])


def test_deleted_files_and_a_damaged_manifest_are_noticed_without_a_reader(gateway, archive):
    for day in range(3):
        send_counts(gateway, [day])
        gateway.machine.skip(life.DAY_S)
    time.sleep(2)
    (gateway.folder / "data/history/manifest").write_bytes(bytes(100))
    assert resend(gateway, archive)[1]["not_stored"] == []
    min(gateway.folder.glob("data/history/*.fbh")).unlink()
    problems(gateway)
    assert [hole["cause"] for hole in gateway.ask("history")["holes"]] == ["damage"]


def test_resend_still_reports_the_damage_that_it_met_before_a_restart(gateway_folder):
    with VirtualGateway(gateway_folder) as gateway:
        archive, first_sent = narrow_archive(gateway), gateway.machine.utc_ms
        send_counts(gateway, [0])
        assert exported(gateway) == [0]
        (path,) = gateway.folder.glob("data/history/*.fbh")
        path.write_bytes(path.read_bytes()[:-4] + b"harm")
        send_counts(gateway, range(1, 200))
        archive.delay_s = 2
        started = gateway.ask("resend", destination=ARCHIVE, since="0")
        time.sleep(7.5)
        restart = as_after_a_crash(gateway, gateway_folder / "crashed")  # a stop would let so short a resend finish
    with VirtualGateway(gateway_folder / "crashed", restart) as gateway:
        gateway.collector(ARCHIVE, *TOPICS)
        time.sleep(10)
        result = gateway.ask("resend_progress", id=started["id"])
        damaged, _of_crash = result["not_stored"]
        assert result["done"] and damaged["from"] <= first_sent <= damaged["to"]


def test_burst_gets_its_index_of_own_times_later_even_after_a_restart(gateway_folder, monkeypatch):
    monkeypatch.setattr(keeper, "HURRY_BYTES", 0)
    with VirtualGateway(gateway_folder) as gateway:
        made = gateway.moment() - 3_600_000
        gateway.wire("oven").publish_done("works/oven", json.dumps({"timestamp": made, "heat": 7}).encode())
        gateway.run("history export --since 1h")
        send_counts(gateway, [0])
    (path,) = gateway_folder.glob("data/history/*.fbh")
    before = path.read_bytes()
    with VirtualGateway(gateway_folder, gateway.machine.utc_ms) as gateway:
        time.sleep(5)
        assert gateway.ask("history")["bytes"] == path.stat().st_size
    with mock.patch.object(FileReader, "read", autospec=True, side_effect=FileReader.read) as read:
        for at, count in ((made - 1, 0), (made, 1)):
            found = list(Reading(gateway_folder / "data", Selection(at, at, by_own_time=True)))
            assert len(found) == read.call_count == count
    after = path.read_bytes()
    assert after.startswith(before)
    for size in range(len(before), len(after), 7):  # a power cut
        path.write_bytes(after[:size])
        reading = Reading(gateway_folder / "data", Selection())
        assert (len(list(reading)), reading.unread()) == (2, [])
