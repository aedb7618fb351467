"""A message is acknowledged only when it is stored, and refused only while others are accepted."""

import pytest

from gateway.connectors.outputs import delivery, writer
from gateway.connectors.outputs.database import (
    LOCKED,
    RefusedValuesError,
    TooLargeError,
    UnavailableError,
    UnreachableError,
)
from gateway.mqtt.packets import Publish
from tests.support.peers.memory_output import output as output


@pytest.fixture
def rig(output):
    return output.broker, output.database, output.wait


def test_an_outage_keeps_the_message_and_names_the_reason(rig):
    broker, database, wait = rig
    database.outage = "the disk is full"
    broker.deliver(*"abcdefgh")
    broker.deliver()
    wait()
    assert (broker.acknowledged, broker.refused, broker.writing["error"]) == ([2], {}, "the disk is full")
    database.outage = ""
    wait()
    assert (broker.acknowledged, database.writes) == ([2, 1], [8])
    assert broker.writing == {"state": "connected", "error": None, "values": 8}


def test_a_live_value_is_written_at_once(output):
    output.store("a")
    for number in range(2, 600):
        output.broker.deliver("a")
        output.wait(0.003)
        assert output.broker.acknowledged[-1] == number
        output.wait(0.03)


def test_refused_values_are_found_and_the_rest_is_stored(rig):
    broker, database, wait = rig
    for names in (["a"], ["b", "bad", "c"], ["d"], ["bad", "bad"]):
        broker.deliver(*names)
    wait()
    assert sorted(broker.acknowledged) == [1, 3]
    assert broker.refused == {2: "no bad ('bad')", 4: "no bad ('bad' and 1 more)"}
    assert database.names == set("abcd")
    assert broker.writing == {"state": "connected", "error": None, "values": 4}


def test_nothing_is_given_up_while_everything_is_refused(rig):
    broker, database, wait = rig
    broker.deliver("bad")
    broker.deliver("bad")
    wait(60)
    assert (broker.acknowledged, broker.refused) == ([], {})
    assert broker.writing["error"] == "it refuses the values: no bad ('bad')"
    assert len(database.writes) < 20
    database.refuses = ()
    wait()
    assert (len(broker.acknowledged), broker.refused, broker.writing["state"]) == (2, {}, "connected")


def test_values_that_are_too_old_are_given_up_at_once_and_cheaply(rig):
    broker, database, wait = rig
    for _ in range(100):
        broker.deliver("old", age_ms=10**9)
        broker.deliver("a")
    wait()
    assert broker.refused == dict.fromkeys(range(1, 200, 2), "no old ('old')")
    assert database.writes == [200, 100, 100]


def test_a_long_search_lets_live_values_pass_and_still_stores_every_good_one(rig):
    broker, database, wait = rig
    database.refuses = tuple(f"t{number:03}" for number in range(0, 300, 2))
    for first in range(0, 300, 100):
        broker.deliver(*(f"t{number:03}" for number in range(first, first + 100)))
    wait(0.2)
    broker.deliver("live")
    wait(0.02)
    assert (broker.acknowledged, len(broker.refused) < 3) == ([4], True)
    wait(60)
    assert (len(database.rows), sorted(broker.refused)) == (151, [1, 2, 3])


@pytest.mark.parametrize("refuses_all", [False, True])
def test_a_refused_burst_frees_the_window_if_the_server_takes_other_values(output, refuses_all):
    output.store("a")
    output.database.refuses = ("bad", "a") if refuses_all else ("bad",)
    for _ in range(100):
        output.broker.deliver(*["bad"] * 100)
    output.wait()
    assert len(output.broker.refused) == (0 if refuses_all else 100)


@pytest.mark.parametrize("refuses_all", [False, True])
def test_a_good_value_that_overtakes_a_refused_message_frees_it_if_the_server_still_takes_values(output, refuses_all):
    output.store("a")
    output.database.refuses = ("bad", "wrong", "void")
    output.broker.deliver(*output.database.refuses * 2)
    output.wait(0.001)
    output.broker.deliver("a")
    output.wait(0.005)
    assert (output.broker.acknowledged, output.broker.writing["error"]) == ([1, 3], None)
    if refuses_all:
        output.database.refuses += ("a",)
    output.wait()
    assert list(output.broker.refused) == ([] if refuses_all else [2])


@pytest.mark.parametrize("error", [TooLargeError, UnavailableError])
def test_a_failing_batch_shrinks_and_the_size_is_remembered(rig, error):
    broker, database, wait = rig

    def limit(points, _):
        if len(points) > 50:
            raise error("too slow")

    database.on_write = limit
    for round in range(1, 5):
        database.writes.clear()
        broker.deliver(*map(str, range(1000)))
        wait()
        assert len(database.rows) == 1000 * round
    assert max(database.writes) <= 50


def test_live_values_pass_a_resend_that_is_stuck(output):
    def lock_old_rows(_, is_resent):
        if is_resent:
            raise TooLargeError("locked")

    output.database.on_write = lock_old_rows
    output.store("a", "b", "c", copy_of=1)
    output.store("d", "e")
    assert output.broker.acknowledged == [4, 5]
    output.database.on_write = lambda *_: None
    output.wait()
    assert output.database.names == set("abcde")


@pytest.mark.parametrize("is_restored", [False, True])
def test_live_values_pass_those_of_a_locked_partition_which_are_never_given_up(output, is_restored):
    def lock(points, _):
        if named := {at: LOCKED for at, point in enumerate(points) if b"late" in point}:
            raise RefusedValuesError(LOCKED, named=named, locked=named)

    output.store("a")
    dump = output.database.dump()
    output.database.on_write = lock
    output.broker.deliver("b", "late")
    output.store("c", "d", "e")
    assert (output.broker.acknowledged, output.broker.writing["error"]) == ([1, 3, 4, 5], LOCKED)
    if is_restored:
        output.database.restore(dump)
    output.wait(60)
    assert len(output.database.writes) < 40
    output.database.on_write = lambda *_: None
    output.wait()
    assert (output.broker.acknowledged[-1], output.broker.refused, output.broker.writing["error"]) == (2, {}, None)
    assert {"b", "late"} <= output.database.names


def test_a_batch_whose_first_part_is_lost_is_written_again(output):
    output.store("a")
    database, dump = output.database, output.database.dump()

    def fail_over_midway(points, _):
        if len(points) > 2:
            raise TooLargeError("too slow")
        if "b" in database.names and not output.broker.losses:
            database.restore(dump)
            raise UnreachableError("closed")

    database.on_write = fail_over_midway
    output.broker.deliver(*"bcdefghi")
    output.wait()
    assert (database.names, output.broker.writing["values"]) == (set("abcdefghi"), 9)


def pause_after(error, attempt, outage_s):
    return writer._pause_s(error, attempt, outage_s)


@pytest.mark.parametrize(
    ("attempt", "outage_s", "pause_s"), [(1, 0, 0.25), (2, 0.25, 0.5), (6, 4, 1), (40, 60, 6), (99, 600, 10)]
)
def test_while_no_server_is_reached_a_pause_is_a_tenth_of_the_outage_within_limits(attempt, outage_s, pause_s):
    assert pause_after(UnreachableError("refused"), attempt, outage_s) == pause_s


@pytest.mark.parametrize(
    ("attempt", "retry_after_s", "pause_s"), [(1, 0, 0.25), (6, 0, 8), (7, 1, 10), (1, 60, 60), (1, 86_400, 300)]
)
def test_a_server_that_answers_gets_the_full_backoff_or_the_pause_that_it_asks_for(attempt, retry_after_s, pause_s):
    assert pause_after(UnavailableError("no", retry_after_s=retry_after_s), attempt, 4) == pause_s


@pytest.mark.parametrize("names", [("old", "bad"), ("bad", "old")])
def test_a_value_that_is_too_old_does_not_take_a_retryable_one_with_it(rig, names):
    broker, database, wait = rig
    broker.deliver(*names)
    wait()
    assert broker.refused == {}
    database.refuses = ("old",)
    wait()
    assert (database.names, broker.refused) == ({"bad"}, {1: "no old ('old')"})


def test_a_message_that_is_no_line_protocol_is_a_dead_letter(rig):
    broker, database, wait = rig
    broker.sent.append(1)
    broker.queue.put_nowait(Publish(b"21.5", b"t", 0, 0, 1, 1, False, False))
    wait()
    assert broker.refused == {1: "the message was not converted to values"}
    assert broker.acknowledged == database.writes == []


def test_no_message_is_taken_while_too_many_refused_ones_are_held(output, monkeypatch):
    monkeypatch.setattr(delivery, "HELD_BYTES_MAX", 10)
    output.store("bad", "bad", "bad", "a")
    assert output.database.names == set()
    output.database.refuses = ()
    output.wait()
    assert sorted(output.broker.acknowledged) == [1, 2, 3, 4]


@pytest.mark.parametrize(
    ("is_repairing", "copy_of", "is_refused"), [(True, 1, False), (True, 0, True), (False, 1, True)]
)
def test_only_a_repair_may_drop_values_beyond_the_retention(output, is_repairing, copy_of, is_refused):
    output.broker.losses = [(0, True)] * is_repairing
    output.store("a")
    output.store("old", copy_of=copy_of)
    assert (2 in output.broker.refused, 2 in output.broker.acknowledged) == (is_refused, not is_refused)


@pytest.mark.parametrize("is_repairing", [False, True])
def test_a_refused_copy_does_not_keep_a_repair_from_ending(output, is_repairing):
    output.broker.losses = [(0, True)] * is_repairing
    output.store("a")
    output.store("bad", copy_of=1)
    assert bool(output.broker.refused) == is_repairing


def test_each_refused_live_value_waits_until_a_later_live_one_is_stored(output):
    for given_up in range(2):
        output.store("bad")
        output.store("a", copy_of=1)
        assert len(output.broker.refused) == given_up
        output.store("b")
    assert list(output.broker.refused) == [1, 4]


def test_a_resent_message_also_waits_for_the_brokers_commit(output):
    output.broker.commits = []
    output.store("a", copy_of=1)
    assert (len(output.broker.commits), output.database.writes) == (1, [])
