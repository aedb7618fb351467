"""After a rollback the released code opens data written by the current code, and a second upgrade loses
nothing either.
"""

import shutil
from pathlib import Path

import pytest

from gateway.broker.store.db.migrations import JOURNALED, MIGRATIONS, SCHEMA, min_reader_of
from gateway.manage.imports import mosquitto
from tests.compat.appliance import run
from tests.compat.release import RELEASES, Gateway, configure
from tests.compat.scenario import assert_receives, fill, put, resume, session, subscribe_and_leave, verify
from tests.support.process.harness import gateway_root
from tests.unit.gateway.broker.store.plant import query, reading

SOCKETS = shutil.ignore_patterns("*.sock")


def copy(folder: Path) -> Path:
    """Copy the folder for an intermediate check, because receiving empties the queues."""
    return shutil.copytree(folder, folder.with_name("copy"), ignore=SOCKETS)


@pytest.mark.parametrize(("creator", "stop"), [("old", "sigterm"), ("new", "kill")])
def test_rollback_and_second_upgrade_lose_no_data(released: Path, tmp_path: Path, creator: str, stop: str) -> None:
    folder = configure(tmp_path / "site")
    tokens: dict[str, str] = {}

    def write(root: Path, label: str) -> None:
        gateway = Gateway(root, folder)
        if label == creator == "new":  # a new store gets the newest format at once, unless its version is on trial
            gateway.broker.settings["store.format"] = "compatible"
        with gateway:
            tokens[label] = fill(gateway, label, first=not tokens)
            if stop == "sigterm":
                gateway.peer.close()
                assert gateway.broker.sigterm() == 0

    if creator == "old":
        write(released, "old")
    write(gateway_root(), "new")
    verify(released, copy(folder), tokens)
    write(released, "rollback")
    verify(gateway_root(), folder, tokens)


@pytest.mark.parametrize("version", ["0.1.0", "0.2.0"])  # 0.3.0 has that format
def test_released_version_refuses_the_newest_store_format_and_its_backup(released: Path, tmp_path: Path) -> None:
    folder = configure(tmp_path / "site")
    with Gateway(released, folder) as old:
        tokens = {"old": fill(old, "old", first=True)}
    new = Gateway(gateway_root(), folder)
    new.broker.settings["store.format"] = "compressed"
    with new:
        subscribe_and_leave(session(new, "bulk"), "bulk")
        put(new.connect("oven"), "bulk", reading(1))
        new.cli("backup new.backup -c forebay.toml")
    assert (folder / "data/forebay.db.journal").exists()
    old = Gateway(released, folder)
    for command in ("run -c forebay.toml", "restore new.backup --replace"):
        with pytest.raises(AssertionError, match="written by a newer version"):
            old.cli(command)
    new.cli("restore new.backup --replace")
    verify(gateway_root(), folder, tokens)
    with Gateway(gateway_root(), folder) as again:
        assert_receives(resume(again, "bulk"), [reading(1)])


@pytest.mark.parametrize("version", list(RELEASES)[2:])
def test_rollback_reads_a_new_store_and_its_backup_with_default_settings(released: Path, tmp_path: Path) -> None:
    """The store has the newest format from the start, and the gateway is killed with messages in its journal."""
    folder = configure(tmp_path / "site")
    with Gateway(gateway_root(), folder) as new:
        tokens = {"new": fill(new, "new")}
        new.cli("backup new.backup -c forebay.toml")
    assert min_reader_of(folder / "data/forebay.db") == JOURNALED
    verify(released, copy(folder), tokens)
    Gateway(released, folder).cli("restore new.backup --replace")
    verify(released, folder, tokens)


def test_rollback_works_after_eviction_and_compaction(released: Path, tmp_path: Path) -> None:
    folder = configure(tmp_path / "site")
    alarms = [str(number).encode() for number in range(200)]
    bulk = [number.to_bytes(2) * 1500 for number in range(20 * len(alarms))]  # three times the quota
    new = Gateway(gateway_root(), folder)
    new.broker.settings |= {"store.push_back_s": 0, "store.format": "compatible"}
    with new:
        for name in ("alarm", "bulk"):
            subscribe_and_leave(session(new, name), name)
        publisher = new.connect("publisher")
        for number, alarm in enumerate(alarms):
            publisher.buffer_publish("alarm", alarm, 1)
            for payload in bulk[20 * number : 20 * number + 20]:
                publisher.buffer_publish("bulk", payload, 1)
            publisher.flush()
            assert not any(got.reason for got in publisher.recv_many("PUBACK", 21))
        publisher.disconnect()
        assert new.broker.sigterm() == 0

    def drain(gateway: Gateway, extra: list[bytes]) -> None:
        for name, sent in (("bulk", bulk), ("alarm", alarms + extra)):
            evicted = gateway.peer.host.session(name)["drops"].get("evicted", 0)
            assert name == "alarm" or 0 < evicted < len(sent)
            assert_receives(resume(gateway, name), sent[evicted:])

    # Raise the quota: from here on, a missing message cannot be a further eviction.
    new.cli("config set store.max_bytes=16MiB -c forebay.toml")
    with Gateway(released, copy(folder)) as old:
        drain(old, [])
    with Gateway(released, folder) as old:
        put(old.connect("publisher"), "alarm", b"rollback")
    with Gateway(gateway_root(), folder) as again:
        drain(again, [b"rollback"])


@pytest.mark.parametrize("version", ["0.1.0"])
def test_released_version_refuses_imported_acl_rules_that_it_cannot_enforce(released: Path, tmp_path: Path) -> None:
    folder = configure(tmp_path / "site")
    (folder / "acl").write_text("topic deny secret\npattern read #\n")  # it has no role for anonymous clients
    imported = mosquitto.convert("acl_file acl\n", folder)
    (folder / "imported.toml").write_text("\n".join(imported.toml()))
    with pytest.raises(AssertionError, match="unknown key"):
        Gateway(released, folder).cli("config check -c imported.toml")


@pytest.mark.parametrize("version", ["0.2.0"])
def test_compression_dictionaries_and_log_survive_update_and_rollback(released: Path, tmp_path: Path) -> None:
    """Each version is killed in turn. The last one confirms the update, which switches the store format."""
    folder = configure(tmp_path / "site")
    sent: list[bytes] = []
    latest: dict[str, bytes] = {}
    for turn, root in enumerate((released, gateway_root(), released, gateway_root(), gateway_root())):
        gateway = Gateway(root, folder)
        if turn == 4:
            gateway.broker.settings["store.format"] = "compressed"
        with gateway:
            if not turn:
                subscribe_and_leave(session(gateway, "bulk"), "bulk")
            publisher = gateway.connect("oven")
            for _ in range(100):
                sent.append(reading(len(sent)))
                put(publisher, "bulk", sent[-1])
            for number in range(5 * turn, 5 * turn + 20):
                latest[f"state/{number}"] = b"%d %d" % (turn, number)
                publisher.buffer += publisher.wire.publish(
                    f"state/{number}", latest[f"state/{number}"], 1, retain=True, pid=publisher.pid()
                )
            publisher.flush()
            assert not any(got.reason >= 0x80 for got in publisher.recv_many("PUBACK", 20))
            assert not gateway.peer.status()["drops"] and "damaged" not in gateway.broker.log()
        database = shutil.copytree(folder / "data", tmp_path / str(turn), ignore=SOCKETS) / "forebay.db"
        assert min_reader_of(database) == (5 if turn == 4 else 4)
        assert query(database, "SELECT 1 FROM dictionary")
        assert bool(query(database, "SELECT 1 FROM retained_log")) == (root == released)
    with Gateway(gateway_root(), folder) as gateway:
        assert_receives(resume(gateway, "bulk"), sent)
        reader = gateway.connect("reader")
        reader.subscribe("state/#", qos=1)
        assert_receives(reader, list(latest.values()), ordered=False)


@pytest.mark.fast
@pytest.mark.parametrize("version", list(RELEASES)[1:])  # 0.1.0 cannot be told to update
def test_updater_of_the_released_version_accepts_a_bundle_of_this_version(released: Path, tmp_path: Path) -> None:
    check = f"""
from pathlib import Path
from gateway.appliance.bundle import Bundle, Version, require_fit
from gateway.store.db.migrations import MIGRATIONS, SCHEMA
bundle = Bundle(Path("new"), "board", Version("new", {SCHEMA}, {MIGRATIONS[-1][1]}))
require_fit(bundle, "board", Version("old", SCHEMA, MIGRATIONS[-1][1]), SCHEMA, False)
print("accepted")
"""
    assert run(released, tmp_path, "-c", check) == "accepted\n"
