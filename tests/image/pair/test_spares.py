"""A blank spare joins the survivor. A box of another pair does not."""

import pytest

from gateway.common.status.pair import UNPROTECTED
from tests.image.pair.cards import gateway_sections, pair_card, user_section
from tests.image.pair.progress import BOOT_S, check_for, wait_until

pytestmark = pytest.mark.timeout(3600)


def test_6_blank_spare_never_overwrites_the_survivor(plant):
    """The spare has the card with which a box founds a pair."""
    survivor = plant.boxes["b"]
    plant.historian.cut_cable()
    with plant.device("spare") as device:
        device.expect_service()
        spare = plant.replace(plant.boxes["a"], gateway_sections() + user_section("ignored", "device"))
        spare.power_on()
        device.expect_service()
        plant.expect_protected()
    assert plant.active() is survivor
    switched = plant.cli("pair switch")
    assert switched.returncode == 0, switched
    wait_until("the spare serves", lambda: plant.serving() == [spare])
    plant.historian.connect_cable()
    plant.historian.expect_acknowledged(device)
    assert "ignored" not in [row["user"] for row in plant.api.call("GET", "/users")]
    plant.expect_protected()


def expect_refusal(plant, stranger):
    """Put the stranger in the standby's place for a while."""

    def stays_apart():
        drbd = active.run("cat /proc/drbd")
        return active.serves() and active.state() == UNPROTECTED and "cs:Sync" not in drbd and not stranger.serves()

    active, standby = plant.active(), plant.standby()
    plant.historian.cut_cable()
    standby.freeze()  # which saves its boot
    standby.detach()
    stranger.power_on()
    with plant.device(f"stranger-{stranger.name}") as device:
        wait_until("the stranger is refused", lambda: "another pair" in active.reason(), BOOT_S, 4, stranger.status)
        check_for(20, "the boxes stay apart", stays_apart)
        device.expect_service()
    plant.heal()
    plant.historian.expect_acknowledged(device)


def test_6_box_with_another_password_is_refused(plant):
    active, letter = plant.active(), plant.standby().letter
    expect_refusal(plant, plant.flash(letter, pair_card(letter, "the password of line 5")))
    assert plant.active() is active


def test_6_box_with_the_data_of_another_pair_is_refused(plant):
    """Both pairs were set up with the same cards."""
    stranger = plant.boxes["b"]
    plant.found_pair()
    expect_refusal(plant, stranger)
    assert plant.active().letter == "a"
