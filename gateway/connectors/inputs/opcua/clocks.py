"""The clocks behind an OPC UA server's times: its own, and those of the devices that it relays. Times are UTC ms."""

import contextlib
import json
from collections import defaultdict
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.common.base.clock_steps import Steps, corrected
from gateway.common.settings.groups.input import FROM_GATEWAY, InputRow
from gateway.common.util.files import replace
from gateway.common.util.times import utc_ms
from gateway.values.clocks.device_clock import Dating, DeviceClock
from gateway.values.clocks.offsets import FEW_MS, Offsets
from gateway.values.times import EARLIEST_MS

_SAME_CLOCK_MS: Final = 1000  # between a value's two times, beyond the sampling
_FAR_NEARER: Final = 100  # to the gateway's time than to the server's, for a source time that looks right


class LastTime(NamedTuple):
    """How a tag's last value was dated, so that the next process dates it alike."""

    given: int
    dated: int
    is_unsure: bool


@final
class Clocks:
    def __init__(self, row: InputRow) -> None:
        self.server = Offsets()
        self.measured = 0  # the gateway's time minus the server's, even if that is not applied
        self.read_to = 0  # by the gateway's clock: the server's queues have no older values
        self.last_times: dict[str, LastTime] = {}  # by tag
        self.has_news = False  # that can wait a minute to be saved, as those of the many relayed clocks
        self._relayed: defaultdict[str, DeviceClock] = defaultdict(DeviceClock)  # by tag
        self._row, self._key = row, f"{row.address} {row.time_from} {row.own_times}"
        self._sampling_ms = row.interval if row.sampling is None else row.sampling
        self._is_confirmed = False
        self._loaded_steps: Steps | None = None  # with which the last process has ended

    def measure(self, least: int, most: int, is_confirmed: bool) -> None:
        """Take the bounds of the gateway's time minus the server's."""
        now, self.measured, self._is_confirmed = utc_ms(), most, is_confirmed
        must_convert = self._row.time_from == FROM_GATEWAY or now - most < EARLIEST_MS
        if self._row.own_times and not must_convert:
            least = most = 0
        self.server.held_at = self._unread_from()  # a value that waits may be of this setting or of a new one
        self.server.measure(least, most, now, is_confirmed or must_convert)

    def _unread_from(self) -> int:
        return self.read_to - self._sampling_ms - FEW_MS

    def most_wrong(self) -> Offsets:
        all_offsets = [self.server, *(clock.offsets for clock in self._relayed.values())]
        return max(all_offsets, key=lambda offsets: (abs(offsets.disputed), abs(offsets.offset)))

    def now(self) -> int:
        return corrected(utc_ms() - self.measured, self.server.steps)

    def date_server(self, time: int, may_be_reread: bool = False) -> Dating:
        """If the clock was set while the value may have waited, the earliest time hides no later value."""
        possible = self.server.candidates(time, max(self.now(), utc_ms()))
        if not possible:
            return Dating(self.server.steps, not self._row.own_times)
        waiting = [steps for steps in possible if corrected(time, steps) >= self._unread_from()]
        loaded = self._loaded_steps
        if may_be_reread and waiting and loaded is not None and loaded not in waiting:
            if corrected(time, loaded) <= self.read_to + FEW_MS:  # the last process may have published it
                return Dating(loaded, True)
        earliest = min(waiting, key=lambda steps: corrected(time, steps), default=possible[0])
        return Dating(earliest, len(waiting) > 1 or self.server.disputed != 0)

    def date_source(self, name: str, time: int, received: int, is_old: bool, is_first: bool) -> Dating:
        """A source time is by the server's clock, unless it tells otherwise. ``received`` is its server time."""
        age = received - time
        agrees = self._row.own_times or -_SAME_CLOCK_MS <= age <= self._sampling_ms + _SAME_CLOCK_MS
        was_measured = name in self._relayed and self._relayed[name].offsets.is_measured
        if agrees and not was_measured:
            return self.date_server(time)
        arrival, clock = self.date_server(received), self._relayed[name]
        if was_measured and (is_old or (arrival.is_unsure and not self.server.disputed)):
            return clock.date_old(time, utc_ms())
        is_present = arrival.steps == self.server.steps
        arrived = received + self.measured if is_present else corrected(received, arrival.steps)
        dating, offsets = clock.date_new(time, arrived, self._is_confirmed), clock.offsets
        self.has_news |= offsets.is_unsaved or offsets.is_measured != was_measured or name not in self.last_times

        keeps_pace = offsets.is_measured or offsets.disputed != 0 or clock.pace.may_keep_pace()
        is_ahead = age < 0 and not self.server.candidates(time, arrived)
        looks_right = _FAR_NEARER * abs(arrived - time) < abs(age)
        if agrees or not (keeps_pace or is_ahead or looks_right):
            dating = self.date_server(time, may_be_reread=is_first and not agrees)
        has_gone_back = name in self.last_times and time < self.last_times[name].given
        may_be_set_back = has_gone_back and arrived - corrected(time, dating.steps) > FEW_MS and not agrees
        return Dating(dating.steps, True) if may_be_set_back else dating

    def save(self, path: Path) -> None:
        """Call it when the offsets have changed: they explain all later times, and ``last_times`` the earlier ones."""
        self.has_news = False
        relayed = {name: clock.offsets.as_record() for name, clock in self._relayed.items()}
        with contextlib.suppress(OSError):
            replace(path, json.dumps([self._key, self.server.as_record(), relayed, self.last_times]).encode())

    def load(self, path: Path, read_to: int) -> None:
        self.read_to = read_to
        with contextlib.suppress(OSError, ValueError, TypeError, LookupError):
            key, server, relayed, last_times = json.loads(path.read_bytes())
            if key == self._key:
                self.server.load(server)
                self._loaded_steps = self.server.steps
                for name in {tag.name for tag in self._row.tags} & set(last_times):
                    given, dated, is_unsure = last_times[name]
                    self.last_times[name] = LastTime(int(given), int(dated), bool(is_unsure))
                    if name in relayed:
                        self._relayed[name].offsets.load(relayed[name])
