"""A spare delivers what waited on the card of a dead gateway, with the commands of the guide."""

import json
import re

import pytest

from tests.image.laptop import REPO, allow_ssh, boot, ssh
from tests.image.machine import BOOT_S, KINDS, machine
from tests.support.mqtt.wire import Wire
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.timeout(2400)
PASSWORD = "correct horse"
CARD = f'user = {{ name = "plc", role = "device", password = "{PASSWORD}" }}\n'
VALUES = [str(number).encode() for number in range(500)]


def commands_of_the_guide():
    guide = (REPO / "docs/fix/replace-gateway.md").read_text()
    return re.search(r"## Deliver what a dead gateway still has.*?```sh\n(.*?)```", guide, re.DOTALL)[1].splitlines()


def set_up(gateway):
    """Boot a new gateway, and return the password of its collector."""
    gateway.grow(4 << 30)
    gateway.write("forebay.toml", CARD.encode())
    allow_ssh(gateway)
    boot(gateway)
    ssh(gateway, "systemctl start forebay")
    return json.loads(ssh(gateway, "forebay collector add other archive --topic 'line/#' --json"))["password"]


def test_spare_delivers_the_queue_of_a_card_that_lost_its_power(built, gateway, tmp_path):
    set_up(gateway)
    with Wire.connect(gateway.ports[1883], "plc", username="plc", password=PASSWORD, timeout=BOOT_S) as plc:
        for value in VALUES:
            plc.publish_done("line/count", value, qos=1)
    gateway.kill()

    with machine(tmp_path, built.image, KINDS[built.manifest["board"]], built.manifest) as spare:
        spare.extra += ["-device", "qemu-xhci", "-drive", f"if=none,id=card,format=raw,file={gateway.disk}"]
        password = set_up(spare)
        spare.qmp("device_add", {"driver": "usb-storage", "drive": "card", "removable": True})
        wait_for(lambda: "sda" in ssh(spare, "udevadm settle; lsblk"), timeout_s=BOOT_S)
        for command in commands_of_the_guide():
            print(ssh(spare, command.replace("PARTITION", "sda5")))
        login = {"username": "archive", "password": password, "timeout": BOOT_S}
        with Wire.connect(spare.ports[1883], "archive", clean=False, **login) as archive:
            archive.subscribe("line/#", qos=1)
            assert [packet["payload"] for packet in archive.take(len(VALUES))] == VALUES
            archive.expect_nothing(5)
