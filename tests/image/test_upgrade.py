"""A flashed gateway installs this build's bundle, rolls back, installs it again, and keeps its queues, history, users,
settings and address throughout.

``FOREBAY_OLD_IMAGE`` names the image to start from: 0.9.0 or later, with the file name from its build, and trusting the
same keys. The default is this build's. ``make image TASK=upgrade FROM=COMMIT`` builds such an image.
The tests are steps: each continues where the previous one ended.
"""

import json
import os
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from gateway.appliance.image.keys import create_signing
from tests.image.conftest import Built
from tests.image.laptop import Laptop, allow_ssh, boot, fingerprint_on, ssh
from tests.image.machine import BOOT_S, KINDS, Machine, machine
from tests.image.publishers import check_that_only_root_reaches_rauc_and_the_cas, check_that_the_root_service_adds_no_ca
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire

pytestmark = pytest.mark.timeout(3 * 3600)  # the USB network of an emulated Pi carries about 100 kB/s
PASSWORD = "correct horse"
ADDRESS = "10.0.2.50"  # DHCP would give another
PORT = 1999
CARD = f"""hostname = "line-4"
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
# It is gone after the reboot, like a pulled cable. The new version then serves clients until its trial has failed.
ADD_TEMPORARY_VLAN = (
    f"ip link add link $(ip -o address show to {ADDRESS} | cut -d' ' -f2) name temporary type vlan id 7"
    " && ip address add 10.0.7.9/24 dev temporary && ip link set temporary up"
)
NEW_SETTING = "config set store.accepted_life_years=7"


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
        lines = ("config show store.max_bytes", "config show listeners.ws", "user list")
        shown = [json.loads(self.cli(f"{line} --json")) for line in lines]
        settings = tomllib.loads(ssh(self.gateway, "cat /etc/forebay/forebay.toml"))
        return [*shown, settings, ssh(self.gateway, DHCP_IDENTITY)]

    def install(self) -> None:
        self.cli(f"update install {self.bundle} --reboot")
        self.follow_reboot()

    def follow_reboot(self) -> None:
        self.gateway.wait(BOOT_S)
        assert "line-4" in boot(self.gateway)


def version_of(image: Path) -> str:
    return image.name.split("-")[1]


@pytest.fixture(scope="module")
def site(built: Built, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder, board = tmp_path_factory.mktemp("upgrade"), built.manifest["board"]
    laptop = Laptop(folder)
    bundle = laptop.bundle(built.folder, board)
    old_image = Path(os.environ.get("FOREBAY_OLD_IMAGE", built.image))
    with machine(folder, old_image, KINDS[board], built.manifest) as gateway:
        yield Site(laptop, gateway, bundle, version_of(old_image), version_of(built.image))
    bundle.unlink()


def test_the_old_version_is_set_up_and_queues_messages(site: Site) -> None:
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
    assert site.history() == list(range(site.published))
    site.first_state = site.state()


def test_the_new_version_serves_the_queue_on_trial_and_refuses_a_change(site: Site) -> None:
    ssh(site.gateway, ADD_TEMPORARY_VLAN)
    site.install()
    status = site.laptop.until("--gateway line update status")
    assert (status["slot"], status["on_trial"]) == ("b", True), status
    assert status["version"] == site.new_version
    site.publish(DELIVERED)
    site.collect()
    site.publish()
    refused = site.laptop.attempt(f"--gateway line {NEW_SETTING}")
    assert refused.returncode and "not confirmed yet" in refused.stderr, refused
    assert site.history() == list(range(site.published))


def test_after_the_automatic_rollback_the_old_version_has_everything(site: Site) -> None:
    site.follow_reboot()
    status = site.laptop.until("--gateway line update status", lambda status: status["ended"])
    assert (status["slot"], status["ended"][-1]["outcome"]) == ("a", "rolled back"), status
    assert "temporary had 10.0.7.9" in status["ended"][-1]["reason"]
    assert status["version"] == site.old_version
    assert site.state() == site.first_state
    site.publish(DELIVERED)
    site.collect()
    site.publish()
    assert site.history() == list(range(site.published))


def test_a_second_update_is_confirmed_and_keeps_everything(site: Site) -> None:
    site.install()
    status = site.laptop.until("--gateway line update status", lambda status: len(status["ended"]) > 1)
    assert (status["slot"], status["ended"][-1]["outcome"]) == ("b", "confirmed"), status
    assert status["version"] == site.new_version
    assert site.state() == site.first_state
    site.cli(NEW_SETTING)
    site.publish()
    site.collect()
    assert site.collected == 4 * MESSAGES + 3 * DELIVERED


def test_the_history_of_both_versions_is_moved_to_its_files(site: Site) -> None:
    history = site.laptop.until("--gateway line history show", lambda history: not history["moving"])
    assert site.history() == list(range(site.published))
    assert (history["state"], history["holes"]) == ("on", []), history
    assert ".fbh" in ssh(site.gateway, "ls /var/lib/forebay/history")


def test_a_bundle_of_another_publisher_is_installed_only_once_its_ca_is_trusted(site: Site, built: Built) -> None:
    publisher = create_signing(site.laptop.folder / "publisher")
    bundle = site.laptop.bundle(built.folder, built.manifest["board"], publisher)
    refused = site.laptop.attempt(f"--gateway line update install {bundle}")
    assert refused.returncode and "does not trust the CA" in refused.stderr, refused
    site.cli(f"update trust {publisher.folder / 'ca.crt'} --yes")
    site.cli(f"update install {bundle} --reboot")
    bundle.unlink()
    site.follow_reboot()
    status = site.laptop.until("--gateway line update status", lambda status: len(status["ended"]) > 2)
    assert (status["slot"], status["ended"][-1]["outcome"]) == ("a", "confirmed"), status
    assert len(json.loads(site.cli("update trusted --json"))) == 2


def test_once_the_publishers_are_locked_neither_an_admin_nor_the_gateways_user_adds_a_ca(site: Site) -> None:
    assert json.loads(site.cli("update status --json"))["publishers_locked"] is False
    site.cli("update lock --yes")
    latecomer = create_signing(site.laptop.folder / "latecomer")
    refused = site.laptop.attempt(f"--gateway line update trust {latecomer.authority} --yes")
    assert refused.returncode and "of updates are locked" in refused.stderr, refused
    check_that_the_root_service_adds_no_ca(site.gateway)
    check_that_only_root_reaches_rauc_and_the_cas(site.gateway)
    assert len(json.loads(site.cli("update trusted --json"))) == 2
