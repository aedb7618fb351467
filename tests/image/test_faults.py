"""Faults injected into a booted image: the gateway recovers, or degrades as documented.

The tests are steps: each continues where the previous one ended. The client shares a network namespace with the gateway
and a time server, and the agent runs commands in the guest.
"""

import contextlib
import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, final

import pytest

from tests.image.agent import Agent, with_agent
from tests.image.conftest import Built
from tests.image.machine import BOOT_S, KINDS, Machine, machine
from tests.image.timeserver import time_server
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import WireError
from tests.support.process.harness import free_port
from tests.support.process.webhook import webhook

pytestmark = pytest.mark.timeout(2400)
REPO: Final = Path(__file__).parents[2]
USER, PASSWORD = "admin", "correct horse"
CARD: Final = f"""[user]
name = "{USER}"
password = "{PASSWORD}"

[network]
address = "dhcp"
ntp = ["10.0.2.2"]
"""  # the address by which QEMU's network has the loopback of its host
IN_GUEST: Final = (
    "tests/__init__.py",
    "tests/support/appliance/faults.py",
    "tests/support/mqtt/wire.py",
    "tests/support/mqtt/wire_format.py",
    "tests/support/process/waiting.py",
)
FAULTS: Final = (
    "cd /etc/agent && /opt/forebay/bin/python3 -m tests.support.appliance.faults"
    f" --data /var --user {USER} --password '{PASSWORD}' "
)
DISK_BYTES: Final = 2 << 30
READY: Final = "Enter: refresh"
DAY: Final = [(mqtt.SESSION_EXPIRY, 86_400)]
HOUR_S, TEN_YEARS_S = 3600, 10 * 365 * 86_400
MESSAGES: Final = 100
HELD_S: Final = 120.0  # 30 s of store.error_hold_s on a slow machine
SERVER_UNAVAILABLE, QUOTA_EXCEEDED = 0x88, 0x97


@final
class Box:
    """Access to the gateway as an external client and from inside the guest."""

    def __init__(self, vm: Machine, agent: Agent) -> None:
        self.vm, self.agent = vm, agent
        self.acknowledged: list[str] = []  # by the faults' own session

    def start(self, until: str = READY) -> str:
        """Boot, wait until the console shows the text, and return its output."""
        since = len(self.vm.said())
        self.vm.start()
        return self.vm.wait_for(until, since)

    def stop(self, gently: bool = False) -> None:
        if gently:
            self.agent.start("systemctl poweroff")
            self.vm.wait()
        self.vm.kill()
        self.agent.close()

    def ok(self, command: str, timeout_s: float = BOOT_S) -> str:
        done = self.agent.run(command, timeout_s)
        print(done.err)
        assert done.code == 0, f"{command}: {done}"
        return done.out

    def status(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.ok("forebay status --json"))
        return found

    def connect(
        self, client_id: str, code: int = 0, present: int | None = None, user: str = USER, password: str = PASSWORD
    ) -> Wire:
        """Connect a client. With a client id, its session expires after one day."""
        return Wire.connect(
            self.vm.ports[1883],
            client_id,
            5,
            clean=not client_id,
            props=DAY if client_id else (),
            timeout=HELD_S,
            username=user,
            password=password,
            code=code,
            present=present,
            keepalive=0,
        )

    def data(self) -> str:
        """The data partition, for e2fsprogs on this machine."""
        return f"{self.vm.disk}?offset={self.vm.offset('data')}"


@pytest.fixture(scope="module")
def box(built: Built, isolated: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Box]:
    folder = tmp_path_factory.mktemp("machine")
    agent = Agent(folder / "agent.sock")
    programs = {name: (REPO / name).read_text() for name in IN_GUEST}
    init = (REPO / "images/initramfs/init").read_text()
    with machine(folder, built.image, KINDS[built.manifest["board"]], built.manifest) as vm:
        vm.grow(DISK_BYTES)
        vm.write(
            "a/initrd.img", with_agent((built.folder / "slot/initrd.img").read_bytes(), init, {}, programs), "boot"
        )
        vm.write("forebay.toml", CARD.encode())
        vm.restricted = False
        vm.extra += agent.options()
        found = Box(vm, agent)
        found.start()
        yield found
        found.stop()


def test_gateway_recovers_from_each_fault(box: Box) -> None:
    """The faults are systemctl restart, kill -9, SIGSTOP, a full data partition and a data partition remounted
    read-only.
    """
    assert box.ok("systemctl list-units --state=failed --plain --no-legend") == ""
    timers = box.ok("systemctl list-units --type=timer --state=active --plain --no-legend")
    assert "forebay-trim" in timers and "apt-daily" not in timers and "dpkg" not in timers
    held = box.ok("systemctl show -P Listen forebay.socket")
    assert "0.0.0.0:1883 (Stream)" in held and "0.0.0.0:8883 (Stream)" in held
    box.ok(FAULTS + "restart kill freeze full remount")


def test_clock_earlier_than_the_image_build_time_is_advanced(box: Box, built: Built) -> None:
    """Simulates a driver that loads late and reads a hardware clock without a battery."""
    box.ok("date -s 2010-01-01; systemctl restart forebay-time.service")
    box.ok(f"until [ $(date +%s) -ge {built.manifest['epoch']} ]; do sleep 1; done", HELD_S)


def test_time_server_with_a_time_before_the_image_build_is_not_trusted(box: Box, built: Built) -> None:
    with time_server(built.manifest["epoch"] - TEN_YEARS_S):
        box.ok("until chronyc waitsync 1 1; do chronyc burst 4/4; sleep 10; done; sleep 12")
    assert int(box.ok("date +%s")) < built.manifest["epoch"]
    assert box.ok("find /run/systemd/timesync /run/forebay-time -name synchronized -o -name serve.conf") == ""
    box.ok("systemctl restart chrony.service")


def test_ten_year_clock_step_at_the_first_sync_has_no_effect_on_clients(box: Box, built: Built) -> None:
    """A clock step from a time server affects neither expiry nor connections."""
    was_s = int(box.ok(f"date -s @{built.manifest['epoch'] + HOUR_S - TEN_YEARS_S} >/dev/null; date +%s"))
    assert box.ok("ls /run/systemd/timesync").split() == []
    pid = box.ok("systemctl show -P MainPID forebay.service")
    with box.connect("reader") as wire:
        wire.subscribe("line/#", qos=1)
    begun = time.monotonic()
    with box.connect("") as publisher, box.connect("online") as online:
        for number in range(MESSAGES):
            publisher.publish_done("line/1", b"%d" % number, props=[(mqtt.MESSAGE_EXPIRY, HOUR_S)])
        with time_server(was_s + TEN_YEARS_S) as asked:
            end = time.monotonic() + BOOT_S
            while int(box.ok("date +%s")) < was_s + TEN_YEARS_S:
                assert time.monotonic() < end, f"the clock was not set; the server was asked {len(asked)} times"
                box.ok("chronyc burst 4/4; sleep 10")  # a server that did not answer is asked less and less often
            box.ok("until test -e /run/forebay-time/serve.conf; do sleep 1; done")
        box.ok("test -e /run/systemd/timesync/synchronized")
        time.sleep(3)  # ticks of the gateway
        for client in (publisher, online):
            client.send(mqtt.frame(0xC0, b""))
            client.wait_for(mqtt.PINGRESP, HELD_S)
    assert box.ok("systemctl show -P MainPID forebay.service") == pid
    box.ok("systemctl restart forebay.service")
    box.connect("online", present=1).close()
    with box.connect("reader", present=1) as wire:
        for number in range(MESSAGES):
            packet = wire.wait_for(mqtt.PUBLISH, HELD_S)
            wire.settle(packet)
            left_s = dict(packet["props"])[mqtt.MESSAGE_EXPIRY]
            assert packet["payload"] == b"%d" % number
            assert HOUR_S - (time.monotonic() - begun) - 5 <= left_s <= HOUR_S


def test_damaged_file_system_refuses_writes_and_loses_nothing(box: Box) -> None:
    """The kernel finds ext4 damaged and shuts it down. The gateway keeps serving without storage, and then reboots by
    itself.

    Its alarm arrives before the reboot, although the webhook's URL is in a file on the damaged partition.
    """
    since, port = len(box.vm.said()), free_port()
    box.ok(f"echo http://10.0.2.2:{port}/in >/var/lib/forebay/url")
    box.ok("forebay config set alarms.webhook_file=/var/lib/forebay/url")
    with webhook(port) as notices:
        box.acknowledged = json.loads(box.ok(FAULTS + "readonly"))
        assert box.acknowledged
        box.vm.wait(BOOT_S)
    assert [one["state"] for one in notices if one["alarm"] == "disk_error"] == ["alarm"]
    assert "the data partition has failed: rebooting to repair it" in box.vm.said()[since:]


def keeps_nothing(box: Box, user: str = USER, password: str = PASSWORD) -> None:
    """Check that QoS 0 passes, while persistent sessions and their messages are refused."""
    with box.connect("", user=user, password=password) as live, box.connect("", user=user, password=password) as other:
        live.subscribe("live/#", qos=1)
        other.publish("live/0", b"still here")
        assert live.wait_for(mqtt.PUBLISH, HELD_S)["payload"] == b"still here"
        pid = other.publish("faults/kept", b"not kept", 1)
        box.connect("faults-reader", SERVER_UNAVAILABLE, user=user, password=password).close()
        answer = other.wait_for(mqtt.PUBACK, HELD_S, pid=pid)
        assert answer["code"] == QUOTA_EXCEEDED


def test_next_boot_repairs_the_file_system(box: Box) -> None:
    box.stop()
    shown = box.start()
    assert "data partition: the file system was repaired" in shown
    assert box.status()["read_only"] is None
    box.ok(FAULTS + f"check --expect '{json.dumps(box.acknowledged)}'")
    with box.connect("") as wire:
        wire.publish_done("faults/kept", b"before it was damaged for good")
    box.acknowledged = ["before it was damaged for good"]


def test_unrepairable_file_system_is_mounted_read_only(box: Box) -> None:
    """If e2fsck -p fails, the partition stays read-only under a RAM overlay, which must not be treated as durable."""
    box.stop(gently=True)
    damage = "set_inode_field lost+found mode 0100644\nset_super_value state 2\n"
    subprocess.run(["/sbin/debugfs", "-w", "-f", "-", box.data()], input=damage, text=True, check=True)
    shown = box.start()
    assert "data partition read-only: e2fsck cannot repair it by itself" in shown
    assert "DATA_STATE=read-only" in box.ok("cat /run/forebay-boot.env")
    told = box.status()
    assert told["read_only"] == "data partition /dev/vda5: e2fsck cannot repair it by itself"
    assert "faults-reader" in box.ok("forebay sessions list")
    keeps_nothing(box)


def test_no_data_is_lost_after_a_manual_repair(box: Box) -> None:
    box.stop()
    done = subprocess.run(["/sbin/e2fsck", "-fy", box.data()], capture_output=True, text=True)
    assert done.returncode == 1, done.stdout
    box.start()
    box.ok(FAULTS + f"check --expect '{json.dumps(box.acknowledged)}'")


def test_emergency_mode_shows_the_cause_without_a_password_prompt(box: Box) -> None:
    box.stop(gently=True)
    entry = box.vm.read("loader/entries/a.conf", "boot").decode()
    box.vm.write(
        "loader/entries/a.conf", entry.replace("quiet", "quiet systemd.unit=emergency.target").encode(), "boot"
    )
    shown = box.start("The broker is not running. The gateway reboots")
    assert "Forebay cannot start: emergency mode" in shown
    with contextlib.suppress(WireError, OSError):
        box.connect("").close()
        raise AssertionError("it serves")
    assert box.vm.is_running()
    box.stop()
