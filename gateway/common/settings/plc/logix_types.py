"""Find the single values in the arrays and structures of an Allen-Bradley controller.

The declarations come from the controller's own list of tags, or from an export of Studio 5000.
"""

import math
import re
from collections.abc import Iterator, Sequence
from itertools import product
from typing import Final, NamedTuple, final

from gateway.common.settings.plc.tag_table import TagError

BOOL: Final = "BOOL"
STRING: Final = "STRING"
UNSTATED: Final = ""  # a single value of any type
_ELEMENTARY: Final = frozenset(
    {BOOL, STRING, UNSTATED, "SINT", "INT", "DINT", "LINT", "USINT", "UINT", "UDINT", "ULINT", "REAL", "LREAL"}
    | {"BYTE", "WORD", "DWORD", "LWORD", "DT", "LDT", "TIME", "TIME32", "LTIME"}
)
_BUILT_IN_TEXTS: Final = ("STRING_16", "STRING_32")  # an export does not declare them
_DEPTH_MAX: Final = 32


class Declaration(NamedTuple):
    """A tag, or a member of a structure."""

    name: str
    type: str
    dimensions: tuple[int, ...] = ()


class UnknownTypeError(TagError):
    def __init__(self, structure: str) -> None:
        super().__init__(f"the members of {structure} are unknown")


def dimensions_in(text: str) -> tuple[int, ...]:
    """Read lengths such as "2,3" or "2 3"."""
    return tuple(length for length in map(int, re.findall("[0-9]{1,9}", text)[:3]) if length)


def _predefined(numbers: str, bits: str) -> list[Declaration]:
    return [Declaration(name, "DINT") for name in numbers.split()] + [Declaration(name, BOOL) for name in bits.split()]


@final
class Types:
    """The structures of one controller. Names ignore case, as in the controller."""

    def __init__(self) -> None:
        self._members: dict[str, Sequence[Declaration]] = {
            "TIMER": _predefined("PRE ACC", "EN TT DN"),
            "COUNTER": _predefined("PRE ACC", "CU CD DN OV UN"),
            "CONTROL": _predefined("LEN POS", "EN EU DN EM ER UL IN FD"),
        }
        self._texts: set[str] = set(_BUILT_IN_TEXTS)
        self._counts: dict[str, int] = {}

    def define(self, name: str, members: Sequence[Declaration]) -> None:
        """In a tag's stored value, the member DATA of a text has the text's own type."""
        if [member.name.upper() for member in members] == ["LEN", "DATA"] and members[1].type in ("SINT", name):
            self._texts.add(name.upper())
        else:
            self._members[name.upper()] = members

    def knows(self, name: str) -> bool:
        return self._is_single(name) or name.upper() in self._members

    def _is_single(self, name: str) -> bool:
        return name.upper() in _ELEMENTARY or name.upper() in self._texts

    def is_value(self, declared: Declaration) -> bool:
        return not declared.dimensions and self._is_single(declared.type)

    def members_of(self, name: str) -> Sequence[Declaration]:
        """Raises UnknownTypeError."""
        if name.upper() in self._texts or name.upper() == STRING:
            return [Declaration("LEN", "DINT")]
        if name.upper() not in self._members:
            raise UnknownTypeError(name)
        return self._members[name.upper()]

    def count(self, declared: Declaration, depth: int = 0) -> int:
        """Count the values without listing them. Raises TagError."""
        name = declared.type.upper()
        if depth > _DEPTH_MAX:
            raise TagError(f"its type has more than {_DEPTH_MAX} levels")
        if not self._is_single(name) and name not in self._counts:
            self._counts[name] = sum(self.count(member, depth + 1) for member in self.members_of(declared.type))
        return math.prod(declared.dimensions) * self._counts.get(name, 1)

    def parts(self, declared: Declaration) -> Iterator[Declaration]:
        """Yield the elements of an array, or the members of a structure, with their full names. Raises TagError."""
        if declared.dimensions:
            for indexes in product(*map(range, declared.dimensions)):
                yield Declaration(f"{declared.name}[{','.join(map(str, indexes))}]", declared.type)
        else:
            for member in self.members_of(declared.type):
                yield member._replace(name=f"{declared.name}.{member.name}")

    def values(self, declared: Declaration) -> Iterator[Declaration]:
        """Yield all single values. Check their ``count`` first. Raises TagError."""
        if self.is_value(declared):
            yield declared._replace(type=STRING if declared.type.upper() in self._texts else declared.type)
        elif self.count(declared):
            for part in self.parts(declared):
                yield from self.values(part)
