"""Backups of the history, and the rescue of a dead gateway's folder by its spare. All time here is virtual."""

import time
from unittest import mock

import pytest

from gateway.broker.server import broker
from gateway.broker.services.mapping.clock_wait import ClockWait
from gateway.broker_access.backup import take
from gateway.broker_access.restore import restore
from sparkplug.sparkplug_b_pb2 import Payload
from tests.support.aged import life
from tests.support.aged.fixtures import only_new
from tests.support.aged.life import ARCHIVE, TOPICS
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.sparkplug import spb_bytes as spb
from tests.system.aged.history_rig import as_after_a_crash, exported, numbers_in, resend, send_counts

pytestmark = only_new


def restored(backup, folder):
    if not folder.exists():
        life.make_new(folder)
    restore(backup, folder / "data", "before-restore", replace=True, files=False)
    return folder


def files_of(folder):
    return {path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes()) for path in folder.rglob("*")}


@pytest.mark.parametrize(
    ("option", "place", "expected"),
    [("", ".", [0, 1, 2]), ("", "used", [2]), ("--history", "spare", [0, 2]), ("--history", "used", [0, 2])],
)
def test_restore_keeps_the_stores_own_history_and_never_that_of_another(gateway_folder, option, place, expected):
    backup = gateway_folder / "daily.backup"
    if place == "used":
        life.make_new(gateway_folder / place)
        with VirtualGateway(gateway_folder / place) as gateway:
            send_counts(gateway, [9])
    with VirtualGateway(gateway_folder) as gateway:
        gateway.collector(ARCHIVE, *TOPICS)
        send_counts(gateway, [0])
        time.sleep(3)
        gateway.run(f"backup {backup} {option}")
        send_counts(gateway, [1])
    with VirtualGateway(restored(backup, gateway_folder / place), gateway.machine.utc_ms) as gateway:
        archive = gateway.collector(ARCHIVE, *TOPICS)
        send_counts(gateway, [2])
        assert resend(gateway, archive)[0] == expected


@pytest.mark.parametrize("end", ["crash", "crash without the index of SQLite's log", "stop"])
def test_spare_delivers_the_dead_gateways_history_and_queue_and_closes_the_gap(gateway_folder, end):
    backup, card = gateway_folder / "daily.backup", gateway_folder / ("." if end == "stop" else "card") / "data"
    with VirtualGateway(gateway_folder) as gateway:
        archive, node = gateway.collector(ARCHIVE, *TOPICS), gateway.wire("press")
        gateway.machine.skip(70)
        gateway.run(f"backup {backup}")
        send_counts(gateway, [0, 1])
        node.publish("spBv1.0/works/NBIRTH/press", spb.nbirth(0, 0, gateway.moment(), spb.metric("force", alias=1)))
        time.sleep(2)
        gateway.machine.skip(70)
        archive.close()
        node.publish("spBv1.0/works/NDATA/press", spb.data(1, 42, gateway.moment()))
        node.publish_done("spBv1.0/works/NCMD/press", spb.data(0, 1))
        send_counts(gateway, [2, 3])
        takeover = as_after_a_crash(gateway, gateway_folder / "card")
    if "without" in end:
        (card / "forebay.db-shm").unlink()
    before = files_of(card)
    with VirtualGateway(restored(backup, gateway_folder / "spare"), takeover) as gateway:
        archive = gateway.collector(ARCHIVE, *TOPICS)
        assert [gap["cause"] for gap in gateway.json("report")["gaps"]] == ["restore"]
        assert "1 that are Sparkplug commands" in gateway.run(f"resend --from-folder {card}").out
        time.sleep(5)
        report = gateway.json("report")
    assert numbers_in(packet for packet in archive.received if packet["topic"] == "works/count") == [0, 1, 2, 3]
    _of_birth, data = (packet["payload"] for packet in archive.received if packet["topic"].startswith("spB"))
    assert [(metric.name, metric.long_value) for metric in Payload.FromString(data).metrics] == [("force", 42)]
    assert (report["gaps"], [row["cause"] for row in report["filled"]]) == ([], ["restore"])
    assert files_of(card) == before


def test_folder_with_a_destroyed_store_still_gives_its_history(gateway_folder):
    with VirtualGateway(gateway_folder) as gateway:
        gateway.collector(ARCHIVE, *TOPICS)
        send_counts(gateway, [0, 1])
    (gateway_folder / "data/forebay.db").write_bytes(b"x" * 8192)
    life.make_new(gateway_folder / "spare")
    with VirtualGateway(gateway_folder / "spare", gateway.machine.utc_ms) as gateway:
        numbers, result = resend(gateway, gateway.collector(ARCHIVE, *TOPICS), f"--from-folder {gateway_folder}/data")
        assert (numbers, "forebay.db" in result["error"]) == ([0, 1], True)
        for folder, why in (("spare/data", "own data folder"), ("spare", "no data folder"), ("none", "cannot be read")):
            assert why in gateway.run(f"resend --from-folder {gateway_folder / folder}", 2).err


@pytest.mark.parametrize("mishap", ["restore", "lost store"])
def test_history_keeps_the_clocks_corrections_that_the_store_has_lost(gateway_folder, mishap):
    backup = gateway_folder / "daily.backup"
    with VirtualGateway(gateway_folder) as gateway:
        gateway.collector(ARCHIVE, *TOPICS)
        gateway.run(f"backup {backup}")
        with mock.patch.object(broker, "ntp_synchronised", return_value=False):
            time.sleep(2)
            send_counts(gateway, [0])
        gateway.machine.step_clock(life.DAY_S)
        time.sleep(2)
        assert exported(gateway, "--since 1h") == [0]
    if mishap == "restore":
        restored(backup, gateway_folder)
    else:
        for path in gateway_folder.glob("data/forebay.[dw]*"):
            path.unlink()
    with VirtualGateway(gateway_folder, gateway.machine.utc_ms) as gateway:
        assert resend(gateway, gateway.collector(ARCHIVE, *TOPICS), f"{ARCHIVE} --since 1h")[0] == [0]


def test_spare_maps_what_the_dead_gateway_had_not_mapped_yet(gateway_folder):
    mapping = '[[mapping]]\nname = "line"\ntopic = "yard/press"\ngroup = "works"\nnode = "press"'
    life.write_settings(gateway_folder, mapping)
    with VirtualGateway(gateway_folder) as gateway:
        plc, sent = gateway.wire("plc"), set()
        for force, waits in ((1, False), (2, False), (3, True), (4, True), (5, True)):
            gateway.enter_context(mock.patch.object(ClockWait, "check", return_value=waits))
            time.sleep(1)
            sent.add((force, gateway.machine.utc_ms))
            plc.publish("yard/press", b'{"force":%d}' % force, force % 2)
            time.sleep(1)
        gateway.run("history export --since 1h")
        takeover = as_after_a_crash(gateway, gateway_folder / "card")
    life.make_new(gateway_folder / "spare")
    with VirtualGateway(gateway_folder / "spare", takeover) as gateway:
        rescue = f"resend --from-folder {gateway_folder}/card/data"
        assert "yard/press wait for mappings" in gateway.run(rescue, 1).out
        life.write_settings(gateway.folder, mapping)
        gateway.ask("reload")
        time.sleep(2)
        archive = gateway.collector(ARCHIVE, *TOPICS)
        gateway.run(rescue)
        time.sleep(5)
        assert gateway.ask("status")["mapping"]["mapped"] == 3
    metrics = [metric for packet in archive.received for metric in Payload.FromString(packet["payload"]).metrics]
    forces = [metric for metric in metrics if metric.name == "force" or not metric.name]
    assert {(metric.long_value or metric.double_value, metric.timestamp) for metric in forces} == sent


def test_backup_has_the_files_of_a_history_without_a_manifest(gateway_folder):
    with VirtualGateway(gateway_folder) as gateway:
        gateway.collector(ARCHIVE, *TOPICS)
        send_counts(gateway, [0])
    (gateway_folder / "data/history/manifest").unlink()
    backup = gateway_folder / "daily.backup"
    take(gateway_folder / "data", {}, backup, "1", "today", lambda *_: None, history=True)
    with VirtualGateway(restored(backup, gateway_folder / "spare"), gateway.machine.utc_ms) as gateway:
        assert resend(gateway, gateway.collector(ARCHIVE, *TOPICS))[0] == [0]
