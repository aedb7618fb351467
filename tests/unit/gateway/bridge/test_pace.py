from gateway.bridge.replay.pace import Pace


def sent(pace: Pace, count: int, now: int) -> Pace:
    for _ in range(count):
        pace.spend(100, now)
    return pace


def test_a_rebirth_request_during_much_history_lowers_the_rate_until_the_host_keeps_up() -> None:
    pace = sent(Pace(0, 0), 8000, 1000)
    rates = []
    for now in (2000, 3000, 8000):
        pace.host_missed(now)
        rates.append(pace.rate)
    assert rates == [2000, 2000, 500]
    for now in range(38_000, 130_000, 30_000):
        pace.wait_ms(now)
        rates.append(pace.rate)
    assert rates[3:] == [1000, 2000, 4000, 0]


def test_other_requests_change_nothing() -> None:
    little, long_ago = sent(Pace(0, 0), 500, 1000), sent(Pace(0, 0), 8000, 1000)
    little.host_missed(2000)
    long_ago.host_missed(60_000)
    assert (little.rate, long_ago.rate) == (0, 0)


def test_the_configured_rate_holds() -> None:
    pace, count = Pace(100, 0), 0
    for now in range(1000, 11_000):
        if not pace.wait_ms(now):
            pace.spend(1, now)
            count += 1
    assert 950 <= count <= 1050
