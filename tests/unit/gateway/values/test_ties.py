"""Single decisions of the rule for ties, and the limits of its memory. tests/property/rows has whole devices."""

import json
from itertools import islice

import pytest

from gateway.common.base.value_options import DEFAULTS
from gateway.values.conversion import Conversion
from gateway.values.forms import ExactPoints, prepare_points, series_of
from gateway.values.model import GOOD, STEP_WORK, Value
from gateway.values.reader import read
from gateway.values.ties import memory, undecided
from gateway.values.ties.carried import UNDECIDED, pack_ties, unpack_ties
from gateway.values.ties.recent import SEARCHED_MAX
from gateway.values.ties.reservations import BLOCK, Reservations, digest_of
from gateway.values.ties.rule import SPARE_FIRST
from gateway.values.ties.undecided import DeliveryCounter
from tests.support.core.patching import patches_core
from tests.support.tie_rig import TieRig

T = 1_767_225_600_000


def values_of(second, **tags):
    return [Value(name, value, T + 1000 * second, GOOD, "") for name, value in tags.items()]


def play(rig, script, **how):
    """A word is a message with a second and a state, such as 1a. They arrive a second apart. Return the ties."""
    return [
        rig.decide(values_of(int(word[:-1]), state=word[-1]), T + 1000 * rig.offset, **how)[0]
        for word in script.split()
    ]


@pytest.mark.parametrize(
    ("script", "ties", "possible_doubles"),
    [
        ("1a 2a 3b", [0, 0, 0], 0),
        ("1a 1a 1b 1b 1a", [0, 0, 1, 1, 2], 0),
        ("1a 1b 2c 2d 1a 1b 2c 2d 2c", [0, 1, 0, 1, 0, 1, 0, 1, 2], 0),  # a replay, and a value that returns
        ("5a 1b 1c 6a 2b", [0, 0, 1, 0, 0], 0),  # a backlog
        ("1a 1b 2a 1c 1d", [0, 1, 0, 2, 3], 2),  # a clock that was set back
    ],
)
def test_a_repeat_gets_the_tie_of_its_original_and_any_other_reading_the_next(script, ties, possible_doubles):
    rig = TieRig()
    assert (play(rig, script), rig.possible_doubles) == (ties, possible_doubles)


def test_a_retransmission_repeats_any_reading_of_its_time():
    rig = TieRig()
    play(rig, "1a 1b 1c")
    assert play(rig, "1b 1c 1d", is_dup=True) == [1, 2, 3]


def test_an_unchanged_value_gets_the_tie_of_its_message():
    rig = TieRig()
    assert [rig.decide(values_of(1, part=part, ok=1), T) for part in range(3)] == [[0, 0], [1, 1], [2, 2]]


def test_messages_with_one_tag_each_keep_the_tie_0_also_when_they_are_late():
    rig = TieRig()
    for second in (5, 1, 2):
        assert [rig.decide(values_of(second, **{tag: 1}), T) for tag in "abc"] == [[0]] * 3


def test_a_long_text_is_compared_but_not_kept():
    rig = TieRig()
    for second, letter, tie in [(1, "a", 0), (2, "a", 0), (2, "a", 0), (2, "b", 1)]:
        assert rig.decide(values_of(second, log=letter * 5000), T) == [tie]
        assert rig.memory.sources["press"].steady is None


def test_undated_readings_are_never_repeats_and_cost_no_commit():
    rig = TieRig(readings_max=8)

    def pulse(second):
        (value,) = values_of(second, pulse=1)
        value.from_device = False
        return rig.decide([value], value.time)[0]

    assert [pulse(0), pulse(0)] == [0, 1]
    assert not any(pulse(second) for second in range(1, 30))
    assert min(pulse(1), pulse(2), pulse(20)) > 0, "the gateway's own clock was set back"
    assert (rig.commits, rig.possible_doubles) == (0, 0)


def test_a_historical_value_under_a_forgotten_time_is_a_replay():
    rig = TieRig(readings_max=8)
    play(rig, " ".join(f"{second}a" for second in range(30)))
    values = values_of(1, state="a")
    values[0].historical = True
    assert (rig.decide(values, T), rig.possible_doubles) == ([0], 0)


def test_a_stopped_clock_commits_once_for_each_block_and_counts_on_after_each_crash():
    rig = TieRig(readings_max=100)
    ties = play(rig, "1a 1b 2a") + play(rig, "2b 2a " * BLOCK)
    assert (ties[-1], rig.commits) == (2 * BLOCK, 2)
    for _ in range(3):
        rig.crash(T + 60_000)
        ties += play(rig, "2b 2a")
    assert ties[2:] == sorted(set(ties[2:])) and ties[-1] < 6 * BLOCK


def test_a_clock_that_has_stopped_lately_counts_on_from_its_spare_tie_after_a_second_crash():
    rig = TieRig()
    play(rig, "1a 1b 2a 2b")
    rig.crash(T)
    (spare,) = play(rig, "2a")
    rig.crash(T)
    rig.offset = 0
    assert SPARE_FIRST <= spare < play(rig, "2b")[0]


def test_a_normal_restart_does_not_forget_the_crash_before_it():
    rig = TieRig()
    play(rig, "1a 2a")
    rig.crash(T + 3000)
    rig.restart(T + 60_000)
    assert [tie >= SPARE_FIRST for tie in play(rig, "2b 10a")] == [True, False]


def test_a_return_to_a_time_with_too_many_readings_to_search_gets_a_spare_tie():
    rig = TieRig()
    play(rig, "1a 2a")
    for count in range(SEARCHED_MAX):
        rig.decide(values_of(1, other=count), T)
    assert play(rig, "1c")[0] >= SPARE_FIRST


@patches_core
def test_recent_readings_are_bounded_in_all_and_for_one_source(monkeypatch):
    monkeypatch.setattr(memory, "SOURCE_READINGS_MAX", 60)
    rig = TieRig(readings_max=100)
    for sources in (1, 10):
        for second in range(200):
            for source in range(sources):
                rig.decide(values_of(1000 * sources + second, a=1), T, topic=str(source))
                assert rig.memory.reading_count <= 100 and rig.memory.sources["0"].recent.count <= 60
    assert rig.memory.reading_count == sum(source.recent.count for source in rig.memory.sources.values())


def test_silent_sources_are_forgotten_first_and_their_rows_are_not_replaced():
    rig = TieRig(offset=200, series_max=20)
    play(rig, "1a 1b", topic="silent")
    for number in range(100):
        assert play(rig, f"{number + 5}a {number + 5}b", topic=f"passing/{number}") == [0, 1]
        assert play(rig, f"{number + 5}a") == [0]
    assert rig.memory.size <= 22 and "silent" not in rig.memory.sources
    assert play(rig, "1c", topic="silent")[0] > 1


def test_reservations_are_bounded_in_the_store_too():
    rig = TieRig(series_max=20)
    for number in range(50):
        play(rig, "1a 1b", topic=str(number))
    assert len(rig.rows) == len(rig.memory.reservations.by_digest) == 20


def test_the_rows_of_0_6_0_become_one_row_for_each_series_and_damaged_lines_are_skipped():
    digest = digest_of(series_of("press", "state"))
    stored = {
        "numbered 9": f"{digest} {T} 20 0 7\n{digest} {T} 30 1 8\nrubbish".encode(),
        "numbered 10": f"{digest} {T + 1000} 50 4 9\n1 2 3".encode(),
        "other": b"1 2 3 4 5",
    }
    reservations = Reservations(10)
    reservations.load(stored.items())
    own_row = {f"numbered {digest}": f"{digest} {T + 1000} 50 4 0".encode()}
    assert reservations.take_unsaved() == own_row | {"numbered 9": None, "numbered 10": None}

    rig = TieRig()
    rig.rows = own_row
    rig.crash(T)
    assert rig.memory.reservations.unsaved == {}
    assert play(rig, "1a") == [5]


def count(counter, offset, second, stream="db", **tags):
    values = values_of(second, **tags)
    prepare_points("press", values)
    ties = [0] * len(values)
    list(counter.count(stream, offset, values, ties))
    return ties


def test_the_counter_at_delivery_keeps_a_message_together_and_gives_a_redelivery_the_same_ties():
    counter = DeliveryCounter()
    log = {1: (1, 10), 2: (1, 11), 3: (1, 11), 4: (1, 10), 5: (2, 10), 6: (2, 12)}
    ties = {1: 0, 2: 1, 3: 1, 4: 2, 5: 0, 6: 1}
    for stream, offsets in [("db", (1, 2, 3, 1, 2, 3, 4, 5, 4, 5, 6)), ("other", log)]:
        for offset in offsets:
            second, part = log[offset]
            assert count(counter, offset, second, stream, part=part, ok=1) == [ties[offset]] * 2


@patches_core
def test_the_counter_at_delivery_is_bounded_and_keeps_what_is_in_use(monkeypatch):
    monkeypatch.setattr(undecided, "SERIES_MAX", 10)
    monkeypatch.setattr(undecided, "REMEMBERED_MAX", 10)
    counter = DeliveryCounter()
    for number in range(100):
        assert count(counter, number + 1, 1, part=number, **{f"tag{number}": 1}) == [number] * 2
    assert len(counter._last) + len(counter._older_last) <= 12
    assert len(counter._given) + len(counter._older_given) <= 12


def test_carried_ties_apply_only_to_the_values_for_which_they_were_decided():
    values = values_of(1, a=1, b=2, c=3, d=4)
    text = pack_ties(values, [0, 3, 3, 3])
    assert text.split()[1:] == [b"0", b"3x3"]
    assert unpack_ties(values, text) == [0, 3, 3, 3]
    assert unpack_ties(values_of(2, a=1, b=2, c=3, d=4), text) is None
    assert unpack_ties(values, UNDECIDED) is None
    for wrong in (b"", b"0", b"0x999999999", b"-1x4", b"0x3 x", b"9" * 5000):
        assert unpack_ties(values, text[:9] + wrong) is None


def test_carried_ties_outlast_a_correction_of_the_arrival_time():
    (value,) = values_of(1, a=1)
    value.from_device = False
    text = pack_ties([value], [3])
    value.time += 5000
    assert unpack_ties([value], text) == [3]


def test_the_millionth_tie_goes_on_in_the_next_millisecond():
    values = values_of(0, a=1)
    points = ExactPoints(pack_ties(values, [1_000_002]), False, DeliveryCounter(), "db", 1)
    points.begin("press", values)
    assert int(points.lines("press", values).split()[-1]) == (T + 1) * 10**6 + 2


def send_tags(rig, second, numbers, value=1):
    return rig.decide(values_of(second, **{f"tag{number}": value for number in numbers}), T + 100_000)[0]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("per_message", [7, 50])
def test_parts_of_a_late_scan_of_many_tags_keep_the_tie_0(per_message, restarts):
    rig, tags = TieRig(), range(130)
    send_tags(rig, 100, tags)
    for second in (1, 2):
        for first in tags[::per_message]:
            assert send_tags(rig, second, tags[first : first + per_message]) == 0
            if restarts:
                rig.restart(T + 100_000)
    assert rig.possible_doubles == 0
    assert [send_tags(rig, 1, [number], value=2) for number in (3, 65, 127)] == [1, 1, 1]


def test_forgotten_member_lists_cost_a_tie_but_replace_no_row():
    rig = TieRig(list_bytes_max=1000)
    send_tags(rig, 100, range(200))
    for second in range(1, 30):
        assert send_tags(rig, second, [70, 100 + second]) == 0
    assert len(rig.memory.member_lists.by_id) == 3
    assert send_tags(rig, 1, [70], value=2) == 1
    assert send_tags(rig, 29, [70 + 62]) == 0


@pytest.mark.parametrize(("interval_ms", "possible_doubles"), [(10_000, 1), (7000, 15)], ids=["live", "slow replay"])
def test_after_a_crash_live_readings_of_a_clock_that_is_behind_are_no_possible_doubles(interval_ms, possible_doubles):
    rig, crashed_at = TieRig(), T + 3_600_000
    rig.crash(crashed_at)
    for number in range(15):
        assert rig.decide(values_of(10 * number, part=number), crashed_at + number * interval_ms)[0] >= SPARE_FIRST
    assert rig.possible_doubles == possible_doubles


def test_equal_samples_of_a_retransmitted_batch_that_is_new_each_get_a_row():
    assert TieRig().decide(values_of(1, a=7) + values_of(1, a=7), T, is_dup=True) == [0, 1]


def conversion_of(document, counter, offset):
    points = ExactPoints(UNDECIDED, True, counter, "db", offset)
    return Conversion("spindle", json.dumps(document).encode(), T, True, DEFAULTS, points)


def ties_after_all_steps(conversion):
    while not conversion.advance(STEP_WORK):
        pass
    return [int(line[-6:]) for line in conversion.output.splitlines()]


def test_ties_of_a_long_list_are_counted_in_steps_that_may_be_abandoned():
    counter, size = DeliveryCounter(), 2 * STEP_WORK
    first, second = {"wave": [1] * size}, {"wave": [2] * size}
    assert ties_after_all_steps(conversion_of(first, counter, 1)) == [0] * size
    values = read("spindle", json.dumps(second).encode(), T).values
    steps = ExactPoints(UNDECIDED, True, counter, "db", 2).begin("spindle", values)
    assert len(list(islice(steps, 7))) == 7
    assert ties_after_all_steps(conversion_of(second, counter, 2)) == [1] * size
