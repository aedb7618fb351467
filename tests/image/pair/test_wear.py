"""The disks of a pair wear like that of a single gateway, which runs beside it under the same load."""

import pytest

from tests.image.pair.box import LINK
from tests.image.pair.cards import gateway_sections, host_sections
from tests.image.pair.network import SINGLE
from tests.image.pair.progress import say, wait_until
from tests.support.peers.databases import USER

pytestmark = pytest.mark.timeout(3600)
WARM_UP, MEASURED = 45, 150  # acknowledged values, of which there is one a second


def test_9_each_disk_takes_at_most_a_tenth_more_writes(plant):
    def single_has_its_table():
        return plant.historian.query("SELECT to_regclass('forebay_values')", "single")[0][0]

    single = plant.flash("a", host_sections("single", SINGLE) + gateway_sections())
    single.detach([LINK])
    single.power_on()
    plant.historian.query(f"CREATE DATABASE single OWNER {USER}")
    plant.historian.add_output(plant.log_in(single, SINGLE), "single")
    with plant.device("wear") as device, plant.device("wear", address=SINGLE) as twin:
        wait_until("the single gateway delivers", single_has_its_table)
        twin.expect_service(WARM_UP)
        loads = {single: twin, plant.active(): device, plant.standby(): device}
        bytes_before = {box: box.written_bytes() for box in loads}
        values_before = {box: len(load.sent) for box, load in loads.items()}
        device.expect_service(MEASURED)
        per_value = {}
        for box, load in loads.items():
            written, values = box.written_bytes() - bytes_before[box], len(load.sent) - values_before[box]
            say(f"{box.name}: {written // 1024} KiB for {values} values")
            per_value[box] = written / values
    single.destroy()
    plant.historian.expect_acknowledged(device)
    ratios = {box.name: per_value[box] / per_value[single] for box in plant.boxes.values()}
    say(f"times a single gateway's writes: {ratios}")
    assert all(0 < ratio <= 1.1 for ratio in ratios.values()), ratios
