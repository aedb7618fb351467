"""A flashed gateway with queues, a history, users and settings, and a bundle of this build for it."""

import json
import os
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.image.conftest import Built
from tests.image.laptop import Laptop, allow_ssh, boot, fingerprint_on, ssh
from tests.image.machine import BOOT_S, KINDS, Machine, machine
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire

PASSWORD = "correct horse"
ADDRESS = "10.0.2.50"  # DHCP would give another
PORT = 1999
CARD = f"""hostname = "line-4"
lock_publishers = false
network.address = "{ADDRESS}/24"
user = {{ name = "admin", role = "admin", password = "{PASSWORD}" }}
settings.listeners.ws = ["0.0.0.0:8083"]
settings.listen = ["0.0.0.0:{PORT}"]
"""
MESSAGES = 200
DELIVERED = 20  # messages that leave the queues before a reboot, so that only the history has them
# By client id, the user of an ordinary persistent session and that of a declared collector, which has a history.
RECEIVERS = {"collector": "admin", "historian": "historian"}
DHCP_IDENTITY = "cat /etc/machine-id; grep -r ClientIdentifier /etc/systemd/network/ || :"


@dataclass
class Site:
    laptop: Laptop
    gateway: Machine
    bundle: Path
    old_version: str
    new_version: str
    historian_password: str = ""
    first_state: list[object] = field(default_factory=list)
    published: int = 0
    collected: int = 0

    def cli(self, line: str) -> str:
        return self.laptop.run(f"--gateway line {line}")

    def connect(self, client_id: str, user: str, present: int | None = None) -> Wire:
        port = self.gateway.ports[PORT]
        password = self.historian_password if user == "historian" else PASSWORD
        return Wire.connect(
            port, client_id, clean=False, username=user, password=password, timeout=BOOT_S, present=present
        )

    def publish(self, count: int = MESSAGES) -> None:
        with self.connect("plc", "plc") as wire:
            for _ in range(count):
                wire.publish_done("line/1", b"%d" % self.published, qos=1)
                self.published += 1

    def collect(self) -> None:
        """Expect each message that has not been collected yet, once and in order."""
        for client_id, user in RECEIVERS.items():
            with self.connect(client_id, user, present=1) as wire:
                for number in range(self.collected, self.published):
                    packet = wire.wait_for(mqtt.PUBLISH, BOOT_S)
                    wire.puback(packet["pid"])
                    assert packet["payload"] == b"%d" % number, client_id
                wire.ping()
        self.collected = self.published

    def history(self) -> list[int]:
        lines = self.cli("history export --since 30d --topic 'line/#'").splitlines()
        return [int(json.loads(line)["payload"]) for line in lines]

    def state(self) -> list[object]:
        shown = [json.loads(self.cli(f"config show {key} --json")) for key in ("store.max_bytes", "listeners.ws")]
        users = [(row["user"], row["role"], row["password"]) for row in json.loads(self.cli("user list --json"))]
        settings = tomllib.loads(ssh(self.gateway, "cat /etc/forebay/forebay.toml"))
        return [*shown, users, settings, ssh(self.gateway, DHCP_IDENTITY)]

    def install(self) -> None:
        self.cli(f"update install {self.bundle} --reboot")
        self.follow_reboot()

    def follow_reboot(self) -> None:
        self.gateway.wait(BOOT_S)
        assert "line-4" in boot(self.gateway)


def version_of(image: Path) -> str:
    return image.name.split("-")[1]


@contextmanager
def old_site(built: Built, folder: Path) -> Iterator[Site]:
    """``FOREBAY_OLD_IMAGE`` names the image, with the file name from its build. The default is this build's."""
    board = built.manifest["board"]
    laptop = Laptop(folder)
    bundle = laptop.bundle(built.folder, board)
    old_image = Path(os.environ.get("FOREBAY_OLD_IMAGE", built.image))
    with machine(folder, old_image, KINDS[board], built.manifest) as gateway:
        yield Site(laptop, gateway, bundle, version_of(old_image), version_of(built.image))
    bundle.unlink()


def set_up_and_queue_messages(site: Site) -> None:
    gateway = site.gateway
    gateway.ports[PORT] = gateway.ports.pop(1883)
    gateway.address = ADDRESS
    allow_ssh(gateway)
    gateway.grow(4 << 30)
    gateway.write("forebay.toml", CARD.encode())
    (site.laptop.folder / "pw").write_text(PASSWORD)
    site.laptop.until(
        f"login 127.0.0.1:{gateway.ports[8443]} --name line --fingerprint {fingerprint_on(boot(gateway))} "
        "--user admin --password-file pw"
    )
    site.cli("user add plc --role device --password-file pw")
    site.cli("config set store.max_bytes=300MiB")
    added = json.loads(site.cli("collector add other historian --topic 'line/#' --json"))
    site.historian_password = added["password"]
    with site.connect("collector", "admin", present=0) as wire:
        wire.subscribe("line/#", qos=1)
    with site.connect("historian", "historian") as wire:
        wire.subscribe("line/#", qos=1)
    site.publish(DELIVERED)
    site.collect()
    site.publish()
    site.first_state = site.state()
