"""How many copies may wait in a queue."""

from types import SimpleNamespace
from unittest.mock import Mock, create_autospec

import pytest

from gateway.broker.features.resend_port import ResendPort
from gateway.broker.services.resend.window import IDLE_MS, Window


@pytest.mark.parametrize(
    ("copies", "size", "progress", "now", "is_full"),
    [
        (63, 1, {}, 0, False),
        (64, 1, {}, IDLE_MS - 1, True),
        (64, 1, {}, IDLE_MS, False),
        (65, 1, {"unsent_from": 1}, IDLE_MS, True),
        (64, 1, {"unsent_from": 1}, 0, False),
        (64, 1, {"count": 1}, 0, False),
        (64, 1, {"is_online": False}, 0, False),
        (64, 1, {"is_stream": True}, 0, False),
        (1, 2**20, {"is_online": False}, 0, True),
        (2, 2**20, {"unsent_from": 2, "is_stream": True}, 0, True),
        (2, 2**20, {"unsettled_from": 1}, 0, False),
        (25, 1, {"is_half_full": True}, 0, False),
        (26, 1, {"is_half_full": True}, 0, True),
    ],
)
def test_copies_leave_room_for_live_values_and_take_a_twentieth_of_the_quota(copies, size, progress, now, is_full):
    usual = {
        "unsent_from": 0,
        "unsettled_from": 0,
        "count": 100,
        "is_half_full": False,
        "is_stream": False,
        "is_online": True,
    }
    window = Window(
        Mock(quota_bytes=lambda: 40 * 2**20, progress_of=lambda _: SimpleNamespace(**usual | progress)), "db", 0
    )
    for offset in range(copies):
        window.add(SimpleNamespace(offset=offset, size=size))
    assert window.is_full(now) == is_full


def test_small_copies_share_a_look_at_the_queue_and_a_large_copy_gets_its_own():
    empty = SimpleNamespace(
        unsent_from=10**6, unsettled_from=10**6, count=0, is_half_full=False, is_stream=False, is_online=True
    )
    port = create_autospec(ResendPort, instance=True)
    port.quota_bytes.return_value, port.progress_of.return_value = 0, empty
    window = Window(port, "db", 0)

    def looks_for(copies, size):
        before = port.progress_of.call_count
        for offset in range(copies):
            window.add(SimpleNamespace(offset=offset, size=size))
            assert not window.is_full(0)
        return port.progress_of.call_count - before

    assert 0 < looks_for(1000, 100) < 25
    assert looks_for(10, 20_000) == 10
