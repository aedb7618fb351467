"""Two disks that look alike keep their own wear figures in one store."""

import pytest

from gateway.common.system.disk_info import Disk
from gateway.common.system.flash_wear import DAY_MS, KEY_BOX, Wear
from tests.unit.gateway.common.system.fake_card import GB, Card


class Pair:
    def __init__(self, folder):
        self.cards = {box: Card(folder / box) for box in "ab"}
        self.meta, self.now = {}, 0

    def serve_a_day(self, box, boot="first"):
        """Write 1 GB to both cards. Return this box's total and daily rate, in GB."""
        wear = Wear(Disk(self.cards[box].folder), None, box=box)
        wear.restore(self.meta, f"{boot} of {box}", self.now)
        for card in self.cards.values():
            card.write(GB)
        self.now += DAY_MS
        self.meta |= wear.rows(self.now)
        report = wear.report(self.now)
        return report["total_bytes"] / GB, report["day_bytes"] / GB


@pytest.fixture
def pair(tmp_path):
    return Pair(tmp_path)


def test_writes_as_the_standby_count_for_the_total_but_not_the_rate(pair):
    pair.cards["b"].write(100 * GB)
    assert [pair.serve_a_day(box) for box in "abbab"] == [(1, 1), (102, 1), (103, 1), (4, 1), (105, 1)]


def test_writes_before_a_standbys_reboot_are_estimated(pair):
    for box in "abb":
        pair.serve_a_day(box)
    pair.cards["a"].reboot()
    assert pair.serve_a_day("a", "second") == (4, 1)


def test_spare_inherits_no_wear(pair):
    for box in "ab":
        pair.serve_a_day(box)
    pair.cards["a"].reboot()
    (pair.cards["a"].folder / "device/cid").write_text("spare")
    assert pair.serve_a_day("a", "second") == (1, 1)


@pytest.mark.parametrize("row", ["x", "[1]", 7])
def test_unreadable_row_is_ignored(pair, row):
    pair.meta[KEY_BOX.format("a")] = row
    assert pair.serve_a_day("a") == (1, 1)
