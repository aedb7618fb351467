"""The stores of a pair: a stale disk, and the rescue of the loser after a split. All time here is virtual."""

import json
import shutil
import time
from contextlib import closing
from types import SimpleNamespace
from typing import NamedTuple
from unittest import mock

import pytest

from gateway.appliance.pair import stores
from gateway.appliance.pair.stores import RescueError
from gateway.broker.services.mapping.clock_wait import ClockWait
from gateway.broker_access.restore import restore
from gateway.common.installation import pair
from gateway.common.settings.gateway_name import RANDOM_NAME_FILE
from sparkplug.sparkplug_b_pb2 import Payload
from tests.support.aged import life
from tests.support.aged.fixtures import AGED, NEW
from tests.support.aged.life import ARCHIVE, TOPICS
from tests.support.aged.virtual_gateway import Collector, VirtualGateway
from tests.support.aged.virtual_machine import VirtualMachine
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.mqtt.wire_format import Will
from tests.support.peers.databases import PASSWORD, USER
from tests.support.process.harness import free_port
from tests.support.sparkplug import spb_bytes as spb
from tests.system.aged.history_rig import numbers_in, send_counts
from tests.system.aged.split_rig import cut_power, drained, gaps, serve, split_after

HISTORY_OFF = 'application_log.history = "off"'


@pytest.fixture
def age():
    return NEW


def test_folder_without_a_store_needs_nothing(tmp_path):
    stores.note_doubt(tmp_path)
    assert (stores.files_to_rescue(tmp_path, 0), list(tmp_path.iterdir())) == ([], [])


def test_lack_of_room_names_the_sizes(gateway_folder):
    with pytest.raises(RescueError, match=r"store needs \d.* has \d.* left"):
        stores.require_room(gateway_folder / "forebay.toml", 1 << 50)


def test_doubt_is_one_gap_until_the_next_start(gateway_folder):
    split = split_after(gateway_folder)
    stores.note_doubt(split.winner / "data")
    with split.run(split.winner, 300) as gateway:
        put_back = cut_power(gateway)
    put_back()
    with split.run(split.winner, 600) as gateway:
        [gap] = [gap for gap in gateway.json("report")["gaps"] if gap["cause"] == "restore"]
    assert gap["from"] <= split.at
    assert 300_000 <= gap["to"] - split.at < 310_000


@pytest.mark.parametrize(("boots", "behind_s"), [(1, 0), (2, 0), (1, 3600)])
def test_doubt_covers_the_time_that_a_late_clock_hides(gateway_folder, boots, behind_s):
    split = split_after(gateway_folder)
    stores.note_doubt(split.winner / "data")
    for boot in range(1, boots + 1):
        machine = VirtualMachine(split.at + 10_000 * boot - 1000 * behind_s, is_synchronised=False)
        with machine, VirtualGateway(split.winner, beside=SimpleNamespace(machine=machine)) as gateway:
            if boot == boots:
                machine.step_clock(behind_s + 600)
                machine.is_synchronised = True
                time.sleep(3)
                assert ("restore", None) in gaps(gateway, f"{split.at + 300_000} --until {split.at + 400_000}")


@pytest.mark.parametrize(
    ("settings", "since"), [("", None), ("", 0), (HISTORY_OFF, None), ("application_log.keep_bytes = 1000000", None)]
)
def test_each_message_is_queued_once_and_the_doubt_ends(gateway_folder, settings, since):
    split = split_after(gateway_folder, lambda gateway: send_counts(gateway, [0]), settings)
    serve(split, split.loser, [1, 2])
    stores.note_doubt(split.winner / "data")
    with split.run(split.winner, 30) as gateway:
        send_counts(gateway, [3, 4])
        gateway.machine.skip(200)
        assert split.rescue(gateway, since) == 2
        put_back = cut_power(gateway)
    put_back()
    with split.run(split.winner, 300) as gateway:
        assert drained(gateway) == [0, 3, 4, 1, 2]
        assert gaps(gateway, f"{split.since} --until {split.at + 100_000}") == []
        split.rescue(gateway, since)
        assert drained(gateway) == []
        assert "pair.rescue" in gateway.run("audit").out
        if settings != HISTORY_OFF:
            period = f"--since {split.at + 60_000} --until {split.at + 70_000}"
            assert gateway.json(f"resend {ARCHIVE} {period}")["not_stored"]


def test_closed_doubt_does_not_hide_the_next_one(gateway_folder):
    split = split_after(gateway_folder)
    serve(split, split.loser, [])
    for after_s in (10, 300):
        stores.note_doubt(split.winner / "data")
        with split.run(split.winner, after_s) as gateway:
            assert gaps(gateway, split.since) == [("restore", None)]
            split.rescue(gateway)
            assert gaps(gateway, split.since) == []


@pytest.mark.parametrize("side", ["winner", "loser"])
def test_restore_during_a_split_stays_a_gap(gateway_folder, side):
    split = split_after(gateway_folder, settings=HISTORY_OFF)
    restored, backup = getattr(split, side), gateway_folder / "backup"
    with split.run(restored) as gateway:
        gateway.run(f"backup {backup}")
        send_counts(gateway, [1])
    restore(backup, None, "before", True)
    for folder in (split.winner, split.loser):
        serve(split, folder, [], after_s=30)
    with split.run(split.winner, 300) as gateway:
        split.rescue(gateway)
        assert drained(gateway) == []
        assert ("restore", None) in gaps(gateway, split.since)


def test_second_split_uses_the_same_offsets_for_other_messages(gateway_folder):
    split = split_after(gateway_folder)
    other = split._replace(loser=gateway_folder / "other")
    life.copy(split.loser, other.loser)
    serve(split, split.loser, [1])
    serve(other, other.loser, [2])
    with split.run(split.winner, 200) as gateway:
        assert (split.rescue(gateway), other.rescue(gateway), drained(gateway)) == (1, 1, [1, 2])


def test_swapped_roles_return_no_copies(gateway_folder):
    split = split_after(gateway_folder)
    serve(split, split.loser, [1])
    serve(split, split.winner, [2])
    for turn, folder in enumerate([split.winner, split.loser, split.winner]):
        with split.run(folder, 200 + 20 * turn) as gateway:
            assert split.rescue(gateway) == 1
    with split.run(split.loser, 300) as gateway:
        assert drained(gateway) == [1, 2]


def test_backlog_and_losses_of_a_loser_whose_clock_was_behind(gateway_folder):
    split = split_after(gateway_folder)
    with split.run(split.loser, -3600) as gateway:
        send_counts(gateway, [1, 2])
        gateway.run(f"queue drop {ARCHIVE} --yes")
        send_counts(gateway, [3])
    with split.run(split.winner, 200) as gateway:
        split.rescue(gateway)
        assert 3 in drained(gateway)
        assert ("discarded", 2) in gaps(gateway, "2h")


def test_full_store_refuses_and_a_retry_continues(gateway_folder):
    split = split_after(gateway_folder)
    with split.run(split.loser) as gateway:
        life.send_traces(gateway.wire("plc"), range(250, 450))
    with split.run(split.winner, 200) as gateway:
        life.send_traces(gateway.wire("plc"), range(250))
        for _ in range(2):
            with pytest.raises(RescueError, match=r"archive: .* nearly"):
                split.rescue(gateway)
        received = drained(gateway)
        assert gaps(gateway, split.since) == [("no_records", None)]
        assert split.rescue(gateway) == 200
        assert received + drained(gateway) == list(range(450))
        assert gaps(gateway, split.since) == []


def test_store_that_a_forgotten_session_has_filled_lets_the_copies_through(gateway_folder):
    split = split_after(gateway_folder, lambda gateway: gateway.collector("panel", "works/#").close())
    with split.run(split.loser) as gateway:
        life.send_traces(gateway.wire("plc"), range(500, 600))
    with split.run(split.winner, 200) as gateway:
        archive = gateway.collector(ARCHIVE, *TOPICS)
        life.send_traces(gateway.wire("plc"), range(500))
        split.rescue(gateway)
        time.sleep(5)
        assert numbers_in(archive.received) == list(range(600))
        assert {gap["destination"] for gap in gateway.json("report")["gaps"]} == {"panel"}


def test_split_without_a_rescue_is_a_lasting_gap_that_the_owner_can_accept(gateway_folder):
    split = split_after(gateway_folder)
    with split.run(split.winner, 200) as gateway:
        stores.note_split(gateway.config, split.since)
        time.sleep(1)
        put_back = cut_power(gateway)
    put_back()
    with split.run(split.winner, 210) as gateway:
        assert ("no_records", None) in gaps(gateway, split.since)
        gateway.run("report --acknowledge flashed", None)
        split.rescue(gateway, since=split.at + 190_000)  # of a later split
        [gap] = [gap for gap in gateway.json("report")["gaps"] if gap["cause"] == "no_records"]
    assert gap["acknowledged"]


@pytest.mark.parametrize("side", ["winner", "loser"])
def test_collector_that_first_connects_during_the_split(gateway_folder, side):
    split = split_after(gateway_folder, settings=life.collector_settings("yard", "yard/#"))
    with split.run(getattr(split, side)) as gateway:
        drained(gateway, "yard", ["yard/#"])
    serve(split, split.loser, [1], "yard/count", after_s=30)
    with split.run(split.winner, 200) as gateway:
        split.rescue(gateway)
        assert (drained(gateway, "yard", ["yard/#"]), gaps(gateway, split.since)) == ([1], [])


def test_destination_of_the_loser_alone_must_be_added(gateway_folder):
    split, yard = split_after(gateway_folder), life.collector_settings("yard", "works/#")
    life.write_settings(split.loser, yard)
    serve(split, split.loser, [1])
    with split.run(split.winner, 200) as gateway:
        with pytest.raises(RescueError, match="wait for yard"):
            split.rescue(gateway)
        life.write_settings(split.winner, yard)
        gateway.ask("reload")
        time.sleep(2)
        split.rescue(gateway)
        assert (drained(gateway), drained(gateway, "yard", ["works/#"])) == ([1], [1])


def test_undeclared_session_gets_its_backlog_or_a_gap(gateway_folder):
    split = split_after(gateway_folder, lambda gateway: gateway.collector("panel", "yard/#").close())
    with split.run(split.loser) as gateway:
        gateway.collector("stranger", "yard/#").close()
        send_counts(gateway, [1], topic="yard/count")
        drained(gateway, "panel", ["yard/#"])
        send_counts(gateway, [2], topic="yard/count")
    with split.run(split.winner, 200) as gateway:
        split.rescue(gateway)
        assert drained(gateway, "panel", ["yard/#"]) == [2]
        assert gaps(gateway, split.since) == [("no_session", 2)]


def test_gateway_without_destinations_or_history_has_nothing_to_rescue(tmp_path):
    for side in (tmp_path / "loser", tmp_path / "winner"):
        side.mkdir()
        (side / "forebay.toml").write_text(f'data_dir = "{side}/data"')
    with VirtualGateway(tmp_path / "loser") as gateway:
        send_counts(gateway, [1])
    shutil.rmtree(tmp_path / "loser/data/history")
    with VirtualGateway(tmp_path / "winner") as gateway:
        assert stores.deliver(gateway.config, tmp_path / "loser/data", 0) == 0


def test_losses_of_the_loser_are_reported_once_but_not_its_doubt(gateway_folder):
    split = split_after(gateway_folder, settings=HISTORY_OFF)
    stores.note_doubt(split.loser / "data")
    with split.run(split.loser) as gateway:
        send_counts(gateway, [1, 2])
        gateway.run(f"queue drop {ARCHIVE} --yes")
    with split.run(split.winner, 200) as gateway:
        for _ in range(2):
            split.rescue(gateway)
            assert gaps(gateway, split.since) == [("discarded", 2)]


def test_damaged_history_is_a_gap_and_a_damaged_database_an_error(gateway_folder):
    split = split_after(gateway_folder)
    serve(split, split.loser, [1])
    max(split.loser.glob("data/history/*.fbh")).write_bytes(b"x" * 500)
    with split.run(split.winner, 200) as gateway:
        split.rescue(gateway)
        assert (drained(gateway), gaps(gateway, split.since)) == ([1], [("damaged", None)])
        (split.loser / "data/forebay.db").write_bytes(b"x" * 8192)
        with pytest.raises(RescueError, match=r"forebay\.db"):
            split.rescue(gateway)
        assert ("no_records", None) in gaps(gateway, split.since)


def test_winner_maps_what_the_loser_had_not(gateway_folder):
    mapping = '[[mapping]]\nname = "line"\ntopic = "yard/press"\ngroup = "works"\nnode = "press"'
    split = split_after(gateway_folder, settings=mapping)
    with mock.patch.object(ClockWait, "check") as check, split.run(split.loser) as gateway:
        for force in (1, 2, 3):
            check.return_value = force == 3
            time.sleep(1)
            gateway.wire("plc").publish_done("yard/press", b'{"force":%d}' % force)
            time.sleep(1)
    with split.run(split.winner, 200) as gateway:
        archive = gateway.collector(ARCHIVE, *TOPICS)
        split.rescue(gateway)
        time.sleep(5)
    metrics = [metric for packet in archive.received for metric in Payload.FromString(packet["payload"]).metrics]
    assert {metric.long_value or metric.double_value for metric in metrics if metric.name == "force"} == {1, 2, 3}


@pytest.mark.parametrize("knows_node", [True, False])
def test_absent_uplink_host_and_reader_of_decoded_topics_get_copies(gateway_folder, knows_node):
    uplink = f'[[uplink]]\nname = "central"\naddresses = ["mqtt://127.0.0.1:{free_port()}"]\n'
    uplink += 'rules = [{ direction = "out", filter = "works/#" }]\n'
    reader = life.collector_settings("reader", "decoded/#")
    keys = 'primary_host.id = "scada"\ndecoded.enabled = true\ndecoded.prefix = "decoded"\n'
    split = split_after(
        gateway_folder, lambda gateway: knows_node and send_forces(gateway, [40]), keys + uplink + reader
    )
    with split.run(split.loser) as gateway:
        send_counts(gateway, [1, 2])
        send_forces(gateway, [41, 42])
    with split.run(split.winner, 200) as gateway:
        split.rescue(gateway)
        queued = {row["name"]: row["queued"] for row in gateway.json("report")["destinations"]}
        collector = gateway.collector("reader", "decoded/#")
        state = b'{"online":%%s,"timestamp":%d}' % gateway.machine.utc_ms
        host = gateway.wire("scada", will=Will("spBv1.0/STATE/scada", state % b"false", 1, True))
        host.subscribe("spBv1.0/line/#", qos=0)
        host.publish_done("spBv1.0/STATE/scada", state % b"true", retain=True)
        with closing(Collector(host, gateway.machine.loop)) as scada:
            time.sleep(2)
            send_forces(gateway, [43])
            if not knows_node:
                assert ("refused", 3) in gaps(gateway, split.since)
                gateway.run("queue requeue $dead/$sparkplug/host")
            time.sleep(20)
    metrics = [metric for packet in scada.received for metric in Payload.FromString(packet["payload"]).metrics]
    assert {metric.long_value for metric in metrics if metric.is_historical} >= {41, 42}
    assert queued["$uplink/central"] == 2
    assert [json.loads(packet["payload"]).get("value") for packet in collector.received].count(42) == 1


def send_forces(gateway, forces):
    node = gateway.wire("press")
    node.publish("spBv1.0/line/NBIRTH/press", spb.nbirth(0, 0, gateway.moment(), spb.metric("force", alias=1)))
    for seq, force in enumerate(forces, 1):
        node.publish("spBv1.0/line/NDATA/press", spb.data(seq, force, gateway.moment()))
    time.sleep(2)


def output_to(postgresql):
    return f"""[[output]]
name = "db"
type = "postgresql"
url = "{postgresql.url()}"
database = "plant"
user = "{USER}"
password = "{PASSWORD}"
topics = ["line/#", "spBv1.0/line/#"]
"""


def send_values(gateway, first):
    """Send 22 values: undated, dated, and Sparkplug."""
    plc = gateway.wire("plc")
    for value in range(first, first + 10):
        plc.publish_done("line/undated", b'{"level":%d}' % value)
        plc.publish_done("line/dated", b'{"timestamp":%d,"speed":%d}' % (gateway.machine.utc_ms - value, value + 10))
    send_forces(gateway, [first + 20, first + 21])
    time.sleep(5)


@pytest.mark.parametrize(("age", "mishap"), [(AGED, None), (NEW, "other name")])
def test_each_value_of_both_sides_is_one_row(gateway_folder, postgresql, monkeypatch, mishap):
    output = output_to(postgresql)
    with virtual_outputs():
        split = split_after(gateway_folder, lambda gateway: send_values(gateway, 100), output)
        monkeypatch.setattr(pair, "is_member", lambda root=None: True)
        with split.run(split.loser) as gateway:
            send_values(gateway, 200)
            gateway.run("output pause db")
            time.sleep(2)
            send_values(gateway, 300)
            gateway.machine.skip(70)
            time.sleep(2)
            put_back = cut_power(gateway)
        put_back()
        if mishap == "other name":
            (split.loser / "data" / RANDOM_NAME_FILE).write_text("other\n")
        stores.note_doubt(split.winner / "data")
        with split.run(split.winner, 6) as gateway:
            send_values(gateway, 400)
            gateway.machine.skip(200)
            for _ in range(2):
                assert split.rescue(gateway) == (23 if mishap == "other name" else 46)
                time.sleep(10)
            assert {cause for cause, _ in gaps(gateway, split.since)} <= {"crash"}
            gateway.run(f"backup {gateway_folder}/daily.backup --history")
    values = sorted(row.value for row in postgresql.rows() if row.value and row.value >= 100)
    assert values == [first + step for first in (100, 200, 300, 400) for step in range(22)]
    names = stores.files_to_rescue(split.loser / "data", split.since)
    assert len([name for name in names if name.endswith(".fbh")]) <= 2


class StoppedClock(NamedTuple):
    to_loser: list[int]
    to_winner: list[int]
    rows: int
    has_gap: bool = True
    winner_device: str = "press"
    exact_times: str = "true"
    is_sparkplug: bool = False
    is_paused: bool = False
    interval_s: int = 0
    settings: str = ""


RETURNING = [100, 101] * 3
STOPPED_CLOCKS = {
    "both sides": StoppedClock(RETURNING, RETURNING, 6),
    "one value each": StoppedClock([100], [101], 1),
    "sparkplug": StoppedClock([100], [101], 1, is_sparkplug=True),
    "undelivered checksums": StoppedClock(RETURNING, RETURNING, 6, exact_times="false", is_paused=True),
    "no history": StoppedClock([102], RETURNING, 6, settings=HISTORY_OFF),
    "may still come": StoppedClock(RETURNING, [], 6, interval_s=1),
    "retransmission": StoppedClock([100], [100], 1, has_gap=False),
    "rebirth": StoppedClock([100], [100], 1, has_gap=False, is_sparkplug=True),
    "two devices": StoppedClock(RETURNING, RETURNING, 12, has_gap=False, winner_device="oven"),
}


def send_under_stopped_clock(gateway, case, device, stopped_at, speeds):
    if case.is_paused:
        gateway.run("output pause db")
        time.sleep(2)
    plc = gateway.wire("plc")
    for speed in speeds:
        if case.is_sparkplug:
            plc.publish(f"spBv1.0/line/NBIRTH/{device}", spb.nbirth(0, 0, stopped_at, spb.metric("speed", speed)))
        else:
            plc.publish_done(f"line/{device}", b'{"timestamp":%d,"speed":%d}' % (stopped_at, speed))
        time.sleep(case.interval_s)
    time.sleep(5)


@pytest.mark.parametrize("case", STOPPED_CLOCKS.values(), ids=STOPPED_CLOCKS)
def test_stopped_clock_gives_all_rows_or_a_gap(gateway_folder, postgresql, case):
    settings = (
        f"{case.settings}\n{output_to(postgresql)}exact_times = {case.exact_times}\nvalues = {{own_times = true}}\n"
    )
    with virtual_outputs():
        split = split_after(gateway_folder, settings=settings)
        with split.run(split.loser) as gateway:
            send_under_stopped_clock(gateway, case, "press", split.at, case.to_loser)
        with split.run(split.winner, 30) as gateway:
            send_under_stopped_clock(gateway, case, case.winner_device, split.at, case.to_winner)
            split.rescue(gateway)
            if case.is_paused:
                gateway.run("output resume db")
            time.sleep(10)
            found = set(gaps(gateway, split.since))
    assert sum(row.value in (100, 101, 102) for row in postgresql.rows()) == case.rows
    assert found == ({("no_records", None)} if case.has_gap else set())
