"""Machines whose values become rows. Each value is its own id, so that its rows can be found."""

import json
import struct
from collections.abc import Callable
from datetime import datetime
from typing import Final, final
from zoneinfo import ZoneInfo

from tests.campaigns.drill.plant.clock import Clock
from tests.campaigns.drill.plant.devices import Sensor
from tests.campaigns.drill.plant.facts import FIRST_ID, Facts, Value
from tests.campaigns.drill.plant.network import Network
from tests.campaigns.drill.plant.rows.servers import Server

ZONE: Final = ZoneInfo("Europe/Berlin")
PLC_TOPIC: Final = "inputs/plc"
_REQUEST: Final = struct.Struct(">HHHBBHH")  # transaction, protocol, length, unit, function, address, count
_BUSY: Final = 6
_ILLEGAL_ADDRESS: Final = 2

Format = Callable[[int, int], str]
"""Makes a payload of a value and the device's time in UTC ms."""


def dated(value: int, utc: int) -> str:
    return json.dumps({"count": value, "timestamp": utc})


def in_local_time(value: int, utc: int) -> str:
    local = datetime.fromtimestamp(utc / 1000, ZONE).replace(tzinfo=None)
    return json.dumps({"count": value, "timestamp": local.isoformat(timespec="milliseconds")})


def undated(value: int, utc: int) -> str:
    return json.dumps({"count": value})


def bare(value: int, utc: int) -> str:
    return str(value)


@final
class Machine(Sensor):
    def __init__(self, *device, topic: str, format: Format, qos: int = 1, version: int = 4) -> None:
        super().__init__(*device, topic=topic, qos=qos, version=version)
        self.format = format
        self.wrong_topic = ""

    def measure(self, padding: bytes = b"") -> None:
        id = self._next_id()
        self._note(id, self.topic)
        payload = self.format(id, self._clock.true_ms()).encode()
        if padding:
            payload = b'%s, "image": "%s"}' % (payload.removesuffix(b"}"), padding)
        self._publish(self.wrong_topic or self.topic, payload, self.qos, [id])


@final
class Plc(Server):
    """A Modbus TCP server, whose two registers have a new value at each poll."""

    def __init__(self, network: Network, facts: Facts, clock: Clock) -> None:
        super().__init__(network)
        self.refuses = False
        self.misses_every = 0  # it is too busy for one poll in so many
        self.polls = self.missed_polls = 0
        self.is_paused = False  # it gives 0, which the drill does not look for
        self.is_disturbed = False  # the last skip may have timed a poll out
        # The input may not publish those values, nor the first after an outage, with which it tests the PLC, nor
        # the last before it hangs up.
        self.optional: set[int] = set()
        self._was_down = False
        self._facts, self._clock = facts, clock
        self._last_answer = 0

    def on_hangup(self) -> None:
        self.optional.add(self._last_answer)

    def set_up(self, is_up: bool) -> None:
        super().set_up(is_up)
        self._was_down |= not is_up

    def next_value(self) -> int:
        id, now = FIRST_ID + len(self._facts.values), self._clock.moment()
        self._facts.values.append(Value(id, PLC_TOPIC, now, now, self._facts.phase))
        self._network.note("plc has", id)
        return id

    def answer(self, data: bytes) -> bytes | None:
        if len(data) % _REQUEST.size:
            return None
        transaction, _, _, unit, function, _, count = _REQUEST.unpack(data[-_REQUEST.size :])  # others have timed out
        self.polls += 1
        if self.refuses or count != 2:
            body = bytes([unit, function | 0x80, _ILLEGAL_ADDRESS])
        elif self.misses_every and self.polls % self.misses_every == 0:
            self.missed_polls += 1
            body = bytes([unit, function | 0x80, _BUSY])
        else:
            self._last_answer = 0 if self.is_paused else self.next_value()
            if self._was_down or self.is_disturbed:
                self._was_down = False
                self.optional.add(self._last_answer)
            body = struct.pack(">BBBI", unit, function, 4, self._last_answer)
        return struct.pack(">HHH", transaction, 0, len(body)) + body
