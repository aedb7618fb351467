"""No period is complete with a wrong figure, none changes later, and few are incomplete without need.

PRESENCE_SEEDS=1000 runs more seeds. tests/system/outputs/test_presence.py plays the same plant with real processes.
"""

import os

from tests.support.presence.memory_gateway import MemoryGateway
from tests.support.presence.model import play

CHANCE_PACE = 637  # a seed in which a door seems to have a pace when the gateway stops
SEEDS = {*range(int(os.environ.get("PRESENCE_SEEDS", "3"))), CHANCE_PACE}


def test_complete_periods_are_right_and_knowable_periods_are_complete(subtests):
    complete = knowable = 0
    for seed in SEEDS:
        with subtests.test(seed=seed):
            counts = play(seed, MemoryGateway()).judge()
            complete, knowable = complete + counts[0], knowable + counts[1]
    print(f"{complete} of {knowable} knowable periods are complete")
    assert complete >= 0.95 * knowable > 30 * len(SEEDS)
