"""A sample of the seeded uplink scenarios; ``make campaign NAME=soak-uplinks`` runs them all."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.property.uplinks import reverts
from tests.property.uplinks.outage import outage_in_memory
from tests.property.uplinks.run import against_mosquitto, in_memory
from tests.property.uplinks.scenario import Mishap, Scenario

pytestmark = pytest.mark.both_builds

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.slow if seed % 10 else ()) for seed in range(40)]
)
def test_uplink_scenarios_pass_in_memory(seed: int) -> None:
    in_memory(seed)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(12), 31, 590, 910])  # 31 needs the pace; the last two kill at QoS 2
def test_backlog_reaches_a_slow_or_late_subscriber(seed: int) -> None:
    outage_in_memory(seed)


def test_uplink_survives_a_kill_with_many_open_publisher_handshakes() -> None:
    in_memory(608)


def test_a_repeated_pubrel_ends_the_alarm() -> None:
    in_memory(1431)


@pytest.mark.parametrize("version", ["5", "3.1.1"])
@pytest.mark.parametrize("topology", ["one broker", "balancer"])
@pytest.mark.parametrize("between", ["nothing", "kill"])
def test_uplink_survives_connection_cuts_after_a_lost_connack(topology: str, version: str, between: str) -> None:
    """A single broker gets each message once. Behind a load balancer, where the session may not be found, no message is
    lost.
    """
    scenario = Scenario(0, (topology,))
    scenario.version, scenario.qos, scenario.heartbeat_s = version, 2, 2
    scenario.out, scenario.into, scenario.clean = True, False, False
    scenario.mishaps = [
        Mishap("cut", 1, 1, (0,), "CONNACK", 0),
        Mishap(between, 3, 1, (0,), "", 0),
        Mishap("cut", 5, 3, (0,), "PUBREL", 1),
    ]
    in_memory(0, scenario)


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_uplink_scenario_passes_against_mosquitto() -> None:
    against_mosquitto(1)


@pytest.mark.slow
@pytest.mark.parametrize("name", reverts.REVERTS)
def test_the_scenarios_catch_a_reverted_fix(name: str) -> None:
    command = [sys.executable, "-m", reverts.__name__, name]
    env = os.environ | {"PYTHONPATH": str(ROOT)}
    result = subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith("caught by seed")
