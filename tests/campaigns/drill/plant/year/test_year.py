"""A sample of a year in the plant. ``make campaign NAME=drill`` runs twenty whole ones."""

import pytest

from tests.campaigns.drill.plant.year import events
from tests.campaigns.drill.plant.year.year import TenDays

pytestmark = pytest.mark.fast  # that tier is interpreted, as the scaled limits need


@pytest.mark.timeout(600)
def test_ten_days_with_changes_a_restore_and_a_power_failure_end_with_right_rows(tmp_path):
    chosen = [events.machines_are_replaced, events.robot_moves, events.tags_change, events.database_is_restored]
    days = TenDays(tmp_path, chosen)
    try:
        days.run()
    finally:
        print(*days.story, sep="\n")
    alarms = ("source_silent", "source_uncollected", "certificate_expiry", "gap", "clock_was_wrong")
    assert {f"notice: {alarm}" for alarm in alarms} <= set(days.seen)
