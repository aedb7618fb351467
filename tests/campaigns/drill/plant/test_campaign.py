"""A sample of the plant campaign. ``make campaign NAME=drill`` runs all its seeds."""

import pytest

from tests.campaigns.drill.plant.campaign import Campaign
from tests.campaigns.drill.plant.rows import faults, peers
from tests.campaigns.drill.plant.rows.incidents import Incidents
from tests.campaigns.drill.plant.rows.month import Month
from tests.support.peers.required import require


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("seed", "covers"),
    [
        (5, {"outage", "verdict: complete"}),
        (8, {"gap: restore", "gap: crash", "gap: evicted", "gap: expired", "gap: refused"}),
    ],
)
def test_report_matches_what_the_receivers_got(tmp_path, seed, covers):
    assert covers <= run(Campaign(seed, tmp_path))


def run(campaign):
    try:
        campaign.run()
    finally:
        print(*campaign.story, sep="\n")
    return {name for name, count in campaign.seen.items() if count}


@pytest.mark.timeout(600)
def test_wrong_rows_cause_a_notice_and_the_steps_lead_back_to_ok(tmp_path):
    campaign = Incidents(4, tmp_path)
    campaign.faults = [faults.type_conflict, faults.gateway_down]
    notices = {"notice: dead_letters", "notice: gateway_was_down"}
    assert notices | {"the store is full of history", "missing rows"} <= run(campaign)


@pytest.mark.timeout(600)
def test_a_harmless_long_weekend_is_never_failing(tmp_path):
    assert {"summer time begins or ends", "harmless survey: ok"} <= run(Month(2, tmp_path, days=4))


@pytest.mark.timeout(3000)  # Telegraf may have to be built
def test_real_telegraf_and_influxdb_have_every_row_after_a_wrong_password(tmp_path):
    require(missing=peers.missing())
    campaign = Incidents(1, tmp_path, is_real=True)
    campaign.faults = [faults.password_changed]
    assert {"missing rows", "notice: output_failing"} <= run(campaign)
