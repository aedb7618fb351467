from gateway.broker.features.uplink.pace import RATE_MIN, SLOT_MS, SLOTS_MAX, Expiries, Pace


def test_live_burst_that_is_over_does_not_speed_up_a_resend():
    pace = Pace()
    for _ in range(5000):
        pace.note_live()
    pace.tick(100, True)
    assert pace.rate == 1000
    pace.tick(0, True)
    assert pace.rate == RATE_MIN


def test_expiries_forget_the_oldest_slot():
    expiries = Expiries()
    for number in range(1, SLOTS_MAX + 2):
        expiries.add(number, 10 * number * SLOT_MS)
    assert [expiries.last_due_offset(10 * number * SLOT_MS) for number in (1, 2)] == [0, 2]
