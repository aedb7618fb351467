"""What the page of problems does not show of a row. The doctor's tests provoke each row."""

import re

import pytest

from gateway.common.problems.catalogue import GAP, INPUT_OFFLINE, INPUT_SILENT, NOTHING_LOST, PROBLEMS, from_row


@pytest.mark.parametrize(
    ("loss", "names"),
    [
        (
            "always",
            "duplicate_client_id duplicate_node_id subscription_missing subscription_refused collector_missing "
            "collector_max_packet session_user_removed read_only store_fails",
        ),
        (
            "collector_away",
            "publish_qos0 sparkplug_not_raised subscription_qos0 collector_wrong_user collector_clean_session "
            "collector_clean_start collector_no_expiry collector_random_id group_not_persistent drain_slow "
            "sparkplug_host_unbuffered",
        ),
    ],
)
def test_problems_that_leave_a_flow_unbuffered(loss, names):
    assert [name for name in names.split() if loss not in PROBLEMS[name].diagnosis.loses] == []


def test_commands_quote_their_subject():
    for problem in PROBLEMS.values():
        assert "{subject}" not in "".join(re.findall("`.*?`", problem.step)), problem.name


@pytest.mark.parametrize(("name", "subject"), [("source_uncollected", "oven"), ("input_uncollected", "input:oven")])
def test_a_machine_that_is_gone_is_retired_as_a_whole(name, subject):
    assert PROBLEMS[name].found(subject, name="oven", topic="a").step.endswith("gone: forebay source retire oven")


def test_stored_problem_is_read_back_as_far_as_this_release_knows_it():
    found = INPUT_SILENT.found("input:a", name="a", silence="1 min", since="noon")
    assert from_row(found.as_row()) == found
    assert from_row({"alarm": "gap", "subject": "a", "text": "b"})[:4] == (GAP, "a", "b", "forebay doctor")
    assert from_row({"alarm": "later", "problem": "later"}) is None


@pytest.mark.parametrize(
    ("name", "remedy"),
    [
        ("output_upkeep", "`forebay output show {arg} --sql`"),
        ("nothing_collected", "`forebay collector add "),
        ("subscriber_discards_queue", "adding it as a destination"),
    ],
)
def test_step_names_its_remedy(name, remedy):
    assert remedy in PROBLEMS[name].step


def test_a_cause_stays_apart_from_its_headline():
    found = INPUT_OFFLINE.found("kiln: down", state="offline", cause="down")
    headline = "the source kiln: down is offline, so no values are read"
    assert (found.headline, found.detail, found.text) == (headline, "down", f"{headline}: down")
    assert from_row(found.as_row()) == found
    assert INPUT_OFFLINE.found("kiln: down", state="offline", cause="").text == headline


def test_a_problem_that_only_delays_says_so():
    assert [name for name, row in PROBLEMS.items() if row.only_delays != (NOTHING_LOST in row.message)] == []
