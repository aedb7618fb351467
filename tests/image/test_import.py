"""A real mosquitto is imported onto the unmodified image, and its clients carry on with their old passwords.

The tests are steps: each continues where the previous one ended.
"""

import json
from pathlib import Path

import pytest

from tests.image.laptop import Laptop, boot, fingerprint_on, setup_code_on
from tests.image.machine import Machine
from tests.support.mqtt.mosquitto_site import BACKLOG, USERS, check_clients, run_mosquitto

pytestmark = pytest.mark.timeout(2400)


@pytest.fixture(scope="module")
def laptop(gateway: Machine) -> Laptop:
    """Provide the user's computer, logged in to a new gateway with its setup code."""
    laptop = Laptop(gateway.disk.parent)
    (laptop.folder / "pw").write_text("correct horse")
    gateway.grow(4 << 30)
    console = boot(gateway)
    laptop.until(
        f"login 127.0.0.1:{gateway.ports[8443]} --name line --fingerprint {fingerprint_on(console)} "
        f"--setup-code {setup_code_on(console)} --password-file pw"
    )
    return laptop


@pytest.fixture(scope="module")
def conf(gateway: Machine) -> Path:
    return run_mosquitto(gateway.disk.with_name("mosquitto"), "1883", "8883")


def test_import_uploads_everything_and_restarts_the_gateway(laptop: Laptop, conf: Path) -> None:
    said = laptop.run(f"--gateway line config import mosquitto {conf}")
    assert f"imported 3 users, 1 sessions, {len(BACKLOG)} queued messages and 2 retained messages" in said


def test_admin_keeps_access(laptop: Laptop) -> None:
    users = {row["user"]: row["role"] for row in json.loads(laptop.run("--gateway line user list --json"))}
    assert users == {"admin": "admin", **dict.fromkeys(USERS)}
    status = json.loads(laptop.run("--gateway line status --json"))
    assert (status["settings_faults"], status["restart_pending"]) == ([], [])


def test_clients_get_everything_after_a_power_cut(gateway: Machine, laptop: Laptop, conf: Path) -> None:
    gateway.kill()
    boot(gateway)
    assert laptop.until("--gateway line status")["settings_faults"] == []
    check_clients(conf.parent, gateway.ports[1883], gateway.ports[8883])
