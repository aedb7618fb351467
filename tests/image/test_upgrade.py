"""A flashed gateway installs this build's bundle, rolls back, installs it again, and keeps its queues, history, users,
settings and address throughout.

``FOREBAY_OLD_IMAGE`` names the image to start from: 0.10.0 or later, with the file name from its build, and trusting
the same keys. The default is this build's. ``make image TASK=upgrade FROM=COMMIT`` builds such an image.
The tests are steps: each continues where the previous one ended.
"""

import json
from collections.abc import Iterator

import pytest

from gateway.appliance.image.keys import create_signing
from tests.image.conftest import Built
from tests.image.laptop import ssh
from tests.image.publishers import check_that_only_root_reaches_rauc_and_the_cas, check_that_the_root_service_adds_no_ca
from tests.image.updated_site import ADDRESS, DELIVERED, MESSAGES, Site, old_site, set_up_and_queue_messages

pytestmark = pytest.mark.timeout(3 * 3600)  # the USB network of an emulated Pi carries about 100 kB/s
# It is gone after the reboot, like a pulled cable. The new version then serves clients until its trial has failed.
ADD_TEMPORARY_VLAN = (
    f"ip link add link $(ip -o address show to {ADDRESS} | cut -d' ' -f2) name temporary type vlan id 7"
    " && ip address add 10.0.7.9/24 dev temporary && ip link set temporary up"
)
NEW_SETTING = "config set store.accepted_life_years=7"


@pytest.fixture(scope="module")
def site(built: Built, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with old_site(built, tmp_path_factory.mktemp("upgrade")) as found:
        yield found


def test_the_old_version_is_set_up_and_queues_messages(site: Site) -> None:
    set_up_and_queue_messages(site)
    assert site.history() == list(range(site.published))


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
