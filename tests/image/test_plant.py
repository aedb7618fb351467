"""Follow docs/install/network.md on the unmodified x86-64 image, with three ports, VLANs and a dead clock battery.

The tests are steps: each continues where the previous one ended.
"""

import json
import socket
import struct
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

import pytest

from tests.image.conftest import Built
from tests.image.laptop import Laptop, allow_ssh, boot, fingerprint_on, ssh
from tests.image.machine import BOOT_S, Machine, free_port
from tests.image.timeserver import SINCE_1900_S
from tests.support.mqtt.wire import Wire
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.timeout(3600)
PASSWORD = "correct horse"
CARD = f"""[user]
name = "admin"
role = "admin"
password = "{PASSWORD}"

[[network]]
interface = "enp0s2"
allow = ["management", "ssh"]

[[network]]
interface = "enp0s8"
address = "192.0.2.5/24"
allow = ["mqtt"]

[[network]]
interface = "enp0s9"
vlan = 20
address = "198.51.100.5/24"
allow = ["ntp"]

[[network]]
interface = "enp0s9"
vlan = 30
address = "203.0.113.5/24"
"""
ADDRESSES = {0: "198.51.100.5", 20: "198.51.100.5", 21: "198.51.100.5", 30: "203.0.113.5"}  # by VLAN
MAC, ARP, IPV4 = bytes.fromhex("020000000001"), 0x0806, 0x0800
SET_TO_S = 1_950_000_000  # in 2031


@dataclass
class PlantNetwork:
    """A gateway VM on a simulated plant network. The office network uses the VM's default Ethernet port. Each network
    forwards the guest's TCP ports to loopback.
    """

    gateway: Machine
    laptop: Laptop
    machines: dict[int, int]
    trunk: socket.socket  # Ethernet frames of the third port

    def cli(self, line: str) -> str:
        return self.laptop.run(f"--gateway line {line}")

    def publish(self, port: int = 1883) -> None:
        with Wire.connect(self.machines[port], "plc", username="admin", password=PASSWORD, timeout=120) as wire:
            wire.publish_done("line/1", b"1", qos=1)

    def exchange(self, vlan: int, to: bytes, kind: int, packet: bytes) -> bytes:
        """Send an Ethernet frame, and return the answer, or b""."""
        head = (struct.pack("!HH", 0x8100, vlan) if vlan else b"") + kind.to_bytes(2)
        self.trunk.send(to + MAC + head + packet)
        with suppress(TimeoutError):
            while frame := self.trunk.recv(2000):
                body = frame[12 + len(head) :]
                if frame.startswith(MAC) and frame[12:].startswith(head) and (kind != ARP or body[7] == 2):
                    return body
        return b""

    def resolve(self, vlan: int) -> bytes:
        """Return the gateway's MAC address, or b"" if it does not answer ARP."""
        address = socket.inet_aton(ADDRESSES[vlan])
        request = struct.pack("!HHBBH", 1, IPV4, 6, 4, 1) + MAC + address[:3] + b"\x63" + bytes(6) + address
        return self.exchange(vlan, b"\xff" * 6, ARP, request)[8:14]

    def ntp_time(self, vlan: int) -> int:
        """Query the gateway over NTP and return Unix time, or 0. QEMU's restricted user network would drop the answer,
        so this uses the third Ethernet port.
        """
        address, mac = socket.inet_aton(ADDRESSES[vlan]), self.resolve(vlan)
        assert mac
        udp = struct.pack("!4H", 5123, 123, 56, 0) + b"\x23" + bytes(39) + time.time_ns().to_bytes(8)
        ip = struct.pack("!BBHIBBH", 0x45, 0, 76, 0, 64, 17, 0) + address[:3] + b"\x63" + address
        ip = ip[:10] + (0xFFFF - int.from_bytes(ip) % 0xFFFF).to_bytes(2) + ip[12:]
        answer = self.exchange(vlan, mac, IPV4, ip + udp)
        if not answer or answer[9] != socket.IPPROTO_UDP:
            return 0
        assert answer[28] >> 6 == 0 and answer[29] == 10, "synchronised, stratum 10"
        return int.from_bytes(answer[68:72]) - SINCE_1900_S


@pytest.fixture(scope="module")
def plant(isolated: None, gateway: Machine) -> Iterator[PlantNetwork]:
    machines, frames = {port: free_port() for port in (22, 1883, 1884, 8443, 8883)}, free_port()
    forwards = [f"hostfwd=tcp:127.0.0.1:{own}-192.0.2.5:{port}" for port, own in machines.items()]
    gateway.ports[1884] = free_port()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trunk:
        trunk.bind(("127.0.0.1", 0))
        trunk.connect(("127.0.0.1", frames))
        trunk.settimeout(5)
        gateway.extra += [
            "-netdev",
            f"user,id=machines,restrict=on,net=192.0.2.0/24,{','.join(forwards)}",
            "-device",
            "virtio-net-pci,netdev=machines,romfile=,addr=8",
            "-netdev",
            f"socket,id=trunk,udp=127.0.0.1:{trunk.getsockname()[1]},localaddr=127.0.0.1:{frames}",
            "-device",
            "virtio-net-pci,netdev=trunk,romfile=,addr=9",
            "-rtc",
            "base=2010-01-01",
        ]
        allow_ssh(gateway)
        gateway.write("forebay.toml", CARD.encode())
        gateway.grow(4 << 30)
        console, laptop = boot(gateway), Laptop(gateway.disk.parent)
        (laptop.folder / "pw").write_text(PASSWORD)
        laptop.until(
            f"login 127.0.0.1:{gateway.ports[8443]} --name line --fingerprint {fingerprint_on(console)} "
            "--user admin --password-file pw"
        )
        yield PlantNetwork(gateway, laptop, machines, trunk)


def is_refused(port: int) -> bool:
    """Return whether the guest refuses connections to a port. QEMU accepts every connection, and closes it if the guest
    refuses; a server would keep it open or send a greeting.
    """
    with socket.create_connection(("127.0.0.1", port), 8) as sock:
        try:
            return sock.recv(100) == b""
        except (TimeoutError, ConnectionResetError) as error:
            return isinstance(error, ConnectionResetError)


def test_each_network_reaches_only_its_allowed_services(plant: PlantNetwork) -> None:
    assert "forebay.toml applied" in plant.gateway.said()
    plant.publish()
    assert ssh(plant.gateway, "systemctl list-units --state=failed --plain --no-legend") == ""
    assert [port for port in (22, 1883, 8443, 8883) if not is_refused(plant.machines[port])] == [1883, 8883]
    assert [port for port in (22, 1883, 8443, 8883) if not is_refused(plant.gateway.ports[port])] == [22, 8443]


def test_gateway_answers_only_on_its_configured_vlan_tag(plant: PlantNetwork) -> None:
    assert [vlan for vlan in (0, 20, 21) if plant.resolve(vlan)] == [20]


def test_clock_starts_at_the_build_time_and_ntp_is_served_once_it_is_set(plant: PlantNetwork, built: Built) -> None:
    clock = json.loads(plant.cli("time show --json"))
    assert 0 < clock["time_ms"] // 1000 - built.manifest["epoch"] < 3600 and not clock["synchronised"]
    assert not plant.ntp_time(20)
    plant.cli(f"time set {time.strftime('%FT%TZ', time.gmtime(built.manifest['epoch'] + 86_400))}")
    wait_for(lambda: plant.ntp_time(20), timeout_s=BOOT_S)
    assert 0 <= plant.ntp_time(20) - built.manifest["epoch"] - 86_400 < BOOT_S
    assert not plant.ntp_time(30)
    assert "set by hand" in plant.cli("time show")


def test_firewall_rules_are_updated_when_a_listener_changes(plant: PlantNetwork) -> None:
    plant.cli("config set listen=0.0.0.0:1884")
    wait_for(lambda: "dport 1884 accept" in ssh(plant.gateway, "nft list ruleset"), timeout_s=BOOT_S)
    plant.publish(1883)
    plant.cli("restart")
    wait_for(lambda: not is_refused(plant.machines[1884]), timeout_s=BOOT_S)
    plant.publish(1884)
    assert is_refused(plant.gateway.ports[1884])
    plant.laptop.until("--gateway line status")


def test_network_changes_apply_through_the_api(plant: PlantNetwork) -> None:
    refused = plant.laptop.attempt("--gateway line network set --interface enp0s7 --allow mqtt")
    assert refused.returncode and "no such port" in refused.stderr, refused
    refused = plant.laptop.attempt("--gateway line network set --interface enp0s8 --address 10.0.2.50/24")
    assert refused.returncode and "which enp0s2 has from DHCP" in refused.stderr, refused
    plant.cli("network set --interface enp0s9 --vlan 20 --remove")
    plant.cli("network set --interface enp0s9 --vlan 21 --address 198.51.100.5/24 --allow ntp")
    wait_for(lambda: plant.resolve(21), timeout_s=BOOT_S)
    assert not plant.resolve(20)
    lost = plant.laptop.attempt("--gateway line network set --interface enp0s2 --allow ssh --revert-after 20")
    assert lost.returncode, lost
    network = plant.laptop.until("--gateway line network show", lambda network: network["trial"] is None)
    assert network["firewall"]["enp0s2"] == ["management", "ssh"]


def test_the_power_button_shuts_down_cleanly(plant: PlantNetwork) -> None:
    plant.cli(f"time set {time.strftime('%FT%TZ', time.gmtime(SET_TO_S))}")
    since = len(plant.gateway.said())
    plant.gateway.press_power_button()
    plant.gateway.wait(BOOT_S)
    said = plant.gateway.said()[since:]
    assert "Power down" in said and "Failed" not in said, said


def test_invalid_card_file_changes_nothing_and_the_clock_does_not_go_back(plant: PlantNetwork) -> None:
    card = plant.gateway.read("forebay.toml")
    plant.gateway.write("forebay.toml", card.replace(b"198.51.100.5/24", b"192.0.2.6/24"))
    boot(plant.gateway)
    assert b"overlap" in plant.gateway.read("forebay-errors.txt")
    plant.publish(1884)
    assert plant.resolve(21)
    assert 0 < int(ssh(plant.gateway, "date +%s")) - SET_TO_S < 3600
    assert not plant.ntp_time(21), "the hardware clock did not run, so the time is only a lower bound"
