"""The rule for ties on its own, with a store that keeps only what the rule commits."""

from gateway.values.forms import prepare_points
from gateway.values.ties.memory import TieMemory
from gateway.values.ties.readings import readings_in
from gateway.values.ties.rule import Arrival
from gateway.values.ties.snapshot import pack_memory, restore_memory


class TieRig:
    def __init__(self, offset=0, **limits):
        self.memory, self.offset, self.rows = TieMemory(**limits), offset, {}
        self.possible_doubles = self.commits = 0
        self._limits = limits

    def decide(self, values, arrived, topic="press", is_dup=False, sender=None):
        """Return the tie of each value."""
        prepare_points(topic, values)
        grouped = readings_in(topic, values)
        self.offset += 1
        arrival = Arrival(self.memory, self.offset, arrived)
        arrival.sender = sender
        arrival.is_retransmitted = is_dup
        arrival.decide(grouped.readings)
        assert arrival.has_ties or not any(grouped.ties()), "a message without ties is delivered with 0"
        self.possible_doubles += arrival.possible_doubles
        if changes := self.memory.reservations.take_unsaved():
            self.commits += 1
            self.rows = {key: data for key, data in (self.rows | changes).items() if data is not None}
        return grouped.ties()

    def crash(self, now):
        self.memory = TieMemory(**self._limits)
        self.memory.reservations.load(self.rows.items())
        self.memory.assume_lost(now)

    def restart(self, now):
        saved = pack_memory(self.memory, [])
        self.crash(now)
        restore_memory(self.memory, saved)
