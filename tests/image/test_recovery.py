"""The unmodified x86-64 image boots from a VMware SCSI controller, and an admin repairs bad settings remotely.

The tests are steps: each continues where the previous one ended.
"""

import json

import pytest

from gateway.common.auth.passwords import Passwords
from tests.image.laptop import READY, Laptop, allow_ssh, boot, fingerprint_on, ssh
from tests.image.machine import BOOT_S, Machine
from tests.support.mqtt.mosquitto_db import Writer
from tests.support.mqtt.wire import Wire
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.timeout(2400)
PASSWORD = "correct horse"
CARD = f"""hostname = "line-4"
network.domains = ["plant.example"]
user = {{ name = "admin", role = "admin", password = "{PASSWORD}" }}
[settings]
password_file = "passwd"
import.mosquitto_db = "mosquitto.db"
store.max_bytes = "1MiB"
"""
SETTINGS = "/etc/forebay/forebay.toml"
TOO_LARGE = "it does not fit into the store"


@pytest.fixture(scope="module")
def laptop(gateway: Machine) -> Laptop:
    """Provide the user's computer, with a gateway whose card has mosquitto's users and a database that is rejected as
    too large only when the broker starts.
    """
    laptop, database = Laptop(gateway.disk.parent), Writer()
    database.message(1, "line/1", bytes(1 << 20))
    Passwords(laptop.folder / "passwd").add("plc", PASSWORD.encode())
    (laptop.folder / "pw").write_text(PASSWORD)
    gateway.grow(4 << 30)
    gateway.write("forebay.toml", CARD.encode())
    gateway.write("passwd", (laptop.folder / "passwd").read_bytes())
    gateway.write("mosquitto.db", database.data)
    allow_ssh(gateway)
    gateway.controller = "pvscsi"
    gateway.network += ["domainname=dhcp.example"]
    boot(gateway)
    return laptop


def console(gateway: Machine) -> str:
    since = len(gateway.said())
    gateway.type("\n")
    return gateway.wait_for(READY, since)


def faults(laptop: Laptop) -> str:
    return " ".join(row["text"] for row in laptop.until("--gateway line status")["settings_faults"])


def publish(gateway: Machine) -> None:
    with Wire.connect(gateway.ports[1883], "plc", username="plc", password=PASSWORD, timeout=BOOT_S) as wire:
        wire.publish_done("line/1", b"1", qos=1)


def test_root_file_system_is_mounted_from_the_scsi_disk(gateway: Machine, laptop: Laptop) -> None:
    assert ssh(gateway, "findmnt -no SOURCE /data").startswith("/dev/sda")
    assert ssh(gateway, "cat /sys/block/sda/device/../../scsi_host/*/proc_name") == "vmw_pvscsi\n"


def test_dhcp_uses_the_mac_address_and_both_search_domains(gateway: Machine, laptop: Laptop) -> None:
    wait_for(lambda: "dhcp.example" in ssh(gateway, "resolvectl domain"), timeout_s=BOOT_S)
    assert "plant.example" in ssh(gateway, "resolvectl domain")
    assert "CLIENTID=01525400123456" in ssh(gateway, "cat /run/systemd/netif/leases/*")


def test_admin_from_the_card_can_log_in_with_a_mosquitto_password_file(gateway: Machine, laptop: Laptop) -> None:
    laptop.until(
        f"login 127.0.0.1:{gateway.ports[8443]} --name line --fingerprint {fingerprint_on(gateway.said())} "
        "--user admin --password-file pw"
    )


def test_status_reports_the_cause_while_the_broker_cannot_start(gateway: Machine, laptop: Laptop) -> None:
    def is_named() -> bool:  # a retry may interrupt management
        status = laptop.attempt("--gateway line status")
        assert status.returncode == 3, status
        return TOO_LARGE in status.stderr

    wait_for(is_named, timeout_s=BOOT_S)
    wait_for(lambda: TOO_LARGE in console(gateway), timeout_s=BOOT_S)
    wait_for(lambda: TOO_LARGE in ssh(gateway, "cat /settings/forebay-errors.txt || :"), timeout_s=BOOT_S)
    wait_for(
        lambda: TOO_LARGE in ssh(gateway, "forebay service status && echo 'exit code 0'; [ $? = 3 ]"), timeout_s=BOOT_S
    )


def test_broker_starts_once_the_failing_import_setting_is_unset(gateway: Machine, laptop: Laptop) -> None:
    laptop.until("--gateway line config unset import.mosquitto_db")
    assert faults(laptop) == ""
    publish(gateway)
    wait_for(lambda: "forebay-errors.txt" not in ssh(gateway, "ls /settings"), timeout_s=BOOT_S)


def test_an_mqtt_listener_cannot_take_the_management_port(gateway: Machine, laptop: Laptop) -> None:
    refused = laptop.attempt("--gateway line config set listeners.ws=0.0.0.0:8443")
    assert refused.returncode and "also used by http.listen_tls" in refused.stderr, refused
    ssh(gateway, rf"""sed -i '/^\[listeners\]/a ws = ["0.0.0.0:8443"]' {SETTINGS}""")
    restarted = laptop.attempt("--gateway line restart")
    assert restarted.returncode == 1 and "management uses that port" in restarted.stderr, restarted
    publish(gateway)
    laptop.run("--gateway line config unset listeners.ws")
    laptop.run("--gateway line restart")
    assert faults(laptop) == ""
    publish(gateway)


def test_management_keeps_its_old_address_until_the_new_one_exists(gateway: Machine, laptop: Laptop) -> None:
    laptop.run("--gateway line config set http.confirm_within=20s")
    ssh(gateway, f"sed -i 's/0.0.0.0:8443/192.0.2.9:9443/' {SETTINGS} && systemctl restart forebay")
    assert "does not have that address" in faults(laptop)
    ssh(gateway, "systemctl restart forebay-firewall")  # as a boot does
    assert "does not have that address" in faults(laptop)
    laptop.run("--gateway line config set http.listen_tls=0.0.0.0:8443")
    wait_for(lambda: not faults(laptop), timeout_s=BOOT_S)
    assert json.loads(laptop.run("--gateway line status --json"))["restart_pending"] == []
