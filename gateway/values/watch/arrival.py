"""A message as the watch gets it."""

from mypy_extensions import mypyc_attr

from gateway.common.base.value_options import Options, with_hints
from gateway.values.model import SteppedReading, Value
from gateway.values.reader import Reading, read
from gateway.values.watch.memory import Memory


@mypyc_attr(allow_interpreted_subclasses=True)
class Arrival:
    """A plain message at its arrival. A subclass may share its readings with others."""

    def __init__(self, topic: str, payload: bytes, arrived: int, is_synchronised: bool, options: Options) -> None:
        self.topic = topic
        self.payload = payload
        self.arrived = arrived
        self.is_synchronised = is_synchronised
        self.options = options
        self.login: str = ""  # "" if it is not known
        self.is_retained: bool = False
        self.is_will: bool = False
        self.is_retransmitted: bool = False  # so its arrival says nothing about its clock
        self.is_own: bool = False  # an input has dated it
        self.is_confirmed: bool = is_synchronised  # the gateway's clock is known to be right
        self.witness_error_ms: int = 0  # otherwise, by how much another clock differs from it; 0 = unknown
        self.awaits_clock: bool = False  # the gateway's clock is not set yet
        self._before: list[Value] | None = None

    def reading(self, hints: bytes) -> SteppedReading:
        return Reading(self.topic, self.payload, self.arrived, self.is_synchronised, with_hints(self.options, hints))

    def machine_login(self) -> str:
        """Return the login of the machine to which the topic belongs, or "" if it belongs to none."""
        return ""

    def stored_name(self, name: str) -> str:
        """Return the name that the topic's tags give a value."""
        return name

    def values_before(self, memory: Memory) -> list[Value]:
        """Read the topic's last payload again. A large one is not kept, and has no values."""
        if self._before is None:
            options = with_hints(self.options, memory.hints.naming())
            self._before = read(self.topic, memory.last_payload, memory.heard, self.is_synchronised, options).values
        return self._before
