"""A repeat gets the tie of its original, and every other reading one that its time does not have yet."""

import random

import pytest

from gateway.values.forms import ExactPoints, prepare_points
from gateway.values.model import GOOD, Value
from gateway.values.ties import memory, saved_rows
from gateway.values.ties.carried import pack_ties, unpack_ties
from gateway.values.ties.fingerprints import Generation
from gateway.values.ties.memory import TieMemory
from gateway.values.ties.rules import NONE, Numbering
from gateway.values.ties.saved_rows import SavedRows
from gateway.values.ties.snapshot import assume_readings, pack_series, restore_series

T = 1_767_225_600_000


def values_of(second, readings, name="state"):
    values = [Value(name, reading, T + 1000 * second + n, GOOD, "") for n, reading in enumerate(readings)]
    for n, value in enumerate(values):
        value.shift = n
    prepare_points("press", values)
    return values


class Gateway:
    def __init__(self, **limits):
        self.memory, self.offset, self.now = TieMemory(**limits), 0, T

    def number(self, values, offset=None, retransmitted=False):
        """With an offset, the message is being delivered."""
        self.offset += 1
        numbering = Numbering(self.memory, self.offset if offset is None else offset, self.now, offset is None)
        numbering.is_retransmitted = retransmitted
        if offset is None:
            return numbering.decide(values)
        numbering.begin(values)
        return [numbering.tie_of(value) for value in values]

    def arrive(self, script):
        """A word is a message: its second, a letter for each sample, and "!" for the DUP flag."""
        ties = [self.number(values_of(int(w[0]), w[1:].strip("!")), None, "!" in w) for w in script.split()]
        return " ".join("".join(map(str, each)) for each in ties)

    def run(self, seconds, reading, pace_ms=1000):
        ties = []
        for second in seconds:
            self.now += pace_ms
            ties += self.number(values_of(second, [reading]))
        return ties


@pytest.mark.parametrize(
    ("script", "ties"),
    [
        pytest.param("1a 2a 5b 3c 0d", "0 0 0 0 0", id="ordinary and late"),
        pytest.param("1a 1a 1b 1b 1a 1c", "0 0 1 1 2 3", id="coarse"),
        pytest.param("1a 2b 3c 1x 2y 3z 1k", "0 0 0 1 1 1 2", id="set back twice"),
        pytest.param("1a 1b 1a 2c 2d 1a 1b 1a 2c 2d 2c", "0 1 2 0 1 0 1 2 0 1 2", id="replayed"),
        pytest.param("2a 2b 1x 2a", "0 1 0 2", id="a late reading is no replay"),
        pytest.param("1a 1b 1c 1a! 1b! 1c! 1d! 1b", "0 1 2 0 1 2 3 4", id="retransmitted"),
        pytest.param("1a 1b 1a 1b 1a!", "0 1 2 3 4", id="a retransmitted toggle"),
        pytest.param("1aab 1aab 1aabc 1a", "012 012 0123 4", id="batches"),
        pytest.param("1aba 1abb 1aba", "012 345 678", id="batches that agree in some samples"),
        pytest.param("1aba 1abb 2a 1aba 1abb", "012 345 0 012 345", id="replayed batches"),
        pytest.param("1aba 1abb 1aba! 1abb! 1aab!", "012 345 012 345 678", id="retransmitted batches"),
        pytest.param("1a 1b 1a 2c 1abac", "0 1 2 0 0123", id="replayed as one batch"),
        pytest.param("1a 3a 3b 4a 4b 1a 2x 3a 3b 4a 4b", "0 0 1 0 1 0 0 0 1 0 1", id="a replay fills a hole"),
    ],
)
def test_ties_count_up_only_for_different_readings(script, ties):
    assert Gateway().arrive(script) == ties


@pytest.mark.parametrize(
    ("script", "ties", "guesses"),
    [
        pytest.param("1a 1b 2a 2b 1a 1b 2a 2b 3a", "0 1 0 1 0 1 0 1 0", 0, id="a whole replay"),
        pytest.param("1a 1b 1a 2a 2b 1a 2a 2b", "0 1 2 0 1 0 0 1", 0, id="a replay from the end of a time"),
        pytest.param("1abc 1bcd 1def", "012 123 345", 0, id="overlapping batches"),
        pytest.param("1abc 1cba", "012 345", 1, id="three states that turn back"),
        pytest.param("1abc 1bca", "012 345", 1, id="three states in another order"),
        pytest.param("1aab 1abc", "012 345", 1, id="distinct values after one that recurs"),
        pytest.param("1aba 1bab", "012 345", 1, id="a toggle's batches that may overlap"),
        pytest.param("1ab 1aba", "01 012", 1, id="a toggle's batch that may go on"),
        pytest.param("1aba 1aba", "012 012", 0, id="a toggle's batch again"),
        pytest.param("5a 1a 1b 1a 2a", "0 0 1 2 0", 0, id="a late toggle"),
        pytest.param("1a 5a 1b 5b 1a 5a", "0 0 1 1 0 2", 1, id="a late toggle between live ones"),
        pytest.param("1b 2a 2b 3a 1a 1b 2a 2b", "0 0 1 0 1 2 0 1", 1, id="a hole within one time"),
    ],
)
def test_a_reading_that_may_be_a_repeat_or_a_return_is_counted(script, ties, guesses):
    gateway = Gateway()
    assert (gateway.arrive(script), gateway.memory.guesses) == (ties, guesses)


@pytest.mark.parametrize(("again", "is_new"), [("abc", False), ("axy", True), ("acb", True)])
def test_a_coarse_clock_overwrites_no_forgotten_reading_after_an_equal_one(again, is_new):
    gateway = Gateway(readings_max=40)

    def ties_of(second, readings):
        return [gateway.run([second], reading, pace_ms=333)[0] for reading in readings]

    for second in range(100):
        ties_of(second, "abc")
    for second in range(10, 80):
        first, *others = ties_of(second, again)
        assert first == 0 and (min(others) > 2 if is_new else others == [1, 2])
    assert (gateway.memory.guesses > 0) == is_new


@pytest.mark.parametrize("step", [1, 2, 4])
def test_a_sliding_window_gives_each_sample_one_tie(step):
    gateway = Gateway()
    for first in range(0, 40, step):
        window = range(first, first + 5)
        values = [value for second in range(12) for value in values_of(second, [n for n in window if n // 4 == second])]
        assert gateway.number(values) == [n % 4 for n in window]
    assert gateway.memory.guesses == 0


@pytest.mark.parametrize("seed", range(60))
def test_each_delivery_of_a_batch_keeps_the_ties_of_its_arrival(seed):
    chance = random.Random(seed)
    size, step, per_second = chance.randint(2, 7), chance.randint(1, 5), chance.randint(1, 10)
    states = chance.choice([2, 3, 10**9])
    readings = [chance.randrange(states) for _ in range(80)]
    remembered, log = TieMemory(readings_max=chance.choice([40, 1000])), []

    def message(first):
        by_second = {}
        for n in range(first, first + size):
            by_second.setdefault(n // per_second, []).append(readings[n])
        return [value for second, some in by_second.items() for value in values_of(second, some)]

    def deliver(first, ties, is_carried):
        numbering, values = Numbering(remembered, first + 1, T, False), message(first)
        numbering.begin(values)
        carried = ties if is_carried else [NONE] * size
        assert list(map(numbering.tie_of, values, carried)) == ties

    for first in range(0, 70, step):
        arrival = Numbering(remembered, first + 1, T, True)
        log.append((first, arrival.decide(message(first)), arrival.must_be_carried))
        deliver(*log[-1])
    for resent in log * 2:
        deliver(*resent)


def test_a_batch_that_would_skip_a_reading_is_no_sliding_window():
    gateway = Gateway()
    gateway.number(values_of(1, "abc"))
    assert gateway.number(values_of(1, "b") + values_of(2, "ad")) == [3, 0, 1]


def test_a_second_that_two_messages_share_keeps_both_of_its_equal_halves():
    gateway = Gateway()
    assert gateway.number(values_of(1, "abab") + values_of(2, "ab")) == [0, 1, 2, 3, 0, 1]
    assert gateway.number(values_of(2, "ab") + values_of(3, "abab")) == [2, 3, 0, 1, 2, 3]


def test_a_replay_does_not_swallow_the_toggles_of_a_stopped_clock():
    gateway = Gateway()
    gateway.arrive("1x " + "2a 2b " * 50)
    assert gateway.arrive("1x 2a 2b") == "0 100 101"


@pytest.mark.parametrize("start", range(7))
@pytest.mark.parametrize("is_behind_live_values", [False, True])
def test_messages_that_are_numbered_at_delivery_keep_their_ties(start, is_behind_live_values):
    gateway = Gateway()
    if is_behind_live_values:
        gateway.number(values_of(9, "z"), offset=100)
    messages = list(enumerate([(1, "a"), (1, "a"), (1, "b"), (1, "a"), (2, "a"), (1, "c"), (2, "d")], 1))
    for first in (0, start):
        ties = [gateway.number(values_of(*message), offset)[0] for offset, message in messages[first:]]
        assert ties == [0, 0, 1, 2, 0, 3, 1][first:]


def test_a_reading_with_corrected_options_replaces_its_row():
    gateway = Gateway()
    gateway.number(values_of(1, ["19.5"]))
    assert gateway.number(values_of(1, [19.5]), offset=1) == [0]


def test_a_clock_that_is_set_back_beyond_the_memory_overwrites_nothing():
    gateway = Gateway(readings_max=100, generation_size=100)
    assert set(gateway.run(range(3600), "summer")) == {0}
    assert 0 not in gateway.run(range(3600), "winter")
    assert set(gateway.run(range(3600, 4000), "winter")) == {0}
    assert gateway.memory.count <= 101 and gateway.memory.guesses > 3000


def test_the_forgotten_original_of_a_guessed_tie_is_resent_with_none():
    gateway = Gateway(readings_max=100)
    gateway.run(range(500), "a")
    assert gateway.run([0], "b") == [1]
    assert gateway.number(values_of(0, "a"), offset=1) == [0]


def test_beyond_the_memory_a_replay_and_a_late_period_keep_their_times():
    gateway = Gateway(readings_max=100, generation_size=100)
    gateway.run([*range(500), *range(1000, 1500)], "a")
    assert gateway.run([700], "late") == [0]
    assert gateway.run(range(40), "a", pace_ms=1) == [1, 1] + [0] * 38


@pytest.mark.parametrize("pace_ms", [1, 1000])
@pytest.mark.parametrize("seconds", [range(700, 740), range(740, 700, -1), [700, 701, 800, 801]])
@pytest.mark.parametrize(("reading", "is_new"), [("a", False), ("b", True)])
def test_fingerprints_tell_a_replay_from_a_step_at_any_pace_and_in_any_order(pace_ms, seconds, reading, is_new):
    gateway = Gateway(readings_max=20, generation_size=300)
    gateway.run(range(1000), "a")
    assert {tie > 0 for tie in gateway.run(seconds, reading, pace_ms)} == {is_new}
    assert (gateway.memory.guesses > 0) == is_new


def test_a_forgotten_buffer_is_recognised_in_one_message_and_under_a_coarse_clock():
    gateway = Gateway(readings_max=20)
    messages = []
    for second in range(100):
        messages += [values_of(second, "a"), values_of(second, "b") + values_of(second, "x", "rare")]
    for message in messages:
        gateway.number(message)
    assert [gateway.number(message) for message in messages[1:4]] == [[2, 0], [0], [1, 0]]
    assert gateway.number(messages[10] + messages[12] + messages[14]) == [0, 0, 0]


def test_a_series_with_many_pauses_forgets_no_period():
    gateway = Gateway(readings_max=8)
    seconds = [*range(0, 30_000, 300), *range(60_000, 66_000, 300)]
    gateway.run(seconds, "a", pace_ms=300_000)
    assert gateway.run([45_000], "late") == [0]
    assert 0 not in gateway.run(seconds, "b", pace_ms=300_000)
    assert [len(series.forgotten) for series in gateway.memory.by_digest.values()] == [memory.PERIODS_MAX]


def test_an_undated_reading_overwrites_nothing_after_the_gateways_clock_is_set_back():
    known, ties = TieMemory(readings_max=8), []
    for offset, second in enumerate([*range(50), 3], 1):
        (value,) = values_of(second, "a")
        value.from_device = False
        numbering = Numbering(known, offset, value.time, is_arriving=True)
        numbering.has_own_arrival = True
        ties += numbering.decide([value])
    assert ties == [0] * 50 + [1]


def test_a_stopped_clock_counts_on_beyond_the_memory():
    gateway = Gateway(readings_max=20)
    assert [gateway.number(values_of(1, [n % 2]))[0] for n in range(300)] == list(range(300))
    assert gateway.memory.count <= 21


def test_one_series_has_a_limit_of_its_own():
    gateway = Gateway()
    gateway.run(range(memory.SERIES_READINGS_MAX + 1), "a")
    assert gateway.memory.count == memory.SERIES_READINGS_MAX // 2 + 1


@pytest.mark.parametrize(("count", "limit"), [(1, memory.SERIES_READINGS_MAX), (10, memory.BACKLOG_READINGS_MAX)])
def test_delivered_backlog_is_bounded_and_displaces_nothing(count, limit):
    known = TieMemory()
    series = [known.series_named(f"s{number}", T) for number in range(count)]
    for n in range(limit + 1):
        known.add_to_backlog(series[n % count], T + n, n, 7)
    assert (known.count, series[0].backlog.count) == (0, 2)


def test_a_series_beyond_the_limit_overwrites_nothing_and_later_replaces_an_idle_one():
    gateway = Gateway(series_max=1)
    gateway.arrive("1a")
    first, second, repeat = (gateway.number(values_of(1, reading, "new")) for reading in "abb")
    assert first != second == repeat
    gateway.now += memory.IDLE_MS
    assert gateway.number(values_of(2, "a", "new")) == [0]
    assert len(gateway.memory.by_digest) == gateway.memory.count == 1


def test_the_count_of_a_slow_stopped_clock_outlasts_a_busy_coarse_one_and_a_crash():
    gateway, stored = Gateway(), {}
    rows = SavedRows(gateway.memory)
    gateway.arrive("1a 1b 1a")
    for n in range(5000):
        gateway.number(values_of(n // 10, [n], "busy"))
        stored |= rows.take_changes()
    stored = [(key, data) for key, data in stored.items() if data is not None]
    assert len(stored) < 2500 and sum(len(data) for _, data in stored) < saved_rows.BYTES_MAX
    gateway.memory = TieMemory()
    SavedRows(gateway.memory).load([*stored, ("numbered 0", b"1 2 x\n1 2 3 9999999999999999999 5"), ("other", b"")])
    assert gateway.arrive("1a 1b") == "2 3"


def test_a_snapshot_tells_a_replay_from_a_step_and_a_crash_is_judged_by_pace():
    gateway = Gateway(readings_max=100)
    gateway.run(range(200), "a")
    data, saved_at = b"".join(map(pack_series, gateway.memory.by_digest.values())), gateway.now
    gateway.run(range(200, 400), "a")
    gateway.memory = TieMemory()
    restore_series(gateway.memory, data)
    assume_readings(gateway.memory, saved_at, gateway.now)
    assert gateway.run([190], "a") + gateway.run([191, 5], "b") == [0, 1, 1]
    assert set(gateway.run([400, 401, 402], "a") + gateway.run(range(300, 400), "a", pace_ms=20)) == {0}
    assert 0 not in gateway.run(range(210, 220), "b")[1:]


def test_carried_ties_apply_only_to_the_values_for_which_they_were_decided():
    values = values_of(1, "abcd")
    text = pack_ties(values, [0, 3, 3, 3])
    assert text.split()[1:] == [b"0", b"3x3"]
    assert unpack_ties(values, text) == [0, 3, 3, 3]
    assert unpack_ties(values_of(2, "abcd"), text) is None
    for wrong in (b"", b"0", b"0x999999999", b"-1x4", b"0x3 x", b"9" * 5000):
        assert unpack_ties(values, text[:9] + wrong) is None


def test_a_tie_that_another_gateway_has_also_given_overwrites_nothing():
    gateway = Gateway()
    gateway.arrive("1a 1b")
    for _ in range(2):
        ties = [
            Numbering(gateway.memory, offset, T, False).tie_of(values_of(1, reading)[0], carried)
            for offset, reading, carried in ((2, "b", 1), (50, "x", 1), (51, "y", 2), (52, "z", 7))
        ]
        assert ties == [1, 2, 3, 7]


def test_the_millionth_tie_goes_on_in_the_next_millisecond():
    values = values_of(0, "a")
    points = ExactPoints(pack_ties(values, [1_000_002]), Numbering(TieMemory(), 1, T, False))
    points.begin(values)
    assert int(points.lines("press", values).split()[-1]) == (T + 1) * 10**6 + 2


def test_a_reading_keeps_its_tie_after_an_earlier_one_that_a_crash_hid_is_resent():
    memory, time = TieMemory(), 1_767_225_600_000

    def tie_at(offset, is_arriving=False):
        value = Value("speed", offset, time, 192, "")
        prepare_points("press", [value])
        return Numbering(memory, offset, time, is_arriving).tie_of(value)

    assert tie_at(9, is_arriving=True) == 0
    assert [tie_at(offset) for offset in (9, 5, 9, 3, 5, 9)] == [0, 1, 0, 2, 1, 0]


@pytest.mark.parametrize(
    ("script", "kept_seconds"),
    [("1a 2a 3a 4a 5a", [4, 5]), ("2a 3a 4a 5a 1a", [1, 5]), ("1a 2a 3a 3b 4a", [3, 3, 4])],
)
@pytest.mark.parametrize("is_restarted", [False, True])
def test_series_forgets_what_arrived_first(script, kept_seconds, is_restarted):
    gateway = Gateway()
    gateway.arrive(script)
    [series] = gateway.memory.by_digest.values()
    if is_restarted:
        restore_series(gateway.memory, pack_series(series))
    series.forget_older_half()
    assert [(series.readings.time(index) - T) // 1000 for index in range(series.readings.count)] == kept_seconds
    assert series.forgotten_at(T + 2000) and not series.forgotten_at(T + 5000)


def periods_of(series):
    return [(period.first, period.last, period.free_tie, period.is_assumed) for period in series.forgotten]


def test_a_snapshot_has_every_field_of_each_series():
    gateway, restored = Gateway(), TieMemory()
    gateway.arrive("1x 1ab")
    gateway.number(values_of(2, "a", "other"))
    assume_readings(gateway.memory, T, T + 60_000)
    packed = list(map(pack_series, gateway.memory.by_digest.values()))
    restore_series(restored, b"".join(packed))
    assert (list(map(pack_series, restored.by_digest.values())), restored.count) == (packed, 4)


@pytest.mark.parametrize(
    ("idle_ms", "down_ms", "periods"),
    [(0, 60_000, [(T + 1001, T + 51_000, 100, True)]), (0, 10_000, []), (memory.PAUSE_MS, 60_000, [])],
)
def test_only_a_sending_series_is_assumed_to_have_gone_on_by_its_own_clock(idle_ms, down_ms, periods):
    gateway = Gateway()
    gateway.arrive("1a")
    assume_readings(gateway.memory, T + idle_ms, T + idle_ms + down_ms)
    assert list(map(periods_of, gateway.memory.by_digest.values())) == [periods]


def test_overlapping_periods_give_the_highest_tie_also_when_they_are_joined():
    series = memory.Series(1)
    for period in [(10, 50, 1, True), (20, 30, 7, False), (100, 110, 1, False), (200, 210, 1, False)]:
        series.add_period(memory.ForgottenPeriod(*period))
    assert [series.forgotten_at(time).free_tie for time in (19, 20, 30, 31, 210)] == [1, 7, 7, 1, 1]
    series.add_period(memory.ForgottenPeriod(300, 310, 1, False))
    assert periods_of(series)[0] == (10, 50, 7, False)


def test_a_historical_value_in_a_forgotten_period_is_a_replay():
    gateway, values = Gateway(readings_max=8, generation_size=50), values_of(1, "b")
    gateway.run(range(30), "a")
    values[0].historical = True
    assert gateway.number(values) == [0]


def test_a_retransmission_beyond_the_fingerprints_is_a_replay():
    gateway = Gateway(readings_max=8, generation_size=4)
    gateway.run(range(30), "a")
    assert gateway.number(values_of(1, "a"), retransmitted=True) == [0]


def test_restored_fingerprints_take_their_room():
    saved, restored = Generation(4), Generation(4)
    for fingerprint in (0, 1, 1):
        saved.add(fingerprint)
    restored.restore(saved.pack())
    assert (saved.room, restored.room, [restored.has(n) for n in range(3)]) == (2, 2, [True, True, False])
    with pytest.raises(ValueError, match="do not fit"):
        Generation(9).restore(saved.pack())


def test_carried_ties_outlast_a_correction_of_the_arrival_time():
    (value,) = values_of(1, "a")
    value.from_device = False
    text = pack_ties([value], [3])
    value.time += 5000
    assert unpack_ties([value], text) == [3]


def test_saved_rows_are_loaded_once_in_any_order_and_numbered_on():
    known = TieMemory()
    rows = SavedRows(known)
    rows.load([("numbered 10", b"1 5 20 0 7"), ("numbered 9", b"1 5 30 1 8")])
    rows.fill_memory()
    assert (known.count, known.by_digest[1].previous_tie, list(rows.take_changes())) == (2, 1, ["numbered 11"])
