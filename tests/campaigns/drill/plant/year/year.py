"""A year in the plant: every value is one right row or lies in a gap that the owner was told of, and nothing grows.

It has 13 months of four weeks, each with the same events in another order, and ends with a power failure.
"""

import random
import re
from base64 import b64encode
from collections import Counter
from datetime import date, timedelta
from pathlib import Path
from typing import Final, final

from tests.campaigns.drill.plant.clock import HOUR_MS, MINUTE_MS
from tests.campaigns.drill.plant.rows.month import utc_of
from tests.campaigns.drill.plant.rows.oracle import compare, require_none
from tests.campaigns.drill.plant.year import events
from tests.campaigns.drill.plant.year.databases import InMemory, Real
from tests.campaigns.drill.plant.year.events import Event, Laptop
from tests.campaigns.drill.plant.year.limits import QUOTA_BYTES, WRAPS_MIN, ScaledLimits
from tests.campaigns.drill.plant.year.old_faults import OLD_FAULTS
from tests.campaigns.drill.plant.year.owner import Owner
from tests.campaigns.drill.plant.year.usage import Usage
from tests.campaigns.drill.plant.year.works import HOUR, Works
from tests.support.peers.databases import Influx, Postgres

FIRST_DAY: Final = date(2026, 1, 5)  # a Monday
MONTHS, MONTH_DAYS = 13, 28
COMPARED_MONTHS: Final = (3, MONTHS)
FRIDAY, SUNDAY = 4, 6
BACKUP_AGE: Final = timedelta(7)  # at a restore
REAL_DATABASES: Final = {19: Influx, 20: Postgres}  # by seed
IMAGE_BYTES: Final = QUOTA_BYTES // 30  # of each working day
MONTHLY_ALARMS: Final = (
    "certificate_expiry",
    "collector_replaced",
    "gap",
    "output_failing",
    "source_silent",
    "source_uncollected",
)


class Year:
    """``run`` raises AssertionError at the first failure."""

    def __init__(self, seed: int, folder: Path, months: int = MONTHS) -> None:
        self._seed, self._months = seed, months
        self._chance = random.Random(f"year {seed}")
        self._works = Works(folder, self._chance, utc_of(FIRST_DAY, HOUR) - 10 * MINUTE_MS)
        self.story, self.seen = self._works.story, self._works.seen
        self._owner = Owner(self._works)
        self._usage: dict[int, Usage] = {}
        self._events: dict[date, Event] = {}
        self._power_failures: set[date] = set()
        self._cut_at = 0
        for month in range(1, months + 1):
            self._plan(month)

    def _plan(self, month: int) -> None:
        """A start frees the memory, so none comes shortly before a compared month. Even seeds have only the first."""
        workdays = [day for day in _days_of(month)[1:] if day.weekday() <= FRIDAY]
        self._events |= zip(self._chance.sample(workdays, len(events.MONTHLY)), events.MONTHLY, strict=True)
        is_undisturbed = month in COMPARED_MONTHS or month + 1 in COMPARED_MONTHS
        if month == 1 or (self._seed % 2 and not is_undisturbed):
            fridays = _days_of(month)[FRIDAY::7]
            self._power_failures.add(self._chance.choice(fridays[:-1]))

    def run(self) -> None:
        with ScaledLimits() as limits, self._works as works:
            kind = REAL_DATABASES.get(self._seed)
            works.open(Real(kind) if kind else InMemory(works.unused_url))
            Laptop(works, is_persistent=True)
            for month in range(1, self._months + 1):
                self._pass_month(month)
            self._pass_last_days()
            works.say("wraps", limits.wraps())
            self._require_right_rows()
            health = works.board.health()
            assert health["verdict"] == "ok", f"the year does not end ok: {health['reasons']}"
            self.seen["values"] = len(works.facts.values)
            if self._months == MONTHS:
                third, last = self._usage.values()
                last.require_as_in(third)
                self._require_wraps(limits.wraps())
                missed = [alarm for alarm in MONTHLY_ALARMS if self.seen[f"notice: {alarm}"] < MONTHS]
                assert not missed, f"some events have not caused these notices: {missed}"

    def _require_wraps(self, wraps: dict[str, int]) -> None:
        board = self._works.board
        expired_ms = board.gateway.broker._recorder._ledger.state.expired
        age_ms = board.true_ms() - utc_of(FIRST_DAY, HOUR)
        wraps["the history"] = age_ms // (board.true_ms() - board.gateway.ask("history")["since"]) - 1
        wraps["the report"] = age_ms // (board.true_ms() - expired_ms) - 1
        rare = {name: count for name, count in wraps.items() if count < WRAPS_MIN}
        assert not rare, f"these limits have wrapped too rarely: {rare}"

    def write_evidence(self, folder: Path) -> None:
        (folder / "journal").write_text("\n".join(self._works.network.journal))

    def _require_right_rows(self) -> None:
        assert self.seen["notice: gateway_was_down"] == self.seen["the power fails"], "each downtime needs one notice"
        wrong = list(compare(self._works.facts, self._works.rows))
        require_none([row for row in wrong if not self._owner.has_accepted(row)], "and nobody was told")
        self.seen["rows in accepted gaps"] = len(wrong)

    def _pass_month(self, month: int) -> None:
        usage = Usage(self._works.board) if month in COMPARED_MONTHS else None
        for day in _days_of(month):
            self._pass_day(day, month)
            if usage:
                usage.sample(with_memory=day.weekday() == SUNDAY)
        if usage:
            self._usage[month] = usage
            self._works.say("usage", (usage.figures(), usage.details))

    def _pass_last_days(self) -> None:
        days = _days_of(self._months + 1)[:10]
        self._power_failures.add(days[FRIDAY])
        for day in days:
            self._pass_day(day, self._months + 1)
        self._works.run(20 * MINUTE_MS)
        self._works.board.wait(3)

    def _pass_day(self, day: date, month: int) -> None:
        works = self._works
        if day.weekday() <= FRIDAY:
            if not works.board.is_on:
                self._restore_power(day)
            self._work_shift(day, month)
        elif day.weekday() == SUNDAY:
            works.run(utc_of(day, HOUR) - works.board.true_ms())
        if day == FIRST_DAY or self._events.get(day + BACKUP_AGE) is events.database_is_restored:
            with works.board.machine.paused():
                works.database.back_up()
        if day in self._power_failures:
            self._cut_power()

    def _work_shift(self, day: date, month: int) -> None:
        works = self._works
        works.board.skip_to(utc_of(day, HOUR))
        works.set_shift(True)
        Laptop(works, is_mistyped=day.weekday() == FRIDAY)
        works.camera.order = day.toordinal()
        works.measure()
        works.camera.measure(b64encode(self._chance.randbytes(IMAGE_BYTES)))
        if self._owner.has_work():
            works.deliver()
            self._owner.attend()
        if event := self._events.get(day):
            works.deliver()
            works.say(event.__name__.replace("_", " "))
            event(works, month)
            works.run()
        works.board.wait(0.001)
        works.set_shift(False)
        works.deliver()

    def _cut_power(self) -> None:
        works = self._works
        works.run(8 * HOUR_MS)
        works.run(times=3)
        works.say("the power fails")
        self._cut_at = works.board.true_ms()
        works.board.cut_power()

    def _restore_power(self, day: date) -> None:
        """The board has no battery, so its clock goes on from the time that it last saved. The time server is late."""
        works, board = self._works, self._works.board
        board.skip_to(utc_of(day, 5))
        board.boot(behind_s=(board.true_ms() - self._cut_at) // 1000 + self._chance.randrange(120))
        works.run(1000)
        is_late = self.seen["the power fails"] == 1 or self._chance.random() < 0.5
        works.run(times=11 if is_late else 1)
        works.say("the clock is set late" if is_late else "the clock is set in time")
        board.synchronise()
        board.wait(2)
        works.run(times=5)


@final
class TenDays(Year):
    """A sample: only the last days of a year, with some of its events before the power fails."""

    def __init__(self, folder: Path, chosen: list[Event]) -> None:
        super().__init__(1, folder, months=0)
        self._events = dict(zip(_days_of(1), chosen, strict=False))


@final
class Relapse(Year):
    """Two months with one of the old faults. They must fail for its reason."""

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(1, folder, months=2)
        self._fault = OLD_FAULTS[seed % len(OLD_FAULTS)]

    def run(self) -> None:
        name = self._fault.put_back.__name__.replace("_", " ")
        try:
            with self._fault.put_back():
                super().run()
        except AssertionError as failure:
            if not re.search(self._fault.failure, str(failure)):
                raise
            self.seen = Counter([f"found again: {name}"])
        else:
            raise AssertionError(f"the drill does not notice this fault: {name}")


def _days_of(month: int) -> list[date]:
    return [FIRST_DAY + timedelta((month - 1) * MONTH_DAYS + number) for number in range(MONTH_DAYS)]
