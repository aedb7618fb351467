"""After a rollback the released code opens what today's code wrote, and a second upgrade loses nothing either."""

import shutil
from pathlib import Path

import pytest

from gateway.imports import mosquitto
from tests.compat.release import Gateway, configure
from tests.compat.scenario import assert_receives, fill, put, resume, session, subscribe_and_leave, verify
from tests.harness import gateway_root
from tests.unit.gateway.store.plant import query, reading


def copy(folder: Path) -> Path:
    """Receiving empties the queues, so intermediate checks run on a copy."""
    return shutil.copytree(folder, folder.with_name("copy"), ignore=shutil.ignore_patterns("*.sock"))


@pytest.mark.parametrize(("creator", "stop"), [("old", "sigterm"), pytest.param("new", "kill", marks=pytest.mark.slow)])
def test_rollback_and_second_upgrade(released: Path, tmp_path: Path, creator: str, stop: str) -> None:
    folder = configure(tmp_path / "site")
    tokens: dict[str, str] = {}

    def write(root: Path, label: str) -> None:
        gateway = Gateway(root, folder)
        if label == creator == "new":  # a new store is compressed at once, unless its version is on trial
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


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.1.0"])
def test_the_release_refuses_a_compressed_store_and_its_backup(released: Path, tmp_path: Path) -> None:
    folder = configure(tmp_path / "site")
    with Gateway(released, folder) as old:
        tokens = {"old": fill(old, "old", first=True)}
    new = Gateway(gateway_root(), folder)
    new.broker.settings["store.format"] = "compressed"
    with new:
        subscribe_and_leave(session(new, "bulk"), "bulk")
        put(new.connect("oven"), "bulk", reading(1))
        new.cli("backup new.backup -c forebay.toml")
    assert query(copy(folder) / "data/forebay.db", "SELECT 1 FROM segment WHERE hex(records) LIKE 'F_28B52FFD%'")
    old = Gateway(released, folder)
    for command in ("run -c forebay.toml", "restore new.backup --replace"):
        with pytest.raises(AssertionError, match="written by a newer version"):
            old.cli(command)
    new.cli("restore new.backup --replace")
    verify(gateway_root(), folder, tokens)
    with Gateway(gateway_root(), folder) as again:
        assert_receives(resume(again, "bulk"), [reading(1)])


@pytest.mark.slow
def test_rollback_after_eviction_and_compaction(released: Path, tmp_path: Path) -> None:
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
def test_the_release_does_not_start_with_imported_rules_that_it_would_ignore(released: Path, tmp_path: Path) -> None:
    folder = configure(tmp_path / "site")
    (folder / "acl").write_text("topic deny secret\npattern read #\n")  # it has no role for anonymous clients
    imported = mosquitto.convert("acl_file acl\n", folder)
    (folder / "imported.toml").write_text("\n".join(imported.toml()))
    with pytest.raises(AssertionError, match="unknown key"):
        Gateway(released, folder).cli("config check -c imported.toml")
