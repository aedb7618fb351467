import pytest

from gateway.broker.core.model.pace import BURST, RATE_MIN, Pace


def send_all(pace, now):
    """Send as many messages as the pace allows, and return their number."""
    count = 0
    while pace.allows(now):
        pace.spend()
        count += 1
    return count


def test_live_burst_that_is_over_does_not_speed_up_a_resend():
    pace = Pace()
    for _ in range(5000):
        pace.note_live()
    pace.tick(100, True)
    assert pace.rate == 1000
    pace.tick(0, True)
    assert pace.rate == RATE_MIN


@pytest.mark.parametrize(("retransmissions", "burst"), [(0, BURST), (100, BURST - 100), (10 * BURST, 0)])
def test_retransmissions_take_their_part_of_the_burst_and_no_more(retransmissions, burst):
    pace = Pace()
    pace.connected(retransmissions, 5000)
    assert [send_all(pace, 5000), send_all(pace, 6000)] == [burst, RATE_MIN]


def queue_lengths(arrivals):
    """Return the length of the queue after each second, in which so many messages arrive."""
    pace, queued, lengths = Pace(), 0, []
    for second, count in enumerate(arrivals):
        for _ in range(count):
            pace.note_live()
        queued += count
        for now in range(1000 * second, 1000 * second + 1000, 100):
            while queued and pace.allows(now):
                pace.spend()
                queued -= 1
        pace.tick(queued, True)
        lengths.append(queued)
    return lengths


def test_usual_traffic_never_waits():
    assert not any(queue_lengths([600, 0, 0] * 30))


@pytest.mark.slow
@pytest.mark.parametrize("rate", [200, 1000])
def test_lasting_rise_is_at_most_90_s_late_and_then_live(rate):
    lengths = queue_lengths([0] * 300 + [rate] * 400)
    assert 0 < max(lengths) < 90 * rate
    assert lengths[-1] == 0


@pytest.mark.slow
def test_repeated_surges_do_not_pile_up():
    lengths = queue_lengths([0] * 300 + ([20_000] + [0] * 59) * 20)
    assert lengths[-1] <= lengths[-601] < 60_000
