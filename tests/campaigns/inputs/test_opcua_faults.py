"""No OPC UA value is lost unnoticed. ``make campaign NAME=soak-inputs`` runs more seeds."""

import os

import pytest

from tests.campaigns.inputs import worlds
from tests.campaigns.inputs.campaign import Campaign
from tests.campaigns.inputs.worlds import World
from tests.support.peers.plc import Gopcua, Milo, NodeOpcua, Open62541
from tests.support.peers.required import require

SEEDS = os.environ.get("FOREBAY_INPUT_SEEDS")
pytestmark = pytest.mark.timeout(600)


def encrypted(server):
    return f"--trust {server.fingerprint()} --sampling 0"


def overlaps(gap, periods):
    return any(gap[0] <= end and start <= gap[1] for start, end in periods)


def start_campaign(plant, world):
    require(missing=world.server.missing())
    print(world)
    server = plant.enter_context(world.make_server(plant.folder / "opcua"))
    options = encrypted(server) if hasattr(server, "fingerprint") else "--security none --sampling 0"
    if world.server is Gopcua:
        options = "--security none --interval 100ms"
    if world.time_error:  # the campaign compares exact times
        options += " --own-times"
    timeout_s = 10 if world.server is Milo else 2  # a JVM's first handshake takes seconds
    return Campaign(plant, server, options, world.tags(plant.folder), world.time_error, timeout_s)


def check_gaps(campaign, world):
    _, gaps = campaign.finish(world.count)
    excuses = campaign.server_down if world.has_long_queues else campaign.strikes
    assert [gap for gap in gaps if not overlaps(gap, excuses)] == []


@pytest.mark.parametrize("seed", range(int(SEEDS or 1)))
def test_values_are_missing_only_where_the_server_has_lost_them(plant, seed):
    world = worlds.draw(seed)
    campaign = start_campaign(plant, world)
    campaign.draw(seed, 4 if SEEDS else 2)
    if "moving namespace" in world.habits and not campaign.server_down:
        campaign.strike(["kill server"], 0)
    check_gaps(campaign, world)
    if world.server is NodeOpcua:
        assert max(map(int, campaign.server.lines("sessions"))) == 1


@pytest.mark.parametrize(
    "world",
    [
        World(Milo, 20, clock="frozen source", habits=("moving namespace", "few operations")),
        World(Open62541, 20, clock="unset", habits=("moving namespace", "short queues", "short channels")),
    ],
    ids=["milo", "open62541"],
)
def test_a_server_with_bad_habits_survives_a_restart_of_either_side(plant, world):
    campaign = start_campaign(plant, world)
    campaign.strike(["kill gateway"], 3)
    campaign.strike(["kill server"], 0)
    check_gaps(campaign, world)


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


def test_outage_beyond_the_default_queue_of_open62541_is_a_gap(plant):
    require(missing=Open62541.missing())
    server = plant.enter_context(Open62541(plant.folder / "opcua", period_ms=50, queue=100))  # five seconds
    campaign = Campaign(plant, server, "--security none --sampling 0")
    campaign.strike(["kill gateway"], 12)
    missing, gaps = campaign.finish(3)
    assert missing and gaps


def test_a_server_without_queues_works_and_its_gaps_are_reported(plant):
    require(missing=Gopcua.missing())
    server = plant.enter_context(Gopcua(plant.folder / "opcua"))
    campaign = Campaign(plant, server, "--security none --interval 100ms")
    # The campaign's set-up has restarted the input, which is a true gap with this server.
    assert [gap for gap in plant.json("report")["gaps"] if gap["from"] >= campaign.begin] == []
    for faults in (["kill gateway"], ["cut link"], ["kill server"]):
        campaign.strike(faults, 1.5)
    missing, _ = campaign.finish(1)
    assert missing
