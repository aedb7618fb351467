"""Maps each failure between a node and its subscribers to the tests that cover it."""

import re
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
INGEST, REBIRTHS = "unit/gateway/core/sparkplug/test_ingest.py", "unit/gateway/services/nodes/test_rebirths.py"
HOST_STATE, SYSTEM = "unit/gateway/services/nodes/test_host_state.py", "system/sparkplug/test_sparkplug_restart.py"
VIEW = "unit/sparkplug/_host/test_node_view.py"
SEQUENCE, NODE = (f"unit/sparkplug/test_{name}.py" for name in ("sequence", "node"))
HOST, STATE, BUDGET = (f"unit/sparkplug/test_{name}.py" for name in ("host", "state", "rebirth"))

RULES: dict[str, list[tuple[str, str]]] = {
    "data before the birth waits for it, in its own session": [
        (INGEST, "old_seq_before_the_birth_as_mqtt_js_sends_it"),
        (REBIRTHS, "data_before_a_birth_waits_a_moment_for_it"),
        (REBIRTHS, "data_without_a_birth_is_asked_for_one_with_growing_pauses"),
        (SYSTEM, "alias_only_data_after_a_kill"),
        (VIEW, "data_before_the_birth_waits_for_it"),
        (VIEW, "data_of_the_last_session_that_comes_before_the_new_birth_is_history"),
    ],
    "an old seq after NBIRTH is no gap but late": [
        (INGEST, "an_old_seq_after_a_new_birth_is_late_and_no_gap"),
        (VIEW, "data_from_before_the_birth_is_history_with_its_old_names"),
        (SEQUENCE, "messages_from_before_the_birth_are_late_and_open_no_gap"),
    ],
    "the same seq and bytes at QoS 1 is dropped": [
        (INGEST, "duplicate_is_acknowledged_but_not_delivered"),
        (INGEST, "duplicate_across_a_reconnect_with_the_next_seq"),
        (INGEST, "duplicate_is_acknowledged_after_the_original"),
        (VIEW, "duplicate_is_dropped_and_other_bytes_are_not"),
        (SEQUENCE, "duplicate_is_dropped_wherever_its_original_is"),
    ],
    "the same seq with other bytes is a message of its own": [
        (INGEST, "the_same_seq_with_other_bytes_is_another_message"),
        (INGEST, "same_bytes_in_order_are_not_a_duplicate"),
        (SEQUENCE, "same_seq_with_other_bytes_is_not_a_duplicate"),
    ],
    "a gap of more than 256 is told by time": [
        (REBIRTHS, "a_gap_longer_than_the_counter_is_told_by_time"),
        (SEQUENCE, "a_long_gap_is_believed_when_time_says_so"),
        (SEQUENCE, "a_replay_of_256_messages_ago_is_known_by_its_time"),
    ],
    "an NDEATH of another bdSeq is ignored": [
        (INGEST, "a_death_of_another_session_is_stale"),
        (REBIRTHS, "a_stale_death_asks_for_nothing_but_a_birth_in_doubt_does"),
        (VIEW, "a_death_of_another_session_is_ignored_and_the_node_shows_that_it_lives"),
    ],
    "an NBIRTH with the bdSeq of the last NDEATH is doubted and asked for": [
        (INGEST, "a_birth_with_the_bd_seq_of_the_death_is_in_doubt"),
        (REBIRTHS, "a_birth_in_doubt_is_asked_for_again"),
        (VIEW, "a_birth_that_its_death_overtook_is_not_believed"),
        (VIEW, "a_birth_after_its_own_death_is_believed_when_it_answers_a_request"),
    ],
    "a replayed birth never takes the place of a newer one": [
        (INGEST, "an_old_birth_never_takes_the_place_of_a_newer_one"),
        (VIEW, "an_older_birth_never_replaces_a_newer_one"),
        (HOST, "a_retained_birth_is_not_believed"),
    ],
    "commands expire and are not replayed": [
        ("conformance/test_sparkplug.py", "expired_commands_are_not_delivered"),
        (NODE, "commands_of_another_time_or_for_others_are_not_carried_out"),
    ],
    "a stale STATE is told by its time, and contradicted by its host": [
        (HOST_STATE, "stale_state_from_before_a_crash_is_replaced"),
        (HOST_STATE, "clients_cannot_publish_the_state"),
        (HOST, "false_offline_state_is_corrected"),
        (STATE, "state_follows_one_that_is_not_newer"),
        (NODE, "a_valid_offline_of_the_primary_host_ends_the_session"),
    ],
    "a STATE of 2.2 has no time and counts in its session alone": [
        (HOST_STATE, "legacy_state_has_no_timestamp"),
        (NODE, "a_legacy_state_counts_in_the_session_in_which_it_comes"),
    ],
    "rebirths have a pause for each node and a budget for all": [
        (REBIRTHS, "the_budget_of_all_nodes_bounds_a_storm"),
        (REBIRTHS, "node_with_endless_gaps_is_backed_off"),
        (BUDGET, "a_node_is_asked_at_once_and_then_with_growing_pauses"),
        (BUDGET, "all_together_stay_within_the_budget_and_nobody_is_passed_over"),
        (BUDGET, "no_order_of_events_exceeds_budget_or_pause"),
        ("drill/test_drill.py", "a_collector_away_for_ten_hours_loses_nothing_that_was_ingested"),
    ],
}


@pytest.mark.parametrize("rule", RULES)
def test_each_rule_has_its_tests(rule: str) -> None:
    for file, name in RULES[rule]:
        there = re.findall(r"^ *(?:async )?def (\w+)", (TESTS / file).read_text(), re.MULTILINE)
        assert f"test_{name}" in there, file
