"""List a controller's tags, from its symbols and the templates of its structures.

Programs, arrays and structures are folders. A node's name is its whole address, as the controller's users know it.
"""

import contextlib
import math
import re
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple, final

from gateway.common.settings.plc import enip_tags
from gateway.common.settings.plc.enip_tags import PROGRAM, Level, Point
from gateway.common.settings.plc.logix_types import BOOL, STRING, Declaration, Types
from gateway.common.settings.plc.tag_choice import LISTED_MAX, SEARCHED_MAX, Choice
from gateway.common.settings.plc.tag_table import TAGS_MAX, Tag, TagError
from gateway.common.status.inputs import Node
from gateway.connectors.inputs.enip import cip, decoding
from gateway.connectors.inputs.enip.connection import GARBLED, Connection
from gateway.connectors.inputs.enip.plan import BOOLS_PER_WORD
from gateway.connectors.inputs.enip.poller import Poller
from gateway.connectors.inputs.model import InputError

SYMBOLS_MAX: Final = 200_000  # in the controller, or in one program
# The bits of a symbol's or a member's type
_IS_STRUCTURE: Final = 0x8000
_IS_SYSTEM: Final = 0x1000
_TEMPLATE_ID: Final = 0x0FFF
_DIMENSIONS_SHIFT: Final = 13
_USER_TEMPLATES: Final = range(0x100, 0xF00)
_SYMBOL_ATTRIBUTES: Final = struct.pack("<4H", 3, 1, 2, 8)  # three: name, type and dimensions
_SYMBOL_START, _SYMBOL_END = struct.Struct("<IH"), struct.Struct("<H3I")  # before and after the name
_TEMPLATE_ATTRIBUTES: Final = struct.pack("<3H", 2, 4, 2)  # two: the words of its definition, and its members
_TEMPLATE_SIZES: Final = struct.Struct("<6xI4xH")
_TEMPLATE_UNREAD_BYTES: Final = 23  # of a definition
_TEMPLATE_BYTES_MAX: Final = 0xFFFF
_MEMBER: Final = struct.Struct("<HH4x")  # the length of an array, and the type
_HIDDEN: Final = ("__", "ZZZZZZZZZZ")  # the second is a byte that holds BOOL members
_STATUS_WORDS: Final = ("CTL", "Control")  # hidden in predefined types
_USER_NAME: Final = re.compile(r"\w+|\w+(:[0-9]+)?:S?[IO][0-9]?", re.ASCII)  # or the inputs or outputs of a module
_NO_LIST: Final = "the controller does not list its tags: name them, or take them from an export of Studio 5000"


class _Symbol(NamedTuple):
    name: str
    type_bits: int
    dimensions: tuple[int, ...]


@final
class Browser:
    """The methods raise InputError."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._types = Types()
        self._templates: set[int] = set()  # that have been asked for

    async def nodes(self, node: str, recursive: bool, choice: Choice) -> list[Node]:
        """List what is in a folder; "" or "/" is the whole controller. The choice applies if it is recursive."""
        try:
            programs, declared = await self._content(node.strip("/"), recursive)
            if recursive:
                return [_node(point.name, True) for point in await self._readable(self._chosen(declared, choice))]
        except TagError as error:
            raise InputError(f"{node}: {error}") from None
        except struct.error:
            raise InputError(GARBLED) from None
        return [_node(name, False) for name in programs] + [
            _node(one.name, self._types.is_value(one)) for one in declared
        ]

    async def _content(self, node: str, recursive: bool) -> tuple[list[str], list[Declaration]]:
        """Return the programs and the tags in a folder. Raises TagError."""
        if not node:
            symbols = await self._symbols("")
            programs = sorted(symbol.name for symbol in symbols if symbol.name.startswith(PROGRAM))
            declared = await self._tags(symbols, "")
            for program in programs if recursive else ():
                declared += await self._tags(await self._symbols(program), program + ".")
            return programs, declared
        levels = list(enip_tags.parse(node)[0])
        program = levels.pop(0).name if node.lower().startswith(PROGRAM.lower()) else ""
        symbols = await self._symbols(program)
        if levels:
            symbols = [symbol for symbol in symbols if symbol.name.lower() == levels[0].name.lower()]
        declared = await self._tags(symbols, program + "." if program else "")
        if not levels:
            return [], declared
        folder = self._descend(declared, levels)
        if recursive or self._types.is_value(folder):
            return [], [folder]
        if math.prod(folder.dimensions) > TAGS_MAX:
            raise TagError(f"it has more than {TAGS_MAX} elements")
        return [], list(self._types.parts(folder))

    def _descend(self, tags: list[Declaration], levels: list[Level]) -> Declaration:
        found: Declaration | None = None
        for level in levels:
            choices = tags if found is None else self._types.parts(found._replace(dimensions=()))
            found = next((one for one in choices if one.name.rpartition(".")[2].lower() == level.name.lower()), None)
            if found is None:
                raise TagError("the controller has no such tag or member")
            if level.indexes:
                found = Declaration(f"{found.name}[{','.join(map(str, level.indexes))}]", found.type)
        assert found is not None
        return found

    def _chosen(self, declared: list[Declaration], choice: Choice) -> list[Point]:
        counts = {one: self._types.count(one) for one in declared}
        if sum(counts.values()) > SEARCHED_MAX:
            largest = max(declared, key=counts.__getitem__)
            raise InputError(
                f"these tags have {sum(counts.values())} values, of which {counts[largest]} are in {largest.name}, "
                f"but only {SEARCHED_MAX} can be searched: choose some programs, structures or arrays"
            )
        points = []
        for one in declared:
            for value in self._types.values(one):
                if choice.takes(value.name):
                    with contextlib.suppress(TagError):  # it is nested too deeply for a request
                        points.append(enip_tags.point_of(Tag(value.name, value.name)))
                if len(points) > LISTED_MAX:
                    raise InputError(f"a list can have {LISTED_MAX} values: choose fewer by a pattern or a folder")
        return points

    async def _readable(self, points: list[Point]) -> list[Point]:
        """Return the values that the controller lets us read. Its list does not show a member's External Access.

        Too many values for an input are only a list to choose from, which is not worth that load on the controller.
        """
        if len(points) > TAGS_MAX:
            return points
        samples = await Poller(self._connection, points, "").poll()
        return [point for point, read in zip(points, samples, strict=True) if not read.error or read.has_no_value]

    async def _symbols(self, program: str) -> list[_Symbol]:
        scope = cip.tag_path([Level(program)]) if program else b""
        symbols: list[_Symbol] = []
        first_instance = 0
        while len(symbols) <= SYMBOLS_MAX:
            path = scope + cip.object_path(cip.SYMBOL, first_instance)
            try:
                reply = await self._connection.ask(cip.request(cip.LIST_INSTANCES, path, _SYMBOL_ATTRIBUTES))
            except InputError as error:  # a simulator hangs up
                raise InputError(f"{_NO_LIST} ({error})") from None
            if not reply.has_data and program:
                raise InputError(f"the controller has no {program}")
            if not reply.has_data:
                raise InputError(_NO_LIST)
            for instance, symbol in _symbols_in(reply.data):
                symbols.append(symbol)
                first_instance = instance + 1
            if reply.status == cip.SUCCESS or not reply.data:
                return symbols
        raise InputError(f"the controller lists more than {SYMBOLS_MAX} tags")

    async def _tags(self, symbols: list[_Symbol], prefix: str) -> list[Declaration]:
        tags = []
        for symbol in sorted(symbols, key=lambda symbol: symbol.name.lower()):
            if symbol.type_bits & _IS_SYSTEM or symbol.name.startswith((*_HIDDEN, PROGRAM)):
                continue
            if _USER_NAME.fullmatch(symbol.name) and (declared := await self._declaration(symbol)):
                tags.append(declared._replace(name=prefix + symbol.name))
        return tags

    async def _declaration(self, symbol: _Symbol) -> Declaration | None:
        """Return None for a type that cannot be read."""
        name, type_bits, dimensions = symbol
        code = type_bits & 0xFF
        if type_bits & _IS_STRUCTURE:
            type_name = await self._structure(type_bits & _TEMPLATE_ID)
            return Declaration(name, type_name, dimensions) if self._types.knows(type_name) else None
        if code == decoding.DWORD and len(dimensions) == 1 and not self._connection.is_micro800:
            return Declaration(name, BOOL, (BOOLS_PER_WORD * dimensions[0],))
        if code in decoding.TEXT_LENGTH_BYTES:
            return Declaration(name, STRING, dimensions)
        return Declaration(name, decoding.ATOMICS[code].name, dimensions) if code in decoding.ATOMICS else None

    async def _structure(self, template: int) -> str:
        """Return the name under which ``_types`` has a template, unless it cannot be read."""
        type_name = f"template {template}"
        if template in self._templates:
            return type_name
        self._templates.add(template)
        members = []
        for member in await self._members(template):
            is_status_word = template not in _USER_TEMPLATES and member.name in _STATUS_WORDS
            if member.name and not member.name.startswith(_HIDDEN) and not is_status_word:
                members.append(await self._declaration(member))
        if members:
            self._types.define(type_name, [member for member in members if member is not None])
        return type_name

    async def _members(self, template: int) -> list[_Symbol]:
        path = cip.object_path(cip.TEMPLATE, template)
        reply = await self._connection.ask(cip.request(cip.GET_ATTRIBUTE_LIST, path, _TEMPLATE_ATTRIBUTES))
        if reply.status != cip.SUCCESS:
            return []
        words, count = _TEMPLATE_SIZES.unpack_from(reply.data)
        size, definition = min(4 * words - _TEMPLATE_UNREAD_BYTES, _TEMPLATE_BYTES_MAX), b""
        while len(definition) < size:
            rest = struct.pack("<IH", len(definition), size - len(definition))
            reply = await self._connection.ask(cip.request(cip.READ, path, rest))
            if not reply.has_data:
                return []
            definition += reply.data
            if reply.status == cip.SUCCESS or not reply.data:
                break
        _type_name, *names = definition[count * _MEMBER.size :].decode("latin-1").split("\0")
        members = []
        for name, (length, type_bits) in zip(
            names, _MEMBER.iter_unpack(definition[: count * _MEMBER.size]), strict=False
        ):
            is_bool = type_bits & (_IS_STRUCTURE | 0xFF) == decoding.BOOL  # its "length" is the number of its bit
            members.append(_Symbol(name, type_bits, (length,) if length and not is_bool else ()))
        return members


def _symbols_in(data: bytes) -> Iterator[tuple[int, _Symbol]]:
    """Yield each symbol with its instance. Raises struct.error."""
    at = 0
    while at < len(data):
        instance, name_bytes = _SYMBOL_START.unpack_from(data, at)
        at += _SYMBOL_START.size + name_bytes
        type_bits, *lengths = _SYMBOL_END.unpack_from(data, at)
        dimensions = tuple(lengths[: type_bits >> _DIMENSIONS_SHIFT & 3])
        yield instance, _Symbol(data[at - name_bytes : at].decode("latin-1"), type_bits, dimensions)
        at += _SYMBOL_END.size


def _node(address: str, is_variable: bool) -> Node:
    return {"name": address, "address": address, "is_variable": is_variable}
