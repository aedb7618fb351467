"""Which messages each output or collector gets with exact times, and the memory that numbers their readings.

The alternative is a checksum within the millisecond. A message must always get the same kind of key, or a resend would
double its rows. So each change of ``exact_times`` is stored, and applies to the messages that arrive from then on.

An uplink counts as a destination with exact times while it leads to a gateway that takes ties.
"""

import json
from bisect import bisect_right
from typing import Final, final

from gateway.broker.features.conversion.lags import Lags
from gateway.broker.features.conversion.options_in_force import OptionsInForce
from gateway.broker.features.conversion.possible_doubles import PossibleDoubles
from gateway.values.ties.memory import TieMemory
from gateway.values.ties.undecided import DeliveryCounter

META_KEY: Final = "exact_times"
MARK_KEY: Final = "ties.mark"  # in meta; see services/tie_snapshots.py
DESTINATIONS_MAX: Final = 1000  # removed ones are kept, since they may be added again for the same database
SWITCHES_MAX: Final = 20
LEAD_MS_MAX: Final = 86_400_000  # by which a clock that is ahead can postpone a switch


@final
class ExactTimes:
    def __init__(self) -> None:
        self.memory = TieMemory()
        self.counter = DeliveryCounter()
        self.options = OptionsInForce()
        self.mark_at_start: str = ""  # of the file that has the memory of the last run; "" if none has
        self.is_mark_stored: bool = False
        self.possible_doubles = PossibleDoubles()
        self.lags = Lags()
        self.last_guessed_topic: str = ""  # where a tie was last guessed in this run
        self.last_run_end: int = 0  # UTC ms
        self.latest_arrival: int = 0  # among the points of this run; a line gateway's clock may be ahead
        # By the destination's name: the UTC ms at which exact times began, ended, began again and so on.
        self._switches: dict[str, list[int]] = {}

    def applies(self, name: str, arrived: int) -> bool:
        switches = self._switches.get(name)
        return switches is not None and bisect_right(switches, arrived) % 2 == 1

    def has_destinations(self) -> bool:
        """Tell whether any destination has ever had exact times."""
        return any(self._switches.values())

    def is_on(self, name: str) -> bool:
        return len(self._switches.get(name, [])) % 2 == 1

    def switched_at(self, name: str) -> int:
        """Return the UTC ms of the last change, or 0."""
        return max([0, *self._switches.get(name, [])])

    def delivered_until(self, now_utc: int, is_synchronised: bool) -> int:
        """Return the latest arrival time that a stored row may have. A switch must come after it."""
        present = now_utc if is_synchronised else max(now_utc, self.last_run_end)
        return max(present, min(self.latest_arrival, present + LEAD_MS_MAX))

    def configure(self, name: str, is_exact: bool, has_earlier_rows: bool, now_utc: int) -> None:
        """Take a destination's setting. ``has_earlier_rows``: it has a session already."""
        switches = self._switches.pop(name, None)
        if switches is None:
            switches = [0] if is_exact and not has_earlier_rows else []
        was_exact = len(switches) % 2 == 1
        if is_exact != was_exact:
            switches.append(max([now_utc + 1, *switches]))
        if len(switches) > SWITCHES_MAX:
            del switches[:2]
        self._switches[name] = switches
        if len(self._switches) > DESTINATIONS_MAX:
            del self._switches[next(iter(self._switches))]

    def pack(self) -> str:
        return json.dumps(self._switches)

    def load(self, text: str) -> None:
        """Restore what ``pack`` returned. Any other text leaves nothing known."""
        try:
            self._switches = {str(name): [int(time) for time in times] for name, times in json.loads(text).items()}
        except ValueError, TypeError, AttributeError:
            self._switches = {}
