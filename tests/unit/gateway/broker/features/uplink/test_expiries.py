from gateway.broker.features.uplink.expiries import SLOT_MS, SLOTS_MAX, Expiries


def test_expiries_forget_the_oldest_slot():
    expiries = Expiries()
    for number in range(1, SLOTS_MAX + 2):
        expiries.add(number, 10 * number * SLOT_MS)
    assert [expiries.last_due_offset(10 * number * SLOT_MS) for number in (1, 2)] == [0, 2]
