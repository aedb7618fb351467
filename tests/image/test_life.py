"""The life cycle of a flashed gateway: first boot, a power cut, a factory reset and a damaged disk.

The tests are steps: each continues where the previous one ended.
"""

import re
import subprocess
import threading
import time

import pytest

from tests.image.conftest import Built
from tests.image.laptop import allow_ssh, boot, setup_code_on, shut_down, ssh
from tests.image.machine import MIB, Machine
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import WireError

pytestmark = pytest.mark.timeout(2400)
USER, PASSWORD = "admin", "correct horse"
CARD = f"""# of line 4
hostname = "line-4"

[user]
name = "{USER}"
role = "admin"
password = "{PASSWORD}"

[[collector]]
name = "historian"
password = "battery staple"
topics = ["line4/#"]

[[uplink]]
name = "wrong"
addresses = ["nonsense"]
"""
EXPIRY = [(mqtt.SESSION_EXPIRY, 86_400)]
MESSAGES = 3000
DISK_BYTES = 4 << 30
ANSWER_S = 180.0  # an emulated Pi is slow to check a password, and store.error_hold_s holds a PUBACK for 30 s
QUOTA_EXCEEDED = 0x97


def connect(gateway: Machine, client_id: str, user: str = USER, password: str = PASSWORD, code: int = 0) -> Wire:
    """Connect a client with a persistent session."""
    return Wire.connect(
        gateway.ports[1883],
        client_id,
        5,
        clean=False,
        props=EXPIRY,
        username=user,
        password=password,
        timeout=ANSWER_S,
        code=code,
    )


def partitions(gateway: Machine) -> str:
    return subprocess.run(
        ["/sbin/sfdisk", "--dump", str(gateway.disk)], capture_output=True, text=True, check=True
    ).stdout


def test_image_size_is_within_the_limit(built: Built) -> None:
    assert max(built.image.stat().st_size, built.image.with_suffix(".xz").stat().st_size) <= 250_000_000


def test_first_boot_applies_the_settings_on_the_card(gateway: Machine) -> None:
    allow_ssh(gateway)
    gateway.write("forebay.toml", f"{CARD}# an earlier version\n".encode() * 20)
    gateway.write("forebay.toml", CARD.encode())
    gateway.grow(DISK_BYTES)
    before = partitions(gateway)
    shown = boot(gateway)
    with connect(gateway, "first") as wire:
        wire.subscribe("line4/#", qos=1)
    with connect(gateway, "nobody", "nobody", "wrong", code=0x86):
        pass
    with connect(gateway, "historian", "historian", "battery staple") as wire:
        wire.subscribe("line4/#", qos=1)
    assert "line-4" in shown
    assert "setup code" not in shown
    after = partitions(gateway)
    ids = re.findall(r"(?:label-id: |uuid=)(\S+?),?\s", before)
    assert len(ids) == (1 if len(gateway.parts) == 4 else 6)  # an MBR has one
    assert not set(ids) & set(re.findall(r"(?:label-id: |uuid=)(\S+?),?\s", after))
    start, size = (int(after.splitlines()[-1].split(key + "=")[1].split(",")[0]) for key in ("start", "size"))
    assert DISK_BYTES - (start + size) * 512 < 2 * MIB


def test_card_passwords_are_wiped_and_errors_reported(gateway: Machine) -> None:
    left = gateway.read("forebay.toml").decode()
    assert left == CARD.replace(PASSWORD, "").replace("battery staple", "")
    errors = gateway.read("forebay-errors.txt").decode()
    assert "uplink wrong: " in errors
    assert PASSWORD not in errors
    if "settings" in gateway.parts:  # small enough for its free space to be overwritten too
        with gateway.disk.open("rb") as disk:
            disk.seek(gateway.offset("settings"))
            left_at = disk.read(16 * MIB).find(PASSWORD.encode())
        assert left_at == -1


def test_ssh_is_enabled_if_the_card_has_a_public_key(gateway: Machine) -> None:
    assert ssh(gateway, "hostname") == "line-4\n"


def test_broker_has_not_been_restarted(gateway: Machine) -> None:
    """A client would not notice it, since systemd holds the listeners meanwhile."""
    assert ssh(gateway, "systemctl show forebay.service --property NRestarts") == "NRestarts=0\n"


def test_power_cut_loses_no_acknowledged_message(gateway: Machine) -> None:
    acknowledged: list[int] = []
    publisher = connect(gateway, "machine")

    def publish() -> None:
        try:
            for number in range(MESSAGES):
                pid = publisher.publish("line4/count", b"%d" % number, 1)
                publisher.wait_for(mqtt.PUBACK, 60, pid=pid)
                acknowledged.append(number)
        except OSError, WireError:  # the plug was pulled
            return

    thread = threading.Thread(target=publish)
    thread.start()
    end = time.monotonic() + 120
    while len(acknowledged) < 300:
        assert time.monotonic() < end, f"{len(acknowledged)} acknowledged"
        time.sleep(0.05)
    gateway.kill()
    publisher.close()
    thread.join()
    kept = len(acknowledged)
    assert 300 <= kept < MESSAGES
    boot(gateway)
    with connect(gateway, "machine") as wire:
        for number in range(kept, kept + 200):
            wire.wait_for(mqtt.PUBACK, 60, pid=wire.publish("line4/count", b"%d" % number, 1))
    for client, user, password in (("first", USER, PASSWORD), ("historian", "historian", "battery staple")):
        got: set[int] = set()
        with connect(gateway, client, user, password) as wire:
            assert wire.connack is not None
            assert wire.connack["present"] == 1
            while len(got) < kept + 200:
                packet = wire.wait_for(mqtt.PUBLISH, 60)
                wire.ack(mqtt.PUBACK, packet["pid"])
                got.add(int(packet["payload"]))
        assert got >= set(range(kept + 200))


def test_second_boot_keeps_the_machine_identity(gateway: Machine) -> None:
    assert "line-4" in gateway.said()[-3000:]
    shut_down(gateway, 0, (USER, PASSWORD))


def test_factory_reset_erases_data_and_reapplies_the_card(gateway: Machine) -> None:
    gateway.write("factory-reset.txt", b"")
    since = len(gateway.said())
    shown = boot(gateway)
    assert "factory reset done" in shown
    code = setup_code_on(shown)
    with connect(gateway, "first", "setup", code) as wire:
        assert wire.connack is not None
        assert wire.connack["present"] == 0
    for name in ("factory-reset", "factory-reset.txt", "factory-reset.running"):
        with pytest.raises(FileNotFoundError):
            gateway.read(name)
    gateway.type("a\n")
    gateway.wait_for("user: ", since)
    gateway.type("boss\n")
    gateway.wait_for("password: ", since)
    gateway.type("new password\n")
    gateway.wait_for("password again: ", since)
    gateway.type("new password\n")
    gateway.wait_for("boss: added", since)
    with connect(gateway, "boss", "boss", "new password"):
        pass
    with connect(gateway, "late", "setup", code, code=0x86):
        pass
    shut_down(gateway, since, ("boss", "new password"))


def test_gateway_starts_without_persistence_if_the_data_partition_is_lost(gateway: Machine) -> None:
    """The inode table is overwritten, so nothing mounts and the temporary data is gone after the next boot."""
    offset = gateway.offset("data")
    with open(gateway.disk, "r+b") as disk:
        disk.seek(offset + 4096 * 64)
        disk.write(b"\xa5" * (4 * MIB))
    shown = boot(gateway)
    assert "data partition absent: it cannot be mounted" in shown
    code = setup_code_on(shown)
    with Wire.connect(gateway.ports[1883], "", 5, username="setup", password=code, timeout=ANSWER_S) as wire:
        wire.subscribe("line4/#", qos=1)
        wire.publish("line4/live", b"0")
        assert wire.wait_for(mqtt.PUBLISH)["payload"] == b"0"
        answer = wire.wait_for(mqtt.PUBACK, pid=wire.publish("line4/kept", b"1", 1))
        assert answer["code"] == QUOTA_EXCEEDED
    gateway.kill()
