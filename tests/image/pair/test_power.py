"""Both boxes lose power, and each returns alone."""

import pytest

from tests.image.pair.progress import BOOT_S

pytestmark = pytest.mark.timeout(3600)


def test_4_each_box_serves_alone_and_a_stale_one_admits_its_gap(plant):
    stale, fresh, historian = plant.active(), plant.standby(), plant.historian
    historian.cut_cable()
    with plant.device("power/both") as on_both:
        on_both.expect_service(10)
        stale.power_off()
        fresh.power_off()
        historian.connect_cable()
        fresh.power_on()
        on_both.expect_service(timeout_s=BOOT_S)
    historian.expect_acknowledged(on_both)
    historian.expect_losses_in_gaps(plant.api, on_both)

    historian.cut_cable()
    with plant.device("power/fresh") as on_fresh:
        on_fresh.expect_service(10)
    fresh.power_off()
    historian.connect_cable()
    stale.power_on()
    with plant.device("power/stale") as on_stale:
        on_stale.expect_service(timeout_s=BOOT_S)
    historian.expect_acknowledged(on_stale)
    assert not historian.counts(on_fresh)
    historian.expect_losses_in_gaps(plant.api, on_fresh)

    historian.cut_cable()
    fresh.power_on()
    with on_stale:  # now each box has a backlog that the other lacks
        on_stale.expect_service(10)
    plant.expect_protected()
    historian.connect_cable()
    for device in (on_both, on_fresh, on_stale):
        historian.expect_acknowledged(device)
