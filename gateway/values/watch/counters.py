"""Tell a counter that has reached a number such as 32767 from a sensor that reports a failure with it."""

from typing import Final

from gateway.values.failures import FULL_WORDS
from gateway.values.model import UNCERTAIN, Value
from gateway.values.roles import words_of

KEPT_BYTES_MAX: Final = 1024  # of a topic's last payload, which is read again only if the next one has such a number
_COUNTING: Final = frozenset("count counter cnt total parts pieces cycles pulses strokes energy wh kwh seq".split())
_STEP_SHARE: Final = 0.01  # of the number, by which a series with such a name may have risen


def _is_counter(name: str) -> bool:
    return not _COUNTING.isdisjoint(words_of(name))


def is_step_of_counter(name: str, last: float, number: float) -> bool:
    return 0 < number - last <= max(_STEP_SHARE * number, 1) and _is_counter(name)


def at_limits(values: list[Value]) -> list[Value]:
    return [value for value in values if value.quality == UNCERTAIN and value.charted() in FULL_WORDS]


def counted_up(suspects: list[Value], before: list[Value], counted_before: list[str]) -> list[str]:
    """Return the addresses of the suspects that are a small step above their last value, or rest after such a step."""
    last_numbers = {value.name: value.charted() for value in before}
    addresses: list[str] = []
    for value in suspects:
        number, last = value.charted(), last_numbers.get(value.name)
        if isinstance(number, (int, float)) and isinstance(last, (int, float)):
            step = float(number) - float(last)
            has_risen = step == 1 or is_step_of_counter(value.name, float(last), float(number))
            if has_risen or (step == 0 and _is_counter(value.name) and value.address() in counted_before):
                addresses.append(value.address())
    return addresses
