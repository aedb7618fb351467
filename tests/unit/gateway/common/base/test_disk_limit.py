"""The disk limit on a model of a disk that is shared with another program."""

import pytest

from gateway.common.base.disk_limit import LEAST_BYTES, MIB, WORKING_BYTES, DiskLimit, default_limit
from gateway.common.system.boards import board

GIB = 1024 * MIB
MIN_FREE = 64 * MIB


class Disk:
    """The history takes what the queues leave, and eviction goes 2% below the limit."""

    def __init__(self, size: int, queued: float = 0, has_history: bool = False, owner_bytes: int = 0) -> None:
        self.size, self.has_history = size, has_history
        self.others = self.queues = self.history = self.now = 0
        self.follower = DiskLimit()
        self.follower.configure(owner_bytes, MIN_FREE)
        self.queues = int(queued * self.run(1))
        self.run(2)

    def free(self) -> int:
        return max(0, self.size - self.others - self.queues - self.history)

    def run(self, steps: int, step_s: int = 1, is_greedy: bool = False) -> int:
        for _ in range(steps):
            self.now += 1000 * step_s
            self.others += self.free() * is_greedy
            self.follower.measure(self.free(), self.queues, self.history, 4 * GIB, self.now)
            limit = self.follower.limit()
            if self.queues >= limit:
                self.queues = limit * 98 // 100
            self.history = min((limit - self.queues) * self.has_history, self.history + self.free())
        return limit


def test_default_leaves_room_for_a_second_copy_and_an_update_bundle() -> None:
    for space in (2000 * MIB, 24_000 * MIB, 10**13):
        assert 0 < 2 * default_limit(space, 4 * GIB) * 17 // 16 + 512 * MIB < space
    assert default_limit(board("pi-4").disk_bytes, GIB) > 24 * 3600 * 500 * 251, "a day of Sparkplug"


def test_default_is_bounded_by_the_ram_and_by_the_time_of_a_salvage() -> None:
    assert default_limit(10**13, 512 * MIB) == 16 * GIB
    assert default_limit(10**13, 64 * GIB) == 32 * GIB


def test_owners_limit_holds_as_far_as_the_disk_has_room() -> None:
    assert Disk(20 * GIB, owner_bytes=15 * GIB).run(1) == 15 * GIB
    assert Disk(20 * GIB, owner_bytes=MIB).run(1) == MIB
    assert 8 * GIB < Disk(10 * GIB, owner_bytes=15 * GIB).run(1) < (10 * GIB - MIN_FREE) * 16 // 19


def test_limit_of_an_empty_store_follows_the_disk_both_ways() -> None:
    disk = Disk(20 * GIB)
    before = disk.run(1)
    disk.others = 15 * GIB
    assert disk.run(1) == default_limit(5 * GIB, 4 * GIB)
    disk.others = 20 * GIB
    assert (disk.run(1), disk.follower.highest) == (LEAST_BYTES, before)
    disk.others = 0
    assert disk.run(1) == before


@pytest.mark.parametrize("size", [160 * MIB, 20 * GIB])
@pytest.mark.parametrize("owner_bytes", [0, 100 * GIB])
def test_a_program_that_takes_every_free_byte_for_days_gets_little_of_the_backlog(size: int, owner_bytes: int) -> None:
    disk = Disk(size, queued=0.9, owner_bytes=owner_bytes)
    limit, backlog = disk.run(1), disk.queues
    disk.run(500, step_s=600, is_greedy=True)
    assert backlog > disk.queues >= (backlog - min(WORKING_BYTES, backlog // 8)) * 0.97
    disk.others = 0
    assert disk.run(1) == limit


def test_backlog_above_the_new_share_is_kept_while_the_disk_has_room() -> None:
    disk = Disk(20 * GIB, queued=0.9)
    backlog = disk.queues
    disk.others = 8 * GIB
    disk.run(500, step_s=600)
    assert disk.queues == backlog


def test_history_gives_its_room_back_slowly() -> None:
    disk = Disk(20 * GIB, has_history=True)
    before = disk.history
    disk.others = disk.free()
    disk.run(600)
    assert disk.history > before * 0.98
    disk.run(500, step_s=600)
    assert disk.history == default_limit(disk.size - disk.others, 4 * GIB)


def test_a_restart_on_a_crowded_disk_keeps_what_is_stored() -> None:
    follower = DiskLimit()
    follower.measure(100 * MIB, 5 * GIB, GIB, 4 * GIB, 1000)
    assert follower.limit() == 6 * GIB


def test_a_raised_limit_applies_although_the_queues_exceed_it() -> None:
    limit, gib = DiskLimit(), 1024 * MIB
    limit.configure(gib, 0)
    limit.measure(60 * gib, 11 * gib, 0, 4 * gib, 0)
    limit.configure(10 * gib, 0, 11 * gib)
    assert not limit.is_waiting()
