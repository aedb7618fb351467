"""A gateway from before the minimum version installs this build's bundle, and returns by itself with all its data.

``make image TASK=too-old FROM=COMMIT`` builds the image of that gateway.
"""

import pytest

from gateway.appliance.updates.minimum_version import MINIMUM, is_supported
from tests.image.machine import BOOT_S
from tests.image.updated_site import old_site, set_up_and_queue_messages


@pytest.mark.timeout(2 * 3600)
def test_the_old_version_returns_with_its_data_and_asks_for_the_minimum_version(built, tmp_path):
    with old_site(built, tmp_path) as site:
        assert not is_supported(site.old_version), f"FROM: expected a release before {MINIMUM}"
        set_up_and_queue_messages(site)
        site.cli(f"update install {site.bundle} --reboot")
        site.gateway.wait(BOOT_S)
        site.gateway.start()  # the new version, which ends its trial before it serves anybody
        site.follow_reboot()
        status = site.laptop.until("--gateway line update status", lambda status: status["ended"])
        assert (status["version"], status["ended"][-1]["outcome"]) == (site.old_version, "rolled back"), status
        assert f"install {MINIMUM} first" in status["ended"][-1]["reason"]
        assert site.state() == site.first_state
        site.collect()
        assert site.history() == list(range(site.published))
