"""No OPC UA value is lost unnoticed. ``make soak-inputs`` runs more seeds."""

import os

import pytest

from tests.support.peers.plc import Gopcua, gopcua
from tests.system.inputs.campaign import Campaign

SEEDS = os.environ.get("FOREBAY_INPUT_SEEDS")
pytestmark = pytest.mark.timeout(600)


def encrypted(server):
    return f"--trust {server.fingerprint()} --sampling 0"


@pytest.mark.parametrize("seed", range(int(SEEDS or 1)))
def test_values_are_missing_only_where_the_server_has_lost_them(plant, node_opcua, seed):
    server = node_opcua(count=200, period_ms=500)
    campaign = Campaign(plant, server, encrypted(server))
    campaign.draw(seed, 6 if SEEDS else 2)
    _, gaps = campaign.finish(200)
    assert all(any(first <= up and down <= last for down, up in campaign.server_down) for first, last in gaps)
    assert max(map(int, server.lines("sessions"))) == 1


def test_a_subscription_is_transferred_if_the_session_has_ended(plant, node_opcua):
    server = node_opcua(forgets_sessions=True)
    (plant.folder / "password").write_text("s3cret-word")
    campaign = Campaign(plant, server, f"{encrypted(server)} --user lab --password-file password")
    campaign.strike(["kill input"], 1)
    assert campaign.finish(3) == ([], [])
    assert "TransferSubscriptionsRequest" in server.lines("requests")


@pytest.mark.parametrize("history", [False, True])
@pytest.mark.parametrize("plan", [{"forgets_sessions": True, "refuses_transfer": True}, {"queue": 8}], ids=str)
def test_what_a_subscription_has_lost_comes_from_the_history_or_is_a_gap(plant, node_opcua, plan, history):
    server = node_opcua(history=history, **plan)
    campaign = Campaign(plant, server, f"{encrypted(server)} --interval 200ms")
    campaign.strike(["kill gateway"], 3)
    missing, gaps = campaign.finish(3)
    assert bool(missing) == bool(gaps) == (not history)


def test_a_server_without_queues_works_and_its_gaps_are_reported(plant):
    if why := gopcua()[1]:
        pytest.skip(why)
    server = plant.enter_context(Gopcua(plant.folder / "opcua"))
    campaign = Campaign(plant, server, "--security none --interval 100ms")
    assert plant.json("report")["gaps"] == []
    for faults in (["kill gateway"], ["cut link"], ["kill server"]):
        campaign.strike(faults, 1.5)
    missing, _ = campaign.finish(1)
    assert missing
