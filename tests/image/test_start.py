"""The boot check of a release: the image boots, runs the expected build, and keeps a message over a restart.

The tests are steps: each continues where the previous one ended.
"""

from pathlib import Path

import pytest

from tests.image.conftest import BUILD, Built
from tests.image.laptop import Laptop, allow_ssh, boot, shut_down, ssh
from tests.image.machine import BOOT_S, Machine
from tests.image.publishers import check_that_the_root_service_adds_no_ca, python
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire

pytestmark = pytest.mark.timeout(3600)
PASSWORD = "correct horse"
USER = f'\n[[user]]\nname = "admin"\nrole = "admin"\npassword = "{PASSWORD}"\n'
DATABASE_PASSWORD = "battery-staple"
OUTPUT = f"""
[[output]]
name = "db"
type = "postgresql"
url = "postgresql://127.0.0.1/plant"
user = "forebay"
topics = ["plant/#"]
password = "{DATABASE_PASSWORD}"
"""


def connect(gateway: Machine, client_id: str, present: int) -> Wire:
    port = gateway.ports[1883]
    return Wire.connect(
        port, client_id, clean=False, username="admin", password=PASSWORD, timeout=BOOT_S, present=present
    )


def test_image_boots_and_keeps_a_message_over_a_restart(built: Built, gateway: Machine, tmp_path: Path) -> None:
    gateway.disk.unlink()
    Laptop(tmp_path).run(f"image flash {built.image} {gateway.disk}")
    allow_ssh(gateway)
    gateway.write("forebay.toml", gateway.read("forebay.toml") + (USER + OUTPUT).encode())
    gateway.grow(4 << 30)
    boot(gateway)
    with connect(gateway, "collector", present=0) as collector:
        collector.subscribe("line/#", qos=1)
    with connect(gateway, "plc", present=0) as plc:
        plc.publish_done("line/1", b"before the restart", qos=1)
    assert f"({BUILD})" in ssh(gateway, "journalctl -b -u forebay.service")
    shut_down(gateway, 0, ("admin", PASSWORD))
    boot(gateway)
    with connect(gateway, "collector", present=1) as collector:
        assert collector.wait_for(mqtt.PUBLISH, BOOT_S)["payload"] == b"before the restart"


def test_the_card_of_the_image_has_locked_the_publishers(gateway: Machine) -> None:
    check_that_the_root_service_adds_no_ca(gateway)


def test_the_carried_python_uses_the_cas_and_time_zones_of_the_system(gateway: Machine) -> None:
    check = Path(__file__).with_name("carried_python.py").read_text()
    assert "uses the system's CAs and time zones" in ssh(gateway, python(check))


def test_the_demo_passes(built: Built, gateway: Machine) -> None:
    if built.manifest["board"] != "x86-64":
        pytest.skip("an emulated ARM board is too slow for the demo; the checks of the package and container run it")
    assert "Passed: all" in ssh(gateway, "forebay demo")


def test_no_sector_of_the_card_has_a_secret_after_the_first_boot(gateway: Machine) -> None:
    """The rewritten file is not enough, since a FAT file system keeps the bytes of the old one."""
    ssh(gateway, "sync")  # QEMU's Raspberry Pi has no power button
    sectors = gateway.sectors("settings")
    assert b"postgresql://127.0.0.1/plant" in sectors
    assert [secret for secret in (PASSWORD, DATABASE_PASSWORD) if secret.encode() in sectors] == []
