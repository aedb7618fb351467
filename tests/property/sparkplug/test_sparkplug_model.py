"""Every receiver gets each value with the correct name and timestamp, or the gateway reports the missing values.

FOREBAY_SEEDS sets the number of seeds and FOREBAY_FIRST_SEED the first; the campaign runs 5,000.
"""

import os

import pytest

from tests.property.sparkplug.model.buffering import BufferingTwoTierWorld, BufferingWorld
from tests.property.sparkplug.model.faulty import DeathFirstWorld, GrowingWorld, TwinWorld
from tests.property.sparkplug.model.history import HistoryWorld
from tests.property.sparkplug.model.read_ahead import ReadAheadWorld
from tests.property.sparkplug.model.two_tiers import TwoTierWorld
from tests.property.sparkplug.model.values import TemplateWorld, ValuesWorld
from tests.property.sparkplug.model.world import World

pytestmark = [pytest.mark.both_builds, pytest.mark.slow]

FIRST = int(os.environ.get("FOREBAY_FIRST_SEED", "0"))
SEEDS = int(os.environ.get("FOREBAY_SEEDS", "70"))
BATCH = 50


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS, BATCH))
def test_receivers_record_the_true_history(first):
    for seed in range(first, min(first + BATCH, FIRST + SEEDS)):
        try:
            HistoryWorld(seed).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS // 10, BATCH))
def test_plant_with_stable_aliases_and_clocks_has_no_dead_letters(first):
    for seed in range(first, min(first + BATCH, FIRST + SEEDS // 10)):
        try:
            HistoryWorld(seed, ordinary=True, starts_early=True).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS // 5, BATCH))
def test_receivers_record_what_nodes_publish_before_their_first_births(first):
    """No clock is set: these backlogs often continue a birth's seq, and old values could then pass for live ones."""
    for seed in range(first, min(first + BATCH, FIRST + SEEDS // 5)):
        try:
            HistoryWorld(seed, starts_early=True, sets_clocks=False).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS // 3, BATCH))
def test_collector_of_values_gets_the_true_names(first):
    for seed in range(first, min(first + BATCH, FIRST + SEEDS // 3)):
        try:
            ValuesWorld(seed, ordinary=seed % 3 == 0).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS // 10, BATCH))
def test_second_gateway_gives_the_true_names(first):
    for seed in range(first, min(first + BATCH, FIRST + SEEDS // 10)):
        try:
            TwoTierWorld(seed).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS, BATCH))
def test_buffer_that_precedes_its_births_gets_the_true_names_in_one_session(first):
    for seed in range(first, min(first + BATCH, FIRST + SEEDS)):
        world = BufferingTwoTierWorld if seed % 7 == 0 else BufferingWorld
        try:
            world(seed, ordinary=seed % 3 == 0).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("world", [TwinWorld, DeathFirstWorld, GrowingWorld])
@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS // 10, BATCH))
def test_faulty_node_causes_no_wrong_name_and_no_second_rebirth_request(world, first):
    for seed in range(first, min(first + BATCH, FIRST + SEEDS // 10)):
        try:
            world(seed).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("seed", [130, 333])  # a restart, and a clock that was set back, before the first birth
def test_early_start_that_once_failed(seed):
    HistoryWorld(seed, starts_early=True).run()


@pytest.mark.fast
@pytest.mark.parametrize(
    "seed",
    [
        *(392, 1130, 2358, 4374),  # a backlog or a retransmission, and a clock that was set
        *(854, 2394, 2712, 4863),  # a device that returns with other aliases in a backlog
        *(945, 2566),  # births that were made offline
        1510,  # a crash right after a node was lost
        764,  # a slow replay of a backlog that outlasts more births than a later backlog could need
    ],
)
def test_rare_histories(seed):
    HistoryWorld(seed).run()


def test_an_undefined_alias_shows_that_an_unbroken_backlog_has_another_birth():
    ValuesWorld(1456).run()


def test_a_late_birth_names_no_older_message_whose_own_birth_is_forgotten():
    ValuesWorld(1241).run()


def test_waiting_retransmission_keeps_the_birth_from_before_a_restart():
    BufferingWorld(302, ordinary=False).run()


def test_republish_waits_for_a_birth_while_the_gateway_is_down():
    HistoryWorld(236, ordinary=True).run()


@pytest.mark.parametrize("seed", [17, 40])
def test_retransmissions_from_before_a_restart_and_rebirth_resolve_aliases(seed):
    World(seed, ordinary=True).run()


@pytest.mark.parametrize("seed", [147, 2744, 2902, 3918])
def test_republisher_needs_more_than_one_matching_seq_to_trust_a_sequence(seed):
    World(seed).run()


def test_retransmission_survives_a_restart_alias_change_and_clock_steps():
    World(516).run()


def test_reported_loss_window_survives_a_second_restart():
    World(1995).run()


@pytest.mark.parametrize("seed", [551, 1097])
def test_restarted_republish_refuses_a_backlog_whose_birth_never_arrived(seed):
    world = World(seed)
    world.run()
    assert world.refused["republish"]


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS // 5, BATCH))
def test_receivers_record_the_true_history_when_services_read_ahead_of_the_disk(first):
    for seed in range(first, min(first + BATCH, FIRST + SEEDS // 5)):
        try:
            ReadAheadWorld(seed).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS // 3, BATCH))
def test_members_of_templates_get_their_true_names(first):
    for seed in range(first, min(first + BATCH, FIRST + SEEDS // 3)):
        try:
            TemplateWorld(seed, ordinary=seed % 3 == 0).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
