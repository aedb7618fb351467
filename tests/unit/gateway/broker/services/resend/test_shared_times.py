import pytest

from gateway.broker.services.resend import shared_times
from gateway.broker.services.resend.shared_times import Sample, times_collide


@pytest.mark.parametrize("field", ["series", "time"])
@pytest.mark.parametrize(("count", "collides"), [(10, False), (11, True)])
def test_collision_is_assumed_beyond_the_limit(monkeypatch, field, count, collides):
    monkeypatch.setattr(shared_times, "ENTRIES_MAX", 10)
    samples = [Sample(1, 1, 1, 1)._replace(**{field: number}) for number in range(count)]
    assert times_collide(lambda: samples, lambda: samples) == collides
