"""What a user sees of a boot: the screen, the report on the card, a direct cable, and the serial port.

These machines have no kernel console on a serial port. The tests of ``box`` are steps: each continues where the
previous one ended. The screenshots stay in pytest's temporary folder.
"""

import contextlib
import http.client
import os
import shutil
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.image.conftest import Built
from tests.image.laptop import READY, boot
from tests.image.machine import BOOT_S, MIB, Machine, machine
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.timeout(2400)
LAPTOP = "169.254.200.1"
REPORT = "forebay-boot.txt"
BROKEN_CARD = b'hostname = "line-4"\r\n[[user]]\r\nname = "admin"\r\npassword = forgotten-quotes\r\n'
IDLE_S = 30


@contextlib.contextmanager
def pc(folder: Path, built: Built) -> Iterator[Machine]:
    with machine(folder, built.image, "amd64", built.manifest) as found:
        found.grow(4 << 30)
        found.kernel_options, found.has_serial_port = [], False
        found.extra += ["-device", "VGA,xres=1024,yres=768"]
        yield found


def wait_for_screen(gateway: Machine, *texts: str) -> str:
    """Return the screen's text. Blanks are ignored, since tesseract adds some."""
    end = time.monotonic() + BOOT_S
    while True:
        time.sleep(8)
        shown = gateway.screen()
        if all("".join(text.split()) in "".join(shown.split()) for text in texts):
            return shown
        assert time.monotonic() < end, shown


def report_of(gateway: Machine) -> str:
    with contextlib.suppress(FileNotFoundError):
        return gateway.read(REPORT).decode()
    return ""


def test_the_screen_says_that_the_boot_disk_is_missing(built: Built, tmp_path: Path) -> None:
    """The firmware can read the disk, but the image has no driver for its controller."""
    with pc(tmp_path, built) as gateway:
        gateway.controller = "am53c974"
        gateway.start()
        wait_for_screen(gateway, "looking for the boot disk", "the boot disk was not found")


def test_the_screen_and_the_card_say_that_the_system_is_damaged(built: Built, tmp_path: Path) -> None:
    with pc(tmp_path, built) as gateway:
        with gateway.disk.open("r+b") as disk:
            disk.seek(gateway.offset("root-a"))
            disk.write(bytes(MIB))
        gateway.start()
        wait_for_screen(gateway, "holds no root file system", "rebooting in")
        assert "error:   /dev/vda2 (slot a) holds no root file system\r\nboard:   QEMU" in report_of(gateway)


@pytest.fixture(scope="module")
def box(isolated: None, built: Built, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    """A PC on a direct cable to this process, which has a link-local address like a laptop without DHCP."""
    for line in ("tuntap add cable mode tap", f"address add {LAPTOP}/16 dev cable", "link set cable up"):
        subprocess.run(["ip", *line.split()], check=True)
    with pc(tmp_path_factory.mktemp("box"), built) as found:
        found.tap = "cable"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", found.disk.with_name("key")], check=True)
        found.write("authorized_keys", found.disk.with_name("key.pub").read_bytes())
        yield found


def field(gateway: Machine, key: str) -> str:
    return next(line for line in report_of(gateway).splitlines() if line.startswith(key)).split()[-1]


def run(gateway: Machine, line: str) -> str:
    command = ["ssh", "-F", os.devnull, "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no"]
    command += ["-o", f"UserKnownHostsFile={os.devnull}", "-o", "ConnectionAttempts=120"]
    command += ["-i", str(gateway.disk.with_name("key")), f"root@{field(gateway, 'port')}", line]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done
    return done.stdout


def resolve(name: str) -> str:
    """Ask for an IPv4 address by multicast DNS."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(LAPTOP))
        sock.settimeout(60)
        sock.sendto(b"\0\1\0\0\0\1\0\0\0\0\0\0" + labels + b"\0\0\1\0\1", ("224.0.0.251", 5353))
        return socket.inet_ntoa(sock.recv(1500)[-4:])


def test_the_screen_and_the_report_name_the_fault_of_a_broken_card(box: Machine) -> None:
    box.write("forebay.toml", BROKEN_CARD)
    box.start()
    wait_for(lambda: "running" in report_of(box) and "169.254." in report_of(box), lambda: report_of(box), BOOT_S)
    wait_for_screen(box, "nothing was applied", "password: not valid", "direct cable")
    shutil.copyfile(box.disk.with_name("screen.png"), box.disk.with_name("broken-card.png"))
    report = report_of(box)
    print(report)
    assert "error:   nothing was applied: forebay.toml: line 4: password: not valid TOML" in report
    assert "MAC 52:54:00:12:34:56, connected" in report and "(image x86-64)" in report
    assert "forgotten-quotes" not in report and run(box, "cat /data/appliance/setup-code") not in report


def test_a_laptop_on_a_direct_cable_reaches_the_web_ui_by_name(box: Machine) -> None:
    name = field(box, "name")
    address = resolve(name)
    assert address == field(box, "port")
    tls = ssl.create_default_context(cadata=box.read("ca.crt").decode())

    def shows_page() -> bool:
        with (
            contextlib.suppress(ConnectionError),
            contextlib.closing(http.client.HTTPConnection(name, 8443)) as browser,
        ):
            browser.sock = tls.wrap_socket(socket.create_connection((address, 8443), 120), server_hostname=name)
            browser.request("GET", "/login")
            return b"Forebay" in browser.getresponse().read()
        return False

    wait_for(shows_page, timeout_s=BOOT_S)


def test_a_console_on_a_missing_serial_port_causes_no_restarts(box: Machine) -> None:
    """This is also the state of an updated gateway."""
    run(box, "echo usual >/data/appliance/serial-console && systemctl start forebay-serial-console")
    run(box, "while systemctl is-active --quiet forebay-serial-console; do sleep 1; done")
    assert "no serial console: the port is missing" in run(box, "journalctl -b -u forebay-serial-console")
    card_writes = "awk '{print $5}' /sys/class/block/vda4/stat"
    before = run(box, card_writes)
    cursor = run(box, "journalctl -b -n 0 --show-cursor").split()[-1]
    time.sleep(IDLE_S)
    assert run(box, f"journalctl -q --after-cursor='{cursor}' _PID=1 + _SYSTEMD_UNIT=forebay-boot-report.service") == ""
    assert run(box, card_writes) == before
    assert set(run(box, "systemctl show -P NRestarts 'forebay*.service'").split()) == {"0"}
    assert run(box, "systemctl list-units --state=failed --plain --no-legend") == ""


def restart_with(box: Machine, card: bytes) -> None:
    box.press_power_button()
    box.wait(BOOT_S)
    box.write("forebay.toml", card)
    box.has_serial_port = True


def test_the_card_asks_for_a_serial_console_and_an_input_takes_the_port(box: Machine) -> None:
    restart_with(box, b"serial_console = true\r\n")
    assert READY in boot(box)
    wait_for(lambda: "running\r\nerror:   none" in report_of(box), lambda: report_of(box), BOOT_S)
    since = len(box.said())
    box.type("u\n")
    box.wait_for("user: ", since)
    box.type("anna\n")
    box.wait_for("password: ", since)
    run(box, "forebay input add meter modbus-rtu:///dev/ttyS0 --tag Power=30053")
    run(box, "while systemctl is-active --quiet forebay-serial-console; do sleep 1; done")
    box.wait_for("\x01\x04\x004\x00\x01", since)  # the input's request
    assert "the console leaves /dev/ttyS0 to an input" in run(box, "journalctl -b -u forebay-serial-console")


def test_without_a_request_on_the_card_linux_sends_nothing_to_the_serial_port(box: Machine) -> None:
    run(box, "forebay input remove meter")
    report = report_of(box)
    restart_with(box, b"")
    since = len(box.said())
    box.start()
    wait_for_screen(box, "setup code")
    assert "forebay" not in box.said()[since:].lower()  # the firmware has its own messages
    run(box, f"sleep {IDLE_S}")
    assert report_of(box) == report
