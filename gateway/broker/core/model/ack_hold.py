"""Find out how long a publisher's PUBACKs can be held without changing its rate.

MQTT does not tell whether a client waits for its PUBACK. So the publisher's mean interval is first measured without a
hold. The hold then starts at a fraction of that interval, and doubles while the publisher keeps to its schedule. If it
does not, holding stops for long enough to make the lost time negligible, and starts again under a lower ceiling.

A message is "prompted" if it closely follows a PUBACK, as from a client that was blocked. Any other message after a
pause begins a "cycle", such as the 20 topics that a PLC sends in turn. Times are monotonic ms.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.send_window import SendWindow

HOLD_MS_MAX: Final = 450  # with the commit, half a second
HOLD_MS_MIN: Final = 10  # timers are too coarse for less
SHORT_HOLD_MS: Final = 60  # jitter hides the effect of a shorter hold, so only the tolerance stops its growth
PAUSE_MS: Final = 5  # messages that are closer together are one burst
MEASURE_MS: Final = 1500
MEASURE_CYCLES: Final = 20  # so many regular ones end the first measurement early, since each costs a commit
RECENT_MS: Final = 800  # over which the interval with a hold is averaged, to even out jitter
GROW_MS: Final = 400  # between two doublings,
GROW_CYCLES: Final = 8  # or so many intervals if they are shorter
LOSS_SHARE: Final = 0.02  # of a publisher's time, which holds may cost
SAME_SHARE: Final = 0.025  # intervals that differ less are the same
FREE_SHARE: Final = 0.01  # of a long pause, which may be held without any measurement
INTERVAL_SHARE: Final = 0.75  # a hold of this part of the interval ends well before the next message
WINDOW_INTERVALS: Final = 8  # in so long a silence during holds, even a random publisher shows its window again
LONG_PAUSE_MS: Final = 2000
TOLERANCE_MS: Final = 80  # the drift that counts as jitter at first,
TOLERANCE_MS_MAX: Final = 1000  # and after a long time on schedule
REST_FACTOR: Final = 40  # time without holds, for each ms that was lost
RETRY_MS: Final = 30_000  # until a lowered ceiling is doubled
RETRY_MS_MAX: Final = 900_000


def _is_same(interval_ms: float, other_ms: float) -> bool:
    return abs(interval_ms - other_ms) <= SAME_SHARE * interval_ms


@final
class AckHold:
    """The hold of one connection. Whoever completes one of its PUBACKs sets ``acknowledged_at``.

    ``poll_ms`` is the interval of a polled input. Its rate would not show lost polls if it publishes only changes.
    """

    def __init__(self, now: i64, poll_ms: i64 = 0) -> None:
        self._poll_ms = poll_ms
        self.acknowledged_at: i64 = 0  # 0 = none since the last message
        self.hold_ms: i64 = 0
        self._published_at = now
        self._cycle_at = now
        self._inflight: i64 = 0  # after the last message
        self._window = SendWindow()
        self._free_ms: i64 = 0
        # the measurement
        self._measuring_since = now
        self._measure_until: i64 = now + MEASURE_MS  # 0 = it has ended
        self._interval_count: i64 = -1
        self._interval_ms = 0.0
        self._cycle_ms: i64 = 0  # the length of the last cycle
        self._regular_cycles: i64 = 0  # consecutive ones of a single message and about the same length
        self._regular_since = now
        self._jitter_ms: i64 = 0  # twice the usual difference between two consecutive cycles
        self._holding_since = now
        # The first two shrink by LOSS_SHARE of the time that passes.
        self._drift_ms = 0.0  # behind the schedule; negative = ahead of it
        self._waited_ms = 0.0  # silence during holds, which is the most that they can have cost
        self._blocked_ms = 0.0  # such silence before the prompted messages of this cycle
        self._held_interval_ms = 0.0  # the mean between the last messages with a hold,
        self._held_count: i64 = 0  # of which it includes so many
        self._review_at: i64 = 0  # when that is compared with the interval without one
        self._strikes: i64 = 0  # consecutive messages off the schedule
        self._grown_at = now
        self._ceiling_ms: i64 = HOLD_MS_MAX
        self._retry_ms: i64 = RETRY_MS
        self._retry_at: i64 = 0

    def on_publish(self, inflight: i64, commit_ms: i64, now: i64) -> i64:
        """Return how long this message's PUBACK may be held. ``inflight`` earlier ones are still to be sent."""
        silence = now - self._published_at
        waited: i64 = max(0, self.acknowledged_at - self._published_at)
        is_prompted = self.acknowledged_at != 0 and silence - waited <= PAUSE_MS + waited // 8
        begins_cycle = silence >= PAUSE_MS and not is_prompted
        is_hold_used = inflight > 0 or 2 * (waited - commit_ms) >= self.hold_ms
        if silence >= PAUSE_MS:
            self._window.note_sent(inflight, silence, self.acknowledged_at != 0)
        cost_ms = self._cost_of_wait(waited, inflight, commit_ms)
        if self._measure_until:
            self._measure(begins_cycle, now)
        else:
            self._account(silence, cost_ms, is_prompted, begins_cycle)
            self._adapt(begins_cycle, is_hold_used, now)
        if begins_cycle:
            self._cycle_ms = now - self._cycle_at
            self._cycle_at = now
            self._free_ms = min(int(float(silence) * FREE_SHARE), HOLD_MS_MAX) if silence >= LONG_PAUSE_MS else 0
        elif is_prompted:
            self._free_ms = 0
        self._published_at = now
        self._inflight = inflight + 1
        self.acknowledged_at = 0
        if self._poll_ms:
            spare_ms: i64 = max(0, int(INTERVAL_SHARE * float(self._poll_ms)) - commit_ms)
            self.hold_ms = min(self.hold_ms, spare_ms)
            self._free_ms = min(self._free_ms, spare_ms)
        return max(self.hold_ms, self._free_ms)

    def _cost_of_wait(self, waited: i64, inflight: i64, commit_ms: i64) -> i64:
        """Return the most that the wait for the last PUBACK can have cost the publisher."""
        if self._window.covers(self._inflight, waited):
            round_ms: i64 = HOLD_MS_MAX + int(WINDOW_INTERVALS * self._interval_ms)
            return self._window.excuse(self._inflight, waited, round_ms)
        if inflight:
            return waited
        return max(0, waited - commit_ms)  # an immediate commit takes that long too

    def _measure(self, begins_cycle: bool, now: i64) -> None:
        self._interval_count += 1
        if self._interval_count == 0 or (begins_cycle and self._cycle_at < self._measuring_since < now - PAUSE_MS):
            self._measuring_since = now  # measure whole cycles
            self._interval_count = 0
            return
        interval_ms = float(now - self._measuring_since) / float(self._interval_count)
        if begins_cycle and self._cycle_ms and self._cycle_at > self._measuring_since:
            change_ms = now - self._cycle_at - self._cycle_ms
            self._jitter_ms += (2 * max(change_ms, -change_ms) - self._jitter_ms) // 4
        if begins_cycle and 0 < self._review_at <= now:
            self._review_at = 0
            if _is_same(interval_ms, self._held_interval_ms):
                self._ceiling_ms = HOLD_MS_MAX  # the schedule was wrong, and the hold harmless
                self._measure_until = now
        self._count_regular_cycles(now)
        if self._interval_ms == 0 and self._regular_cycles >= MEASURE_CYCLES:
            self._begin_holding(float(now - self._regular_since) / float(self._regular_cycles), now)
        elif now >= self._measure_until and (begins_cycle or now - self._cycle_at >= MEASURE_MS):
            self._begin_holding(interval_ms, now)

    def _count_regular_cycles(self, now: i64) -> None:
        cycle_ms = now - self._published_at
        if cycle_ms < 2 * self._cycle_ms and self._cycle_ms < 2 * cycle_ms:
            self._regular_cycles += 1
        else:
            self._regular_cycles = 0
            self._regular_since = now

    def _begin_holding(self, interval_ms: float, now: i64) -> None:
        if not _is_same(interval_ms, self._interval_ms):  # the ceiling was for another schedule
            self._ceiling_ms = HOLD_MS_MAX
        self._interval_ms = interval_ms
        self._jitter_ms = self._tolerated_jitter_ms(now - self._measuring_since)
        self._measure_until = 0
        self._held_count = 0
        self._holding_since = now
        self._retry_at = now + self._retry_ms
        self._set_hold(int(interval_ms / 7), now)  # no doubling of it equals the interval

    def _tolerated_jitter_ms(self, measured_ms: i64) -> i64:
        """Jitter can hide a loss, so the time without holds must have paid for it."""
        if self._interval_ms <= HOLD_MS_MAX:  # if it does not wait, it shows that by sending during a hold
            return 0
        if float(self._jitter_ms) > 2 * self._interval_ms:  # these are bursts
            return 0
        return min(self._jitter_ms, int(max(0.0, float(measured_ms - MEASURE_MS) * LOSS_SHARE)))

    def _account(self, silence: i64, cost_ms: i64, is_prompted: bool, begins_cycle: bool) -> None:
        self._held_count = min(self._held_count + 1, 2 + int(RECENT_MS / (self._held_interval_ms + 1)))
        self._held_interval_ms += (float(silence) - self._held_interval_ms) / float(self._held_count)
        forgiven = float(silence) * LOSS_SHARE
        self._waited_ms = min(max(0.0, self._waited_ms + float(cost_ms) - forgiven), 2.0 * TOLERANCE_MS_MAX)
        drift = self._drift_ms + float(silence) - self._interval_ms
        off_schedule_ms = max(0.0, abs(drift) - forgiven)
        if begins_cycle:
            self._blocked_ms = 0.0
            most_ms = self._waited_ms + TOLERANCE_MS_MAX  # the publisher itself has caused the rest
            off_schedule_ms = min(off_schedule_ms, most_ms)
        elif off_schedule_ms > TOLERANCE_MS:  # on schedule, a message follows a PUBACK only by chance
            self._blocked_ms = max(0.0, self._blocked_ms + float(cost_ms if is_prompted else 0) - forgiven)
        self._drift_ms = off_schedule_ms if drift > 0 else -off_schedule_ms

    def _adapt(self, begins_cycle: bool, is_hold_used: bool, now: i64) -> None:
        # Within a cycle, a publisher is always ahead. Between cycles that shows a new schedule, which can hide a loss.
        lost_ms = min(abs(self._drift_ms) if begins_cycle else self._drift_ms, self._waited_ms)
        least_ms: i64 = TOLERANCE_MS + self._jitter_ms + (HOLD_MS_MAX if self._window.size else 0)
        held_for_ms = float(now - self._holding_since)
        tolerance_ms = min(float(least_ms) + held_for_ms * FREE_SHARE, float(TOLERANCE_MS_MAX))
        if lost_ms > tolerance_ms:
            is_catching_up = self._drift_ms > 0 and float(now - self._published_at) < self._interval_ms
            if not is_catching_up:  # as after a stall of the network
                self._strikes += 1
        elif begins_cycle:
            self._strikes = 0
        may_grow = now - self._grown_at >= min(GROW_MS, int(GROW_CYCLES * self._interval_ms))
        is_short = self.hold_ms < SHORT_HOLD_MS
        if self._strikes > 1:
            self._back_off(lost_ms, now)
        elif self._blocked_ms > HOLD_MS_MAX + TOLERANCE_MS:
            self._back_off(self._blocked_ms, now)
        elif may_grow and (begins_cycle or self._waited_ms == 0 or is_short):
            if now >= self._retry_at:
                self._raise_ceiling(now)
            is_on_schedule = is_short or 4 * lost_ms <= float(self.hold_ms)
            fits_when_doubled = float(2 * self.hold_ms) <= INTERVAL_SHARE * self._interval_ms
            if is_on_schedule and (is_hold_used or fits_when_doubled):
                self._set_hold(2 * self.hold_ms, now)

    def _set_hold(self, hold_ms: i64, now: i64) -> None:
        self.hold_ms = min(max(hold_ms, HOLD_MS_MIN), self._ceiling_ms)
        if self._interval_ms > 0.9 * HOLD_MS_MAX:  # a PUBACK just before the next message would seem to prompt it
            self.hold_ms = min(self.hold_ms, int(INTERVAL_SHARE * self._interval_ms))
        self._grown_at = now

    def _raise_ceiling(self, now: i64) -> None:
        if self._ceiling_ms == HOLD_MS_MAX:
            self._retry_ms = RETRY_MS
        self._ceiling_ms = min(2 * self._ceiling_ms, HOLD_MS_MAX)
        self._retry_at = now + self._retry_ms

    def _back_off(self, lost_ms: float, now: i64) -> None:
        self._ceiling_ms = max(self.hold_ms // 2, HOLD_MS_MIN)
        self._retry_ms = min(2 * self._retry_ms, RETRY_MS_MAX)
        self.hold_ms = 0
        self._review_at = 0 if self._blocked_ms else now + MEASURE_MS
        self._measure_until = now + max(MEASURE_MS, int(lost_ms) * REST_FACTOR)
        self._measuring_since = now
        self._interval_count = 0
        self._jitter_ms = 0
        self._strikes = 0
        self._drift_ms = 0.0
        self._waited_ms = 0.0
        self._blocked_ms = 0.0
