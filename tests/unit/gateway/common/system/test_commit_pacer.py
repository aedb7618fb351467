"""The flash write allowance, and the commit interval derived from it."""

from pathlib import Path

import pytest

from gateway.common.system.boards import board
from gateway.common.system.commit_pacer import (
    AUTO_ALLOWANCE,
    LIFE_MS,
    LIMITED_MS,
    PACED_MS,
    STREAK,
    Allowance,
    CommitPacer,
)
from gateway.common.system.flash_wear import DAY_MS
from tests.unit.gateway.common.system.fake_card import GB, Card

pytestmark = pytest.mark.slow

PI = board("pi-4")


class Gateway:
    """One simulated run of a broker on an SD card; ``meta`` holds the persisted metadata."""

    def __init__(self, card: Card, meta: dict[str, int | str], boot: str = "boot", now: int = 1000) -> None:
        self.card, self.meta, self.now = card, meta, now
        self.wear = card.wear()
        self.wear.restore(meta, boot, now)
        self.pacer = CommitPacer()
        self.allowance = self.pacer.allowance = Allowance(PI, self.wear, meta, now)
        self.pacer.configure(None, 100, AUTO_ALLOWANCE)
        self.save()

    def save(self) -> None:
        self.meta.update({**self.wear.rows(self.now), **self.pacer.rows(self.now)})

    def commit(self, size: int, after_ms: int = 1000, outage: bool = False) -> int:
        """Simulate a commit, and return the time until the next commit is allowed."""
        self.card.write(size)
        self.now += after_ms
        wait_ms = self.pacer.started(self.now, outage) - self.now
        if self.pacer.must_save():
            self.save()
        return wait_ms


@pytest.fixture
def card(tmp_path: Path) -> Card:
    return Card(tmp_path)


def test_new_card_starts_with_a_write_allowance_that_refills_over_time(card: Card) -> None:
    gateway = Gateway(card, {})
    assert gateway.commit(37 * GB) == 0
    assert gateway.commit(GB) == 100
    assert gateway.commit(8192, DAY_MS // 4) == 100
    assert gateway.commit(8192, DAY_MS // 2) == 0


def test_commit_interval_is_the_time_to_refill_the_write_allowance_for_a_commit(card: Card) -> None:
    gateway = Gateway(card, {})
    gateway.pacer.configure(None, 1000, 0)
    assert gateway.commit(8192) == pytest.approx(8192 / gateway.allowance.per_s * 1000, abs=1)


def test_card_lasts_ten_years_even_if_every_allowed_burst_is_used(card: Card) -> None:
    gateway = Gateway(card, {})
    wait_ms = 0
    for _ in range(4000):
        wait_ms = gateway.commit(4096 if wait_ms else 2 * GB, LIFE_MS // 4000)
    assert card.written + gateway.allowance.reserve == pytest.approx(PI.lifetime_bytes, abs=25 * GB)


def test_write_allowance_saved_while_idle_is_capped(card: Card) -> None:
    gateway = Gateway(card, {})
    gateway.commit(0, LIFE_MS // 2)
    assert gateway.allowance.balance == PI.lifetime_bytes / 20


@pytest.mark.parametrize("reboot", [False, True])
def test_crashes_and_clock_jumps_do_not_refill_the_write_allowance(card: Card, reboot: bool) -> None:
    meta: dict[str, int | str] = {}
    gateway = Gateway(card, meta)
    start = gateway.allowance.balance
    for run in range(1, 20):
        for _ in range(run):
            gateway.commit(5_120_000)
        left = gateway.allowance.balance
        if reboot:
            card.reboot()
        gateway = Gateway(card, meta, f"boot {run}" if reboot else "boot", gateway.now + 30 * DAY_MS)
        gateway.save()
        assert left - 40e6 < gateway.allowance.balance <= left
    assert gateway.allowance.balance < start - 190 * 5_000_000


def test_spent_write_allowance_persists_unless_the_card_is_replaced(card: Card, tmp_path: Path) -> None:
    meta: dict[str, int | str] = {}
    Gateway(card, meta).commit(50 * GB)
    assert Gateway(card, meta).pacer.interval_ms == 100
    assert Gateway(Card(tmp_path, "mmcblk1"), meta).pacer.interval_ms == 0


@pytest.mark.parametrize("fixed_ms", [0, 30])
def test_fixed_commit_interval_applies_regardless_of_the_write_allowance(card: Card, fixed_ms: int) -> None:
    gateway = Gateway(card, {})
    gateway.pacer.configure(fixed_ms, 100, AUTO_ALLOWANCE)
    assert [gateway.commit(GB), gateway.commit(50 * GB)] == [fixed_ms, fixed_ms]


def test_only_a_repeatedly_delayed_publisher_is_reported_as_limited() -> None:
    pacer = CommitPacer()
    for number in range(2 * STREAK):
        pacer.delayed(["plc", "sensor"] if number % 2 else ["plc"], 0)
    assert pacer.report(0)["limited"] == ["plc"]
    assert pacer.report(LIMITED_MS)["limited"] == []


def test_write_allowance_scales_with_flash_type_and_configured_endurance() -> None:
    assert board("pi-5", 0, "sd").lifetime_bytes == PI.lifetime_bytes < board("pi-5", 0, "nvme").lifetime_bytes
    assert board("pi-4", 0, "emmc") == PI
    assert board("pi-5", 2 * PI.endurance_bytes, "sd").lifetime_bytes == 2 * PI.lifetime_bytes


def test_reserve_write_allowance_is_used_only_during_an_outage(card: Card) -> None:
    meta: dict[str, int | str] = {}
    gateway = Gateway(card, meta)
    assert [gateway.commit(100 * GB) for _ in range(3)] == [100] * 3
    assert gateway.commit(8192, outage=True) == 0
    assert gateway.commit(30 * GB, outage=True) == 0
    assert gateway.commit(8192) == 100
    gateway = Gateway(card, meta)
    assert gateway.allowance.reserve == pytest.approx(7.5 * GB, rel=0.01)
    assert gateway.commit(8192, outage=True) == 0
    assert gateway.commit(8 * GB, outage=True) == 100


def test_reserve_write_allowance_refills_under_steady_traffic(card: Card) -> None:
    gateway = Gateway(card, {})
    gateway.commit(0, outage=True)
    assert gateway.commit(80 * GB, outage=True) == 100
    gateway.commit(8192)
    for _ in range(80):
        assert gateway.commit(20 * GB, DAY_MS) == 100
    assert gateway.allowance.reserve == PI.lifetime_bytes / 100


def test_overspent_write_allowance_recovers_within_a_day(card: Card) -> None:
    gateway = Gateway(card, {})
    assert gateway.commit(1000 * GB) == 100
    assert gateway.commit(8192, DAY_MS + 60_000) == 0


def test_commit_pacing_is_announced_once_with_the_expected_card_life(card: Card) -> None:
    gateway = Gateway(card, {})
    pacer = gateway.pacer
    assert pacer.take_notice(gateway.now) == ""
    pacer.configure(None, 100, 0)
    for _ in range(10):
        gateway.commit(512_000)
    report = pacer.report(gateway.now)
    assert report["paced"] and report["life_s"] == pytest.approx(PI.lifetime_bytes / 512_000, rel=0.01)
    assert pacer.take_notice(gateway.now).endswith("100 ms apart; at this rate the storage lasts 84 d 18 h")
    assert pacer.take_notice(gateway.now + PACED_MS - 1) == ""
    assert pacer.take_notice(gateway.now + PACED_MS) == "commits are no longer spaced"


def test_interrupted_streak_starts_again_and_a_full_list_keeps_its_names():
    pacer, names = CommitPacer(), [f"plc{number:02}" for number in range(25)]
    for delayed in [names] * (STREAK - 1) + [[]] + [names] * (STREAK - 1):
        pacer.delayed(delayed, 0)
    assert pacer.report(0)["limited"] == []
    pacer.delayed(names, 0)
    pacer.delayed(names, 1)
    assert pacer.report(LIMITED_MS)["limited"] == names[:20]
    for _ in range(STREAK):
        pacer.delayed(["new"], LIMITED_MS + 1)
    assert pacer.report(LIMITED_MS + 1)["limited"] == ["new"]


def test_reserve_pays_only_for_the_outage_and_is_saved_once(card):
    allowance = Gateway(card, {}).allowance
    balance, reserve = allowance.balance, allowance.reserve
    allowance.covers(outage=True)
    allowance.covers(outage=False)
    for spent in (0, GB):
        card.write(GB)
        allowance.update(1000)
        assert (allowance.balance, allowance.reserve) == (balance - spent, reserve - GB)
        assert allowance.unsaved()
        allowance.rows(1000)
        assert not allowance.unsaved()


def test_life_follows_the_recent_rate(card):
    gateway = Gateway(card, {})
    gateway.commit(GB)
    for _ in range(25):
        gateway.commit(600 * 1024, 600_000)
    assert gateway.allowance.life_s() == pytest.approx((PI.lifetime_bytes - card.written) / 1024, rel=1e-4)


@pytest.mark.parametrize(("outage", "share"), [(False, 0.64), (True, 0)])
def test_retained_values_are_not_blamed_for_an_outage(card, outage, share):
    pacer = Gateway(card, {}).pacer
    for _ in range(32):
        pacer.started(1000, outage, retained=True)
    assert pacer.report(1000)["retained_share"] == share
