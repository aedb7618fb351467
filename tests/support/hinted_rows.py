"""Play messages through a watch and the reader, as a gateway does, without a broker."""

import json
from typing import NamedTuple

from gateway.common.base.value_options import DEFAULTS, with_hints
from gateway.values.forms import metric_of
from gateway.values.plans.cache import Plans
from gateway.values.plans.plan import Match
from gateway.values.reader import read
from gateway.values.watch.arrival import Arrival
from gateway.values.watch.topics import Watch

START = 1_799_100_007_137


class Row(NamedTuple):
    name: str
    time: int
    value: object  # the number, also that of a text
    text: object
    quality: int


class _Planned(Arrival):
    def __init__(self, plans, *arguments):
        super().__init__(*arguments)
        self.plans = plans
        self.machine = ""

    def machine_login(self):
        return self.machine

    def reading(self, hints):
        options = with_hints(self.options, hints)
        return self.plans.reading(self.topic, self.payload, self.arrived, self.is_synchronised, options)


class Plant:
    """Each message is also read without a plan, as a resend would, which must give the same values."""

    def __init__(self, options=DEFAULTS, topic="plant/data", is_synchronised=True, machine=""):
        self.machine = machine  # the login to which the topic belongs
        self.options, self.topic, self.is_synchronised = options, topic, is_synchronised
        self.now = START
        self.rows = []
        self.stored = {}
        self.hints = b""  # of the last message
        self.had_plan = False
        self.watch = Watch(is_stored=True)
        self._plans = Plans()

    def send(self, payload, after_s=1.0, login="", is_will=False, is_retained=False):
        """Return the message's rows. A function in place of the payload gets the time of sending."""
        self.now += round(1000 * after_s)
        payload = payload(self.now) if callable(payload) else payload
        data = payload if isinstance(payload, bytes) else (payload if isinstance(payload, str) else json.dumps(payload))
        data = data if isinstance(data, bytes) else data.encode()
        arrival = _Planned(self._plans, self.topic, data, self.now, self.is_synchronised, self.options)
        arrival.login, arrival.is_will, arrival.is_retained = login, is_will, is_retained
        arrival.machine = self.machine
        self.hints = self.watch.hints_for(arrival)
        self.stored |= self.watch.take_unsaved()
        reading = arrival.reading(self.hints)
        self.had_plan = isinstance(reading, Match)
        while not reading.advance():
            pass
        values = read(self.topic, data, self.now, self.is_synchronised, with_hints(self.options, self.hints)).values
        assert list(map(_whole, reading.result.values)) == list(map(_whole, values))
        rows = [_row_of(value) for value in values]
        self.rows += rows
        return rows

    def restart(self):
        self.watch, self._plans = Watch(is_stored=True), Plans()
        self.watch.load((key, row) for key, row in self.stored.items() if row is not None)

    def good(self, ending=""):
        """Return the good readings of each series whose name has this ending."""
        found = {}
        for row in self.rows:
            if row.quality == 192 and row.name.endswith(ending):
                found.setdefault(row.name, []).append(row.text if row.value is None else row.value)
        return found

    def marked(self):
        return [row for row in self.rows if row.quality != 192]


def _whole(value):
    return metric_of(value), value.number, value.from_device


def _row_of(value):
    text = value.value if isinstance(value.value, str) else None
    number = value.charted()
    return Row(value.name, value.time, None if isinstance(number, str) else number, text, value.quality)
