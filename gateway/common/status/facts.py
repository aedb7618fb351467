"""What a gateway tells a database beside the values: its machines, its gaps, and up to when everything has arrived.

Facts travel as small JSON messages, to an output's process or to another gateway. Times are in UTC ms. A ``writer`` is
the queue through which the values go, such as ``output:plantdb``. ``as_of`` is when the fact was established.
"""

import json
from collections.abc import Iterable
from typing import Final, NamedTuple, get_type_hints

MESSAGE_BYTES: Final = 16_000  # a message ends with the fact that passes this size
GAP: Final = "gap"
INTERRUPTION: Final = "interruption"
_TIME_MAX: Final = 9_000_000_000_000  # InfluxDB's times end in 2262


class Machine(NamedTuple):
    """The machine of the sources within a topic filter. The narrowest filter applies."""

    filter: str
    name: str  # "" = the filter no longer belongs to any
    label: str
    group: str


class Gap(NamedTuple):
    """A gap or an interruption of the report, for one of its machines."""

    writer: str
    as_of: int
    id: int  # tells apart the gaps that begin together
    kind: str  # GAP or INTERRUPTION
    machine: str  # "" = it may concern any
    topic: str  # as the report shows it
    source_pattern: str  # a regular expression for the sources whose values it concerns
    since: int
    until: int | None  # None = it lasts
    cause: str
    messages: int | None
    is_filled: bool
    is_planned: bool
    ends_with_birth: bool = False  # or with another message in which the source states all its values again
    names: str = ""  # it concerns only these, one on each line; one that ends with a slash is a prefix
    except_names: str = ""  # likewise: it concerns all others
    confirms_names: bool = False  # in place of ends_with_birth, which 0.10.0 would apply to all names


class Sweep(NamedTuple):
    """Follows all gaps that last until ``since`` or longer. The writer's other gaps of that time are withdrawn."""

    writer: str
    as_of: int
    since: int
    records_from: int  # a gap that was last told before this time is from other records, so it only ends


class Complete(NamedTuple):
    """Each message that has arrived before ``until`` is delivered, or lies in a gap that was told before."""

    writer: str
    as_of: int
    until: int  # 0 = it is not known, so the time that was told before stands
    writers: str  # all that the gateway has now, one on each line


type Fact = Machine | Gap | Sweep | Complete
_KINDS: Final[dict[str, type[Fact]]] = {"machine": Machine, "gap": Gap, "sweep": Sweep, "complete": Complete}
_NAMES: Final = {kind: name for name, kind in _KINDS.items()}
_FIELD_TYPES: Final = {kind: list(get_type_hints(kind).values()) for kind in _KINDS.values()}


def pack(facts: Iterable[Fact]) -> list[bytes]:
    """Return messages that keep the order of the facts."""
    messages: list[list[str]] = []
    size = MESSAGE_BYTES
    for fact in facts:
        if size >= MESSAGE_BYTES:
            messages.append([])
            size = 0
        messages[-1].append(json.dumps([_NAMES[type(fact)], *fact], separators=(",", ":")))
        size += len(messages[-1][-1])
    return [f"[{','.join(items)}]".encode() for items in messages]


def unpack(message: bytes) -> list[Fact]:
    """Raises ValueError. Unknown kinds and further fields are left out, since the sender may be newer."""
    facts: list[Fact] = []
    try:
        for name, *fields in json.loads(message):
            if (kind := _KINDS.get(name)) is not None:
                types = _FIELD_TYPES[kind]
                if not all(map(_is_valid, fields, types, strict=False)):
                    raise ValueError(f"a fact of the kind {name} has a wrong field")
                facts.append(kind(*fields[: len(types)]))
    except TypeError, RecursionError:
        raise ValueError("the message has no facts") from None
    return facts


def _is_valid(field: object, wanted: type) -> bool:
    if type(field) is int and not 0 <= field < _TIME_MAX:
        return False
    return isinstance(field, wanted)
