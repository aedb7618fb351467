"""Install, use, update and replace the unmodified image, using only the card, the console and forwarded ports.

The tests are steps: each continues where the previous one ended.
"""

import json
import os
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import trustme

from gateway.common.system.clock import read_clocks
from tests.image.conftest import Built
from tests.image.laptop import READY, Laptop, allow_ssh, boot, fingerprint_on, setup_code_on, ssh
from tests.image.machine import BOOT_S, MIB, Machine, free_port
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import WireError
from tests.support.process.harness import Mosquitto

pytestmark = pytest.mark.timeout(2400)
GUEST = "10.0.2.15"  # the first address that QEMU's DHCP gives
CLOUD = "10.0.2.100"  # the remote broker, as the guest sees it
CLOCK_ERROR_MS = 20_000  # the guest has no time server; a value stays queued for minutes
PLC_PASSWORD = "plc-password"
COLLECT = "collect 'line4/#' --into line4.jsonl --id historian --user historian --password-file historian.pw"


@dataclass
class Journey:
    laptop: Laptop
    first: Machine
    spare: Machine
    cloud: Mosquitto
    cloud_tls: ssl.SSLContext
    bundle: Path
    acknowledged: list[str] = field(default_factory=list)
    sent: int = 0
    times: dict[str, int] = field(default_factory=dict)  # at which the values were published

    def cli(self, line: str) -> str:
        return self.laptop.run(f"--gateway line-4 {line}")

    def plc(self) -> Wire:
        """Connect over TLS, trusting only the CA that the first gateway wrote to its card."""
        tls = ssl.create_default_context(cafile=self.laptop.folder / "ca.crt")
        return Wire.connect(self.first.ports[8883], "plc", username="plc", password=PLC_PASSWORD, tls=tls, timeout=120)

    def publish(self, count: int) -> None:
        with self.plc() as wire:
            for _ in range(count):
                self.sent += 1
                self.times[str(self.sent)] = read_clocks().wall_ms
                wire.publish_done("line4/count", str(self.sent).encode(), qos=1)
                self.acknowledged.append(str(self.sent))

    def in_the_cloud(self, present: int) -> Wire:
        return Wire.connect(self.cloud.port, "reader", clean=False, tls=self.cloud_tls, timeout=BOOT_S, present=present)


@pytest.fixture(scope="module")
def plant(isolated: None, built: Built, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Journey]:
    folder = tmp_path_factory.mktemp("plant")
    laptop, authority = Laptop(folder), trustme.CA()
    client, server = authority.issue_cert("line-4"), authority.issue_cert(CLOUD, "localhost")
    authority.cert_pem.write_to_path(folder / "cloud-ca.crt")
    client.cert_chain_pems[0].write_to_path(folder / "line-4.crt")
    client.private_key_pem.write_to_path(folder / "line-4.key")
    server.private_key_and_cert_chain_pem.write_to_path(folder / "cloud.pem")
    tls = ssl.create_default_context(cafile=folder / "cloud-ca.crt")
    client.configure_cert(tls)
    files = {"cafile": folder / "cloud-ca.crt", "certfile": folder / "cloud.pem", "keyfile": folder / "cloud.pem"}
    (folder / "admin.pw").write_text("admin-password\n")
    (folder / "plc.pw").write_text(f"{PLC_PASSWORD}\n")
    bundle = laptop.bundle(built.folder, "x86-64")
    machines = []
    with Mosquitto(folder / "cloud", {**files, "require_certificate": True}) as cloud:
        for name in ("first", "spare"):
            (folder / name).mkdir()
            machines.append(Machine(folder / name, "amd64", built.manifest))
        ports = {**machines[0].ports, 22: free_port()}
        relay = f"{sys.executable} -I {Path(__file__).with_name('relay.py')} {cloud.port}"
        for machine in machines:  # the spare takes the first one's place on the network
            machine.ports, machine.reboots = ports, True
            machine.network += [f"guestfwd=tcp:{CLOUD}:8883-cmd:{relay}"]
        try:
            yield Journey(laptop, machines[0], machines[1], cloud, tls, bundle)
        finally:
            for machine in machines:
                machine.kill()
                machine.disk.unlink(missing_ok=True)
            bundle.unlink()


def install_from_usb(plant: Journey, gateway: Machine, image: Path, options: str) -> str:
    """Boot from a USB stick that is larger than the empty internal disk, and install. Return the stick's console."""
    stick = gateway.disk.with_name("stick.img")
    plant.laptop.run(f"image flash {image} {stick} {options}")
    os.truncate(stick, 5 << 30)
    gateway.disk.touch()
    gateway.grow(4 << 30)
    gateway.usb_disk = stick
    console = boot(gateway)
    assert "i: install it on an internal disk" in console
    for confirmation, answer in (("y", "nothing was erased"), ("ERASE vda", "Press Enter to switch off")):
        assert gateway.disk.stat().st_blocks == 0
        since = len(gateway.said())
        gateway.type("i\n")
        offer = gateway.wait_for("type ERASE vda, or press Enter to cancel", since)
        assert "vda: unknown model, 4.0 GiB" in offer and "no partitions and no file system" in offer
        gateway.type(f"{confirmation}\n")
        gateway.wait_for(answer, since)
    assert "firmware's setup" not in gateway.said()
    gateway.type("\n")
    gateway.wait(BOOT_S)
    gateway.usb_disk = None
    stick.unlink()
    return console


def boot_and_log_in(plant: Journey, gateway: Machine, name: str) -> str:
    console = boot(gateway)
    plant.laptop.until(
        f"login 127.0.0.1:{gateway.ports[8443]} --name {name} --fingerprint {fingerprint_on(console)} "
        f"--setup-code {setup_code_on(console)} --password-file admin.pw"
    )
    return console


def collected(plant: Journey) -> dict[str, int]:
    """Return the values in their order, each with its timestamp."""
    path = plant.laptop.folder / "line4.jsonl"
    lines = path.read_text().splitlines(keepends=True) if path.exists() else []
    return dict(stamped(json.loads(line)["payload"]) for line in lines if line.endswith("\n"))


def stamped(payload: str | bytes) -> tuple[str, int]:
    found = json.loads(payload)
    return str(found["value"]), found["timestamp"]


def test_a_pc_installs_itself_from_a_usb_stick_and_boots_without_it(plant: Journey, built: Built) -> None:
    (plant.laptop.folder / "card.toml").write_text(f'[network]\naddress = "{GUEST}/24"\n')
    on_stick = install_from_usb(plant, plant.first, built.image, "--card card.toml --hostname line-4")
    console = boot_and_log_in(plant, plant.first, "line-4")
    assert (fingerprint_on(console), setup_code_on(console)) == (fingerprint_on(on_stick), setup_code_on(on_stick))
    assert "USB disk" not in console and "data partition" not in console


def test_five_commands_set_up_a_flashed_gateway_and_collect_data(plant: Journey) -> None:
    assert fingerprint_on(plant.first.said()).encode() in plant.first.read("forebay-fingerprint.txt")
    (plant.laptop.folder / "ca.crt").write_bytes(plant.first.read("ca.crt"))
    port = plant.first.ports[8883]
    plant.cli("user add plc --role device --password-file plc.pw")
    password = json.loads(plant.cli("collector add other historian --topic 'line4/#' --timestamp --json"))["password"]
    (plant.laptop.folder / "historian.pw").write_text(password)
    with plant.laptop.start(f"--gateway line-4 {COLLECT} --port {port} --count 1") as collector:
        try:
            plant.laptop.until("--gateway line-4 status", lambda status: status["subscriptions"])
            plant.cli(f"pub line4/temperature 21.5 --user plc --password-file plc.pw --port {port}")
            assert collector.wait(BOOT_S) == 0
        finally:
            collector.kill()
    assert list(collected(plant)) == ["21.5"]


def test_setup_code_is_invalid_after_setup_and_ssh_is_off(plant: Journey) -> None:
    code = setup_code_on(plant.first.said())
    with Wire.connect(plant.first.ports[1883], "late", 5, username="setup", password=code, timeout=120, code=0x86):
        pass
    since = len(plant.first.said())
    plant.first.type("\n")
    assert "setup code" not in plant.first.wait_for(READY, since)
    with socket.create_connection(("127.0.0.1", plant.first.ports[22]), 120) as sock, suppress(ConnectionResetError):
        assert sock.recv(100) == b""


def test_uplink_forwards_messages_with_a_client_certificate(plant: Journey) -> None:
    with plant.in_the_cloud(present=0) as reader:
        reader.subscribe("line4/#", qos=1)
    plant.cli(
        f"uplink add cloud mqtts://{CLOUD}:8883 --out 'line4/#' --timestamp "
        "--tls-ca cloud-ca.crt --tls-cert line-4.crt --tls-key line-4.key"
    )
    plant.publish(20)
    plant.laptop.until("--gateway line-4 status", lambda status: status["uplinks"][0]["queue_messages"] == 0)


def test_gateway_recovers_from_a_power_cut_during_publishing(plant: Journey) -> None:
    def publish() -> None:
        with pytest.raises((OSError, WireError)):
            plant.publish(1_000_000)

    publisher = threading.Thread(target=publish)
    publisher.start()
    while len(plant.acknowledged) < 300 and publisher.is_alive():
        time.sleep(0.01)
    plant.first.kill()
    publisher.join()
    assert len(plant.acknowledged) >= 300
    boot(plant.first)
    plant.laptop.until("--gateway line-4 status")
    plant.publish(20)
    assert "listening on" in plant.cli("logs")


def test_update_is_installed_and_confirmed(plant: Journey) -> None:
    (plant.laptop.folder / "short.raucb").write_bytes(plant.bundle.read_bytes()[:100_000])
    refused = plant.laptop.attempt("--gateway line-4 update install short.raucb")
    assert refused.returncode and "signature" in refused.stderr.lower(), refused
    since = len(plant.first.said())
    plant.cli(f"update install {plant.bundle} --reboot")
    plant.first.wait_for(READY, since, 2 * BOOT_S)
    status = plant.laptop.until("--gateway line-4 update status", lambda status: status["ended"])
    assert (status["slot"], status["on_trial"], status["ended"][-1]["outcome"]) == ("b", False, "confirmed")
    plant.publish(20)


def test_backup_restores_the_gateway_onto_a_freshly_flashed_disk(plant: Journey, built: Built) -> None:
    plant.cli("backup line-4.backup")
    plant.first.kill()
    plant.laptop.run(f"image flash {built.image} {plant.spare.disk}")
    plant.spare.grow(4 << 30)
    boot_and_log_in(plant, plant.spare, "spare")
    plant.laptop.run("--gateway spare restore line-4.backup --yes")
    network = plant.laptop.until("--gateway line-4 network show")
    assert (network["hostname"], network["network"]["address"]) == ("line-4", f"{GUEST}/24")
    assert plant.spare.read("ca.crt") == (plant.laptop.folder / "ca.crt").read_bytes()
    plant.publish(20)


def test_every_acknowledged_message_is_collected_and_forwarded(plant: Journey) -> None:
    with plant.laptop.start(f"--gateway line-4 {COLLECT} --port {plant.spare.ports[8883]}") as collector:
        end = time.monotonic() + BOOT_S
        while plant.acknowledged[-1] not in collected(plant) and time.monotonic() < end:
            time.sleep(0.5)
        collector.terminate()
    expected = set(plant.acknowledged)
    times = collected(plant)
    assert [value for value in times if value in expected] == plant.acknowledged
    assert max(abs(times[value] - plant.times[value]) for value in expected) < CLOCK_ERROR_MS
    forwarded: set[str] = set()
    with plant.in_the_cloud(present=1) as reader:
        while plant.acknowledged[-1] not in forwarded:
            packet = reader.expect(mqtt.PUBLISH)
            reader.puback(packet["pid"])
            forwarded.add(stamped(packet["payload"])[0])
    assert forwarded >= expected
    print(f"{len(expected)} acknowledged, {len(collected(plant)) - 1} collected, {len(forwarded)} forwarded")


def test_an_unconfirmed_network_change_does_not_lock_the_owner_out(plant: Journey) -> None:
    lost = plant.laptop.attempt("--gateway line-4 network set --address 192.0.2.9/24 --revert-after 30")
    assert lost.returncode, lost
    network = plant.laptop.until("--gateway line-4 network show", lambda network: network["trial"] is None)
    assert network["network"]["address"] == f"{GUEST}/24"


def test_a_usb_stick_updates_the_gateway_once(plant: Journey) -> None:
    stick, gateway = plant.laptop.folder / "stick.img", plant.spare
    with stick.open("wb") as file:
        file.truncate(512 << 20)
    subprocess.run(["/sbin/mkfs.vfat", "-F", "32", stick], check=True, capture_output=True)
    subprocess.run(["mcopy", "-i", stick, plant.bundle, "::"], check=True)
    gateway.kill()
    allow_ssh(gateway)  # for the next step, which then needs no boot of its own
    gateway.extra += ["-device", "qemu-xhci", "-drive", f"if=none,id=stick,format=raw,readonly=on,file={stick}"]
    gateway.extra += ["-device", "usb-storage,drive=stick,removable=on"]
    since = len(gateway.said())
    gateway.start()
    gateway.wait_for("is installed; rebooting", since, 3 * BOOT_S)
    gateway.wait_for("was installed before", since, 2 * BOOT_S)
    status = plant.laptop.until("--gateway line-4 update status")
    assert (status["slot"], [row["outcome"] for row in status["ended"]]) == ("b", ["confirmed"])
    stick.unlink()


def test_a_single_gateway_has_nothing_of_a_pair(plant: Journey) -> None:
    gateway = plant.spare
    assert "drbd" not in ssh(gateway, "cat /proc/modules")
    processes = ssh(gateway, "ps -e -ww -o unit:64,args")
    assert "forebay.service" in processes
    assert "keepalived" not in processes and "forebay-pair" not in processes
    table = json.loads(subprocess.check_output(["/sbin/sfdisk", "--json", gateway.disk]))
    partitions = table["partitiontable"]["partitions"]
    assert [partition["name"] for partition in partitions] == gateway.parts
    data = partitions[-1]
    assert gateway.disk.stat().st_size - (data["start"] + data["size"]) * 512 < 2 * MIB
