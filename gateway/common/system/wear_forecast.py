"""Tell within a day whether the load wears the storage out too soon, and what causes the writes.

The load is too heavy once the last 24 hours have written more than a day's share of the accepted life. A burst such as
an update does not count, unless the day before had one too. Nor does an outage that has ended, unless its receiver
keeps coming and going. The life is that of new storage: a load that was accepted once stays accepted while the storage
ages. ``now`` is gateway time in ms.
"""

import json
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import combinations
from typing import Final, final

from gateway.common.status.store import OFFLINE_RECEIVER, VOLUME, WearForecastStatus
from gateway.common.system.flash_wear import Meta

HOUR_MS: Final = 3_600_000
DAY_MS: Final = 24 * HOUR_MS
YEAR_DAYS: Final = 365.25
KEPT_MS: Final = 2 * DAY_MS + 3 * HOUR_MS  # two days of up to 25 hours, and one between them
KNOWN_MS: Final = 600_000  # a shorter run is dominated by its start
BURST_HOURS: Final = 2  # that one burst can touch
SETTLED_MS: Final = (BURST_HOURS + 1) * HOUR_MS  # from then on, a burst can be told from the load
OUTAGE_MS: Final = 600_000  # a receiver that is less far behind may only be reconnecting
OUTAGE_VISITS: Final = 2  # the first and the last hour of an outage; more than two outages are a schedule
DAILY_SLACK_MS: Final = 2 * HOUR_MS  # by which daily visits may be more or less than a day apart
GROWTH: Final = 1.2  # of the busy hours since the day before, from which a load is new
CAUSES_MAX: Final = 200  # in one hour
COMMIT_BYTES: Final = 4600  # the least that a commit writes
COMMITS_SHARE: Final = 0.25  # of all writes, from which commits count as the cause
CLEAR_SHARE: Final = 0.9  # of the limit, under which a load that was too heavy fits again
CLIENT_ID_MAX: Final = 100  # characters that are stored

KEY_HOURS: Final = "wear.hours"


@dataclass(eq=False)
class _Hour:
    began: int
    written: int = 0
    causes: Counter[tuple[str, str]] = field(default_factory=Counter)  # estimated bytes, by cause and client id
    had_visit: bool = False  # a heavy hour for an offline receiver, which collected before the next such hour


@final
class WearForecast:
    def __init__(self, lifetime_bytes: float, total: int, now: int) -> None:
        """``total`` is the bytes that the storage has taken so far."""
        self.accepted_years = 0
        # The broker sets this. The commits cannot tell, since they also stop while the plant stands still.
        self.behind_ms: Callable[[str, int], int] = lambda client_id, now: 0
        self._lifetime_bytes = lifetime_bytes
        self._total = total
        self._hours = deque([_Hour(now)])
        self._saved_hour: _Hour | None = None  # the last one in the stored row
        self._is_scheduled = False  # receivers keep coming and going
        self._missed_years = 0  # the accepted life for which the load is too heavy, if it is

    def restore(self, meta: Meta, now: int) -> None:
        """Continue with the stored hours of this disk, unless they are unreadable or from a later time."""
        try:
            stored = json.loads(str(meta.get(KEY_HOURS)))
            hours = deque(
                _Hour(int(began), int(written), Counter({(str(cause), str(client_id)): int(size)}), bool(had_visit))
                for began, written, cause, client_id, size, had_visit in stored["hours"]
            )
            unsaved = max(0, self._total - int(stored["total"]))
            hours[-1].written += unsaved
            hours[-1].causes[_main_cause(list(hours)[-2:])] += unsaved  # their own cause was not stored
        except ValueError, TypeError, LookupError:
            return
        if hours[-1].began <= now:
            self._hours = hours
            self._advance(now)

    def rows(self) -> dict[str, int | str]:
        """Return the row to store, once an hour. Each hour keeps only its main cause."""
        if self._saved_hour is self._hours[-1]:
            return {}
        self._saved_hour = self._hours[-1]
        hours = []
        for hour in self._hours:
            cause, client_id = _main_cause([hour])
            size = hour.causes.total()
            hours.append([hour.began, hour.written, cause, client_id[:CLIENT_ID_MAX], size, hour.had_visit])
        return {KEY_HOURS: json.dumps({"total": self._total, "hours": hours}, separators=(",", ":"))}

    def count_commit(self, cause: str, client_id: str, size: int) -> None:
        causes = self._hours[-1].causes
        if len(causes) >= CAUSES_MAX and (cause, client_id) not in causes:
            client_id = ""
        causes[cause, client_id] += max(size, COMMIT_BYTES)

    def update(self, total: int, now: int) -> None:
        hour = self._hours[-1]
        hour.written += total - self._total
        self._total = total
        if now - hour.began >= HOUR_MS:
            cause, client_id = _main_cause([hour])
            if cause == OFFLINE_RECEIVER:
                self._note_visit(hour, now)
                self._hand_over_outage(client_id, now)
        self._advance(now)

    def _is_heavy_outage(self, hour: _Hour) -> bool:
        is_heavy = 24 * hour.written * YEAR_DAYS * self.accepted_years > self._lifetime_bytes
        return is_heavy and _main_cause([hour])[0] == OFFLINE_RECEIVER

    def _note_visit(self, hour: _Hour, now: int) -> None:
        _, client_id = _main_cause([hour])
        hour.had_visit = self._is_heavy_outage(hour) and self.behind_ms(client_id, now) < now - hour.began

    def _advance(self, now: int) -> None:
        if now - self._hours[-1].began >= HOUR_MS:
            self._hours.append(_Hour(now))
        while now - self._hours[0].began >= KEPT_MS:
            self._hours.popleft()

    def report(self, now: int) -> WearForecastStatus | None:
        was_too_short = self._missed_years == self.accepted_years
        # A daily burst must be in the window at most once to begin the problem, and at least once to keep it.
        window_ms = DAY_MS + HOUR_MS if was_too_short else DAY_MS
        last_day = [hour for hour in self._hours if now - hour.began < window_ms]
        # An hour lies between the two days, so that no single burst is in both.
        day_before = [hour for hour in self._hours if now - hour.began >= DAY_MS + 2 * HOUR_MS]
        ended = self._of_ended_outages(now)
        sizes, sizes_before = self._sizes(last_day, ended), self._sizes(day_before, ended)
        passed_ms = now - self._hours[0].began
        if not any(sizes) or passed_ms < KNOWN_MS:
            return None

        # The window can begin while the gateway was off, and that time counts too.
        passed_ms = max(now - last_day[0].began, min(passed_ms, window_ms - HOUR_MS))
        busy_hour_bytes = _beside_a_burst(sizes)
        hour_bytes_max = max([busy_hour_bytes, *sizes_before])
        usual_bytes = sum(min(size, hour_bytes_max) for size in sizes)
        is_settled = passed_ms >= SETTLED_MS and usual_bytes > 0
        day_bytes = (usual_bytes if is_settled else sum(sizes)) * DAY_MS / passed_ms
        is_new_load = busy_hour_bytes > GROWTH * _beside_a_burst(sizes_before)
        most_day_bytes = max(day_bytes, 24 * busy_hour_bytes) if is_new_load else day_bytes

        limit = self._lifetime_bytes * (CLEAR_SHARE if was_too_short else 1)
        too_short = min(day_bytes, usual_bytes) * YEAR_DAYS * self.accepted_years > limit
        self._missed_years = self.accepted_years if too_short else 0
        cause, client_id = _main_cause([hour for hour in last_day if hour not in ended])
        return {
            "day_bytes": round(day_bytes),
            "settled": is_settled,
            "life_years": round(self._lifetime_bytes / day_bytes / YEAR_DAYS, 2),
            "least_life_years": round(self._lifetime_bytes / most_day_bytes / YEAR_DAYS, 2),
            "left_years": round(max(0, self._lifetime_bytes - self._total) / day_bytes / YEAR_DAYS, 2),
            "too_short": too_short,
            "cause": cause,
            "client_id": client_id,
        }

    def _sizes(self, hours: list[_Hour], ended: list[_Hour]) -> list[int]:
        """Return the bytes of each hour. One of an ``ended`` outage counts at most as an ordinary hour."""
        ordinary = [hour.written for hour in list(self._hours)[:-1] if hour not in ended]
        ordinary_bytes = sorted(ordinary)[(len(ordinary) - 1) // 2] if ordinary else 0  # the median
        return [min(hour.written, ordinary_bytes) if hour in ended else hour.written for hour in hours]

    def _of_ended_outages(self, now: int) -> list[_Hour]:
        """Return the hours that wrote for an offline receiver, and lie before its present absence, if it has one."""
        heavy = [hour for hour in self._hours if self._is_heavy_outage(hour)]
        if heavy and not heavy[-1].had_visit:
            self._note_visit(heavy[-1], now)  # a receiver may collect while the plant stands still
        visits = sum(hour.had_visit for hour in self._hours)
        self._is_scheduled = visits > (OUTAGE_VISITS if self._is_scheduled else 2 * OUTAGE_VISITS)
        if self._is_scheduled or _has_daily_visits(heavy):
            return []
        ended = []
        for hour in self._hours:
            cause, client_id = _main_cause([hour])
            if cause == OFFLINE_RECEIVER:
                behind_ms = self.behind_ms(client_id, now)
                if behind_ms < OUTAGE_MS or hour.began + HOUR_MS < now - behind_ms:
                    ended.append(hour)
        return ended

    def _hand_over_outage(self, client_id: str, now: int) -> None:
        """A commit names only one of several offline receivers. If that one has returned, this one takes its hours."""
        left_at = now - self.behind_ms(client_id, now)
        latest_bytes = self._hours[-1].causes[OFFLINE_RECEIVER, client_id]
        for hour in self._hours:
            cause, named = _main_cause([hour])
            is_same_load = 2 * latest_bytes >= hour.causes[cause, named]
            if cause == OFFLINE_RECEIVER and named != client_id and hour.began >= left_at and is_same_load:
                hour.causes[cause, client_id] += hour.causes.pop((cause, named))


def _has_daily_visits(heavy: list[_Hour]) -> bool:
    """Tell whether these hours of outages have visits a day apart, other than the two ends of a single outage."""
    visits = [hour.began for hour in heavy if hour.had_visit]
    absences = [hour.began for hour in heavy if not hour.had_visit]
    return any(
        abs(second - first - DAY_MS) <= DAILY_SLACK_MS and not all(first < began < second for began in absences)
        for first, second in combinations(visits, 2)
    )


def _beside_a_burst(sizes: list[int]) -> int:
    """Return the largest of these hours' bytes that one burst cannot explain."""
    return sorted(sizes, reverse=True)[BURST_HOURS] if len(sizes) > BURST_HOURS else 0


def _main_cause(hours: list[_Hour]) -> tuple[str, str]:
    by_client: Counter[tuple[str, str]] = Counter()
    by_cause: Counter[str] = Counter()
    for hour in hours:
        by_client.update(hour.causes)
    for (cause, _), size in by_client.items():
        by_cause[cause] += size
    if not by_cause or by_cause.total() < COMMITS_SHARE * sum(hour.written for hour in hours):
        return VOLUME, ""
    [(main, _)] = by_cause.most_common(1)
    return next(key for key, _ in by_client.most_common() if key[0] == main)
