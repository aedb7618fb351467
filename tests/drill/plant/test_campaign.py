"""A sample of the plant campaign. ``make drill`` runs 100 seeds."""

import pytest

from tests.drill.plant.campaign import Campaign


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("seed", "covers"),
    [
        (5, {"outage", "verdict: complete"}),
        (8, {"gap: restore", "gap: crash", "gap: evicted", "gap: expired", "gap: refused"}),
    ],
)
def test_report_matches_what_the_receivers_got(tmp_path, seed, covers):
    campaign = Campaign(seed, tmp_path)
    try:
        campaign.run()
    finally:
        print(*campaign.story, sep="\n")
    assert covers <= {name for name, count in campaign.seen.items() if count}
